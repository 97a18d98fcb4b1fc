/**
 * What a node tells the nodes of other shards: its view of its own shard, and the messages that were
 * published there. They keep a question open, which is answered as soon as there is something new.
 *
 * Messages are numbered by the log, so a listener goes on at any node without a loss, and in the same order.
 */
import { heapBytes } from '../../memory/heap.ts';
import { fnv1a } from '../../store/base/fnv.ts';
import { FIRST_MAP } from '../../store/slots/state.ts';
import type { ClientAddress } from '../../transport/identity.ts';
import { Occasion, type ShardNode } from './node.ts';
import type { Message, News, Question, View } from './questions.ts';

/** An open question is answered after this time in any case. */
export const NEWS_MS = 1000;
const KEPT_MS = 30_000;
const KEPT_BYTES_MAX = Math.min(32 * 2 ** 20, heapBytes() / 32);
const MESSAGE_OVERHEAD_BYTES = 128;

interface Kept {
  readonly index: number;
  readonly at: number;
  readonly message: Message;
}

export function viewOf({ engine, settings, store: { shard } }: ShardNode): View {
  const { term, leader, members } = engine.status();
  return {
    name: shard.name,
    term,
    leader,
    members: members.map(({ id, url, client, connected }) => ({
      id,
      url,
      client: client && reachableAt(client, url),
      connected,
    })),
    settings: settings?.() ?? [],
    map: shard.state?.map ?? FIRST_MAP,
    commonVersion: shard.state?.commonVersion ?? 0,
  };
}

/** A node that listens on every address is reached at the host of its URL. */
function reachableAt(client: ClientAddress, url: string): ClientAddress {
  return client.host === '0.0.0.0' || client.host === '::'
    ? { ...client, host: new URL(url).hostname.replace(/^\[|\]$/g, '') }
    : client;
}

export class NewsSource {
  readonly #node: ShardNode;
  readonly #new: Occasion;
  #stamp = 0;
  #kept: Kept[] = [];
  #first = 0;
  #bytes = 0;
  /** All messages behind this entry are kept. */
  #floor: number;

  constructor(node: ShardNode) {
    const { store, engine, clock } = node;
    this.#node = node;
    this.#new = new Occasion(clock);
    this.#floor = store.appliedIndex;
    engine.events.watch({
      message: (channel, message, sharded) => this.#keep([channel, message, sharded]),
      shardChanged: () => this.#hasReleased || this.#new.come(),
      metaChanged: () => this.#new.come(),
      restored: () => (this.#floor = store.appliedIndex),
    });
  }

  /** Call often: nothing announces a change of the leader or of the members. */
  look(): void {
    if (this.#new.isAwaited && !this.#hasReleased && stampOf(viewOf(this.#node)) !== this.#stamp)
      this.#new.come();
    this.#dropOld();
  }

  async answer({ stamp, after, sharded }: Question<'news'>): Promise<News> {
    const { store, clock } = this.#node;
    for (const until = clock.monotonic() + NEWS_MS; ; await this.#new.next(until - clock.monotonic())) {
      const view = viewOf(this.#node);
      this.#stamp = stampOf(view);
      const messages = after === null ? [] : this.#messagesAfter(after, sharded);
      const isNew = this.#stamp !== stamp || after === null || messages?.length !== 0;
      if (isNew || clock.monotonic() + 1 >= until)
        return {
          view: this.#stamp === stamp ? null : view,
          stamp: this.#stamp,
          index: store.appliedIndex,
          messages,
        };
    }
  }

  /**
   * Nobody is woken for a release: to answer all nodes would hold up the handover, and the new owner tells
   * them a moment later. If the handover is stuck, they learn it within {@link NEWS_MS}.
   */
  get #hasReleased(): boolean {
    return (this.#node.store.shard.state?.departure?.epoch ?? 0) !== 0;
  }

  #messagesAfter(after: number, sharded: boolean): Message[] | null {
    if (after < this.#floor) return null;
    const from = Math.max(this.#first, this.#kept.findLastIndex(({ index }) => index <= after) + 1);
    return this.#kept.slice(from).flatMap(({ message }) => (sharded || !message[2] ? [message] : []));
  }

  /** Called in the middle of an entry. Returns the number of receivers. */
  #keep(message: Message): number {
    const { store, clock } = this.#node;
    const index = store.appliedIndex + 1;
    if (!store.shard.hasOthers) this.#floor = index;
    else {
      this.#dropOld();
      this.#kept.push({ index, at: clock.monotonic(), message });
      this.#bytes += bytesOf(message);
      this.#new.come();
    }
    return 0;
  }

  #dropOld(): void {
    const since = this.#node.clock.monotonic() - KEPT_MS;
    for (let kept; (kept = this.#kept[this.#first]) !== undefined; this.#first++) {
      if (kept.at > since && this.#bytes <= KEPT_BYTES_MAX) break;
      this.#floor = Math.max(this.#floor, kept.index);
      this.#bytes -= bytesOf(kept.message);
    }
    if (2 * this.#first > this.#kept.length) [this.#kept, this.#first] = [this.#kept.slice(this.#first), 0];
  }
}

function stampOf(view: View): number {
  return fnv1a(JSON.stringify(view));
}

function bytesOf([channel, message]: Message): number {
  return channel.length + message.length + MESSAGE_OVERHEAD_BYTES;
}
