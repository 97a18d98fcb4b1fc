/**
 * An isolated node no longer applies the cluster's changes: see `engine/apply-lag.ts`. Subscribers, blocked
 * clients and tracking clients would wait for them forever while PING still works, so the client port
 * disconnects them. It does the same with the clients of another shard that this node cannot reach.
 */
import type { Shards } from '../shards/shards.ts';
import type { NodeStatus } from '../reports/status.ts';
import type { Connection } from './connection.ts';
import { isKeyOfShard, listensToShard } from './shard-channels.ts';

/** Describes why a node is isolated, for the log. */
export function describeIsolation({ state, stuck, leader }: NodeStatus): string {
  if (state === 'removed') return 'was removed from the cluster';
  if (stuck !== undefined) return 'is stuck at an entry';
  return leader === null ? 'has no leader' : 'is far behind the other members';
}

export function awaitsChanges({ listens, tracker, keyWait }: Connection): boolean {
  return listens || tracker !== null || keyWait.possible;
}

/** Whether the client waits for keys or messages of another shard. */
export function awaitsShard(connection: Connection, shards: Shards, shard: string): boolean {
  const isBlocked = connection.keyWait.keys.some((key) => isKeyOfShard(key, shards, shard));
  return isBlocked || listensToShard(connection, shards, shard);
}
