/** For WAIT at a proxy: remembers the shards that a client has written to, and counts their replicas. */
import type { ClientIdentity } from '../../engine/request.ts';
import { majorityOf } from '../../routing/replica-count.ts';
import type { RemoteShards } from '../map/remote-shards.ts';
import { orNull, type ShardNode } from '../node.ts';

/**
 * The progress of one WAIT. Its numbers are those of the shard in which the fewest followers have the writes.
 */
export interface ShardCounts {
  /** What is known without asking: a majority has every acknowledged write. */
  readonly least: number;
  /** Asks the shards that have not reached `wanted`. */
  update(wanted: number): Promise<number>;
}

interface ShardCount {
  readonly name: string;
  index: number | null;
  count: number;
}

export class ReplicaCounts {
  readonly #node: ShardNode;
  readonly #remoteShards: RemoteShards;
  readonly #written = new WeakMap<ClientIdentity, Set<string>>();

  constructor(node: ShardNode, remoteShards: RemoteShards) {
    this.#node = node;
    this.#remoteShards = remoteShards;
  }

  onWrite(client: ClientIdentity, shard: string): void {
    const shards = this.#written.get(client);
    if (shards === undefined) this.#written.set(client, new Set([shard]));
    else shards.add(shard);
  }

  /** Returns null if the client has written to no other shard that can count its replicas. */
  of(client: ClientIdentity): ShardCounts | null {
    const { engine, store } = this.#node;
    const shards: ShardCount[] = [];
    for (const name of this.#written.get(client) ?? []) {
      const majority =
        name === store.shard.name
          ? majorityOf(engine.status())
          : this.#remoteShards.get(name)?.view?.majority;
      if (majority !== undefined) shards.push({ name, index: null, count: majority - 1 });
    }
    if (shards.every(({ name }) => name === store.shard.name)) return null;
    return {
      least: Math.min(...shards.map(({ count }) => count)),
      update: async (wanted) =>
        Math.min(...(await Promise.all(shards.map((each) => this.#count(each, wanted))))),
    };
  }

  async #count(shard: ShardCount, wanted: number): Promise<number> {
    if (shard.count >= wanted) return shard.count;
    const response = await orNull(
      this.#remoteShards.ask(shard.name, { type: 'replicas', index: shard.index }),
    );
    shard.index ??= response?.result.index ?? null;
    return (shard.count = Math.max(shard.count, response?.result.count ?? 0));
  }
}
