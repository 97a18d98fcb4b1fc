/**
 * Waits until this node has received the pub/sub messages that the other shards have acknowledged, so that a
 * new subscriber does not get them. Subscribing must work while a shard is down, so the wait is limited.
 */
import type { RemoteShard, RemoteShards } from '../map/remote-shards.ts';
import { orNull, type ShardNode } from '../node.ts';

export const BARRIER_MS_MAX = 1000;

type Node = Pick<ShardNode, 'clock' | 'onFatal'>;

export class MessageBarrier {
  readonly #node: Node;
  readonly #remoteShards: RemoteShards;
  /** The callers of this turn of the event loop, who share the RPCs. */
  readonly #waiting: (() => void)[] = [];

  constructor(node: Node, remoteShards: RemoteShards) {
    this.#node = node;
    this.#remoteShards = remoteShards;
  }

  wait(done: () => void): void {
    const { clock, onFatal } = this.#node;
    if (this.#waiting.push(done) === 1) clock.soon(() => void this.#serve().catch(onFatal));
  }

  async #serve(): Promise<void> {
    const callers = this.#waiting.splice(0);
    await Promise.all(this.#remoteShards.all.filter(isAvailable).map((shard) => this.#catchUp(shard)));
    for (const done of callers) done();
  }

  async #catchUp(shard: RemoteShard): Promise<void> {
    const { clock } = this.#node;
    const until = clock.monotonic() + BARRIER_MS_MAX;
    const response = await orNull(
      this.#remoteShards.ask(shard.record.name, { type: 'lastMessage' }, { ms: BARRIER_MS_MAX }),
    );
    while ((shard.index ?? 0) < (response?.result ?? 0) && clock.monotonic() < until)
      await this.#remoteShards.polled.next(Math.ceil(until - clock.monotonic()));
  }
}

function isAvailable({ view, problem }: RemoteShard): boolean {
  return problem === null && view !== null && view.leader !== null;
}
