/**
 * Lets a gateway's subscriber continue on this node without a gap. Every node delivers the same messages, so
 * a subscriber's *position* is a log index for each shard, and this node sends it the messages after that.
 *
 * A gateway has links to all members. Messages are retained while there is one, and for a while after a
 * start, because a gateway may have yet to connect.
 */
import type { ClientPort } from '../clients/client-port.ts';
import { systemClock } from '../clock.ts';
import {
  type Message,
  RETAINED_BYTES_MAX,
  RETENTION_MS,
  RetainedMessages,
} from '../pubsub/retained-messages.ts';
import type { Subscriber } from '../pubsub/subscriptions.ts';

/** Stands for this node's own shard, whose name changes when the second shard is added. */
const OWN = '';

export class RecentMessages {
  readonly #port: ClientPort;
  readonly #shardId: string;
  readonly #byShard = new Map<string, RetainedMessages>();
  #retainsUntil = systemClock.monotonic() + RETENTION_MS;
  #retains = true;

  constructor(port: ClientPort) {
    const { store, events } = port.engine;
    this.#port = port;
    this.#shardId = port.engine.status().clusterId;
    const own = this.#of(OWN);
    own.floor = store.appliedIndex;
    events.watch({ restored: () => (own.floor = store.appliedIndex) });
    port.subscriptions.onMessage = (channel, message, sharded, origin) => {
      const index = origin?.index ?? store.appliedIndex + 1;
      const retained = origin === null ? own : this.#of(origin.shard);
      if (this.#retains) this.#retain(retained, index, [channel, message, sharded]);
      else retained.floor = index;
    };
  }

  tick(hasLinks: boolean): void {
    const now = systemClock.monotonic();
    if (hasLinks) this.#retainsUntil = now + RETENTION_MS;
    this.#retains = now < this.#retainsUntil;
    for (const retained of this.#byShard.values()) retained.dropOld();
  }

  /** The position of a subscriber that has got all messages so far. */
  get position(): string {
    let text = `${this.#shardId} ${this.#port.engine.store.appliedIndex}`;
    for (const { record, index } of this.#port.shards?.remoteShards.all ?? [])
      text += ` ${record.name} ${index ?? 0}`;
    return text;
  }

  /** Delivers the messages after a position. `behind`: this node has not reached it yet. */
  deliverAfter(position: string, subscriber: Subscriber): 'delivered' | 'behind' | 'lost' {
    const { engine, shards, subscriptions } = this.#port;
    const words = position.split(' ');
    // Keyspace events exist only in their own shard.
    if (words[0] !== this.#shardId) return 'lost';
    const indexOf = (shard: string): number =>
      Number(words[shard === OWN ? 1 : words.findIndex((word, at) => at % 2 === 0 && word === shard) + 1]) ||
      0;
    const sources = [
      { shard: OWN, index: engine.store.appliedIndex, completeAfter: 0 },
      ...(shards?.remoteShards.all ?? []).map(({ record, index, completeAfter }) => ({
        shard: record.name,
        index: index ?? 0,
        completeAfter,
      })),
    ];
    const missed: Message[][] = [];
    for (const { shard, index, completeAfter } of sources) {
      const after = indexOf(shard);
      const messages = after < completeAfter ? null : this.#of(shard).after(after);
      if (messages === null) return 'lost';
      if (index < after) return 'behind';
      missed.push(messages);
    }
    for (const message of missed.flat()) subscriptions.deliverTo(subscriber, message);
    return 'delivered';
  }

  #of(shard: string): RetainedMessages {
    return this.#byShard.getOrInsertComputed(shard, () => new RetainedMessages(systemClock, 0));
  }

  #retain(retained: RetainedMessages, index: number, message: Message): void {
    retained.add(index, message);
    const bytesMax = RETAINED_BYTES_MAX / this.#byShard.size;
    if (retained.bytes > bytesMax) retained.dropOld(bytesMax);
  }
}
