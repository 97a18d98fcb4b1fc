/** Which shard the messages of a subscriber come from. */
import { keySlot } from '../../store/slots/slot.ts';
import type { Subscriber } from '../pubsub/subscriptions.ts';
import type { Shards } from '../shards/shards.ts';

/** Keyspace notifications and invalidations, which come from this node's own shard. */
const LOCAL_CHANNEL = /^__(key|redis__:)/;

export function isKeyOfShard(key: string, shards: Shards, shard: string): boolean {
  return shards.remoteShards.ownerOf(keySlot(key)) === shard;
}

/** Whether the client subscribes to a channel of another shard. PUBLISH goes through the first one. */
export function listensToShard({ subscribed }: Subscriber, shards: Shards, shard: string): boolean {
  if ([...subscribed.shards.keys()].some((key) => isKeyOfShard(key, shards, shard))) return true;
  const channels =
    shard === shards.owners.first ? [...subscribed.channels.keys(), ...subscribed.patterns.keys()] : [];
  return channels.some((channel) => !LOCAL_CHANNEL.test(channel));
}
