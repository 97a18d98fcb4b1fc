/**
 * Serves the long polls of nodes in other shards. A response carries this node's view of its own shard and
 * the pub/sub messages published in it, and is sent as soon as either has changed.
 *
 * Messages are numbered by log index, so a poller can resume at any node without losing or reordering any.
 */
import { fnv1a } from '../../../store/base/fnv.ts';
import { FIRST_MAP } from '../../../store/slots/state.ts';
import type { ClientAddress } from '../../../transport/identity.ts';
import { hostOf, isWildcard } from '../../addresses.ts';
import { majorityOf } from '../../routing/replica-count.ts';
import { readIndexRound, Signal, type ShardNode } from '../node.ts';
import { type Message, RetainedMessages } from '../../pubsub/retained-messages.ts';
import type { PollResult, RpcRequest, ShardView } from '../rpc.ts';

/** Long-poll timeout. When it expires, the node responds even if nothing has changed. */
export const LONG_POLL_MS = 1000;

export function viewOf({ engine, settings, store: { shard, format } }: ShardNode): ShardView {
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
    clusterVersion: format,
    majority: majorityOf({ members }),
  };
}

/** Replaces a wildcard listen address with the host of the node's URL. */
function reachableAt(client: ClientAddress, url: string): ClientAddress {
  return isWildcard(client.host) ? { ...client, host: hostOf(url) } : client;
}

export class PollResponder {
  readonly #node: ShardNode;
  readonly #changed: Signal;
  #stamp = 0;
  readonly #retained: RetainedMessages;

  constructor(node: ShardNode) {
    const { store, engine, clock } = node;
    this.#node = node;
    this.#changed = new Signal(clock);
    this.#retained = new RetainedMessages(clock, store.appliedIndex);
    engine.events.watch({
      message: (channel, message, sharded) => this.#retain(channel, message, sharded),
      shardChanged: () => this.#hasReleased || this.#changed.notify(),
      metaChanged: () => this.#changed.notify(),
      restored: () => (this.#retained.floor = store.appliedIndex),
    });
  }

  /** Call periodically: no event signals a change of the leader or the membership. */
  poll(): void {
    if (this.#changed.isAwaited && !this.#hasReleased && stampOf(viewOf(this.#node)) !== this.#stamp)
      this.#changed.notify();
    this.#retained.dropOld();
  }

  respond({ stamp, after, sharded }: RpcRequest<'news'>): Promise<PollResult> {
    const read = (): PollResult => {
      const view = viewOf(this.#node);
      this.#stamp = stampOf(view);
      return {
        view: this.#stamp === stamp ? null : view,
        stamp: this.#stamp,
        index: this.#node.store.appliedIndex,
        messages: after === null ? [] : this.#messagesAfter(after, sharded),
      };
    };
    const isNew = ({ view, messages }: PollResult): boolean =>
      view !== null || after === null || messages?.length !== 0;
    return this.#changed.until(LONG_POLL_MS, read, isNew);
  }

  async lastMessageIndex(): Promise<number> {
    await readIndexRound(this.#node);
    return this.#retained.lastIndex;
  }

  /**
   * Whether this shard is in a cutover and has stopped serving the migrating slots. Pollers are not woken for
   * that: responding to all of them would delay the cutover, and the target notifies them right afterwards.
   * If the cutover is stuck, they find out within {@link LONG_POLL_MS}.
   */
  get #hasReleased(): boolean {
    return (this.#node.store.shard.state?.departure?.epoch ?? 0) !== 0;
  }

  #messagesAfter(after: number, sharded: boolean): Message[] | null {
    return this.#retained.after(after)?.filter((message) => sharded || !message[2]) ?? null;
  }

  /**
   * Retains a published message, while its log entry is being applied. Returns the number of subscribers
   * reached, which is always 0.
   */
  #retain(channel: string, message: string, sharded: boolean): number {
    const { store } = this.#node;
    const index = store.appliedIndex + 1;
    if (!store.shard.hasOthers) this.#retained.floor = index;
    else {
      this.#retained.dropOld();
      this.#retained.add(index, [channel, message, sharded, index]);
      this.#changed.notify();
    }
    return 0;
  }
}

function stampOf(view: ShardView): number {
  return fnv1a(JSON.stringify(view));
}
