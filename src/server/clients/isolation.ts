/**
 * An isolated node no longer applies the cluster's changes: see `engine/apply-lag.ts`. Subscribers, blocked
 * clients and tracking clients would wait for them forever while PING still works, so the client port
 * disconnects them. It does the same with the clients of another shard that this node cannot reach.
 */
import { keySlot } from '../../store/slots/slot.ts';
import type { Shards } from '../shards/shards.ts';
import type { NodeStatus } from '../status.ts';
import type { Connection } from './connection.ts';

/** Keyspace notifications and invalidations, which come from this node's own shard. */
const LOCAL_CHANNEL = /^__(key|redis__:)/;

/** Describes why a node is isolated, for the log. */
export function describeIsolation({ state, stuck, leader }: NodeStatus): string {
  if (state === 'removed') return 'was removed from the cluster';
  if (stuck !== undefined) return 'is stuck at an entry';
  return leader === null ? 'has no leader' : 'is far behind the other members';
}

export function awaitsChanges({ listens, tracker, keyWait }: Connection): boolean {
  return listens || tracker !== null || keyWait.possible;
}

export function isKeyOfShard(key: string, shards: Shards, shard: string): boolean {
  return shards.remoteShards.ownerOf(keySlot(key)) === shard;
}

/** Whether the client waits for keys or messages of another shard. PUBLISH goes through the first one. */
export function awaitsShard({ subscribed, keyWait }: Connection, shards: Shards, shard: string): boolean {
  if ([...keyWait.keys, ...subscribed.shards.keys()].some((key) => isKeyOfShard(key, shards, shard)))
    return true;
  const channels =
    shard === shards.owners.first ? [...subscribed.channels.keys(), ...subscribed.patterns.keys()] : [];
  return channels.some((channel) => !LOCAL_CHANNEL.test(channel));
}
