/**
 * Users, settings, functions and the list of shards are written in the log of the first shard. Every other
 * shard takes them into its own log, so it logs users in and serves them while the first one is down.
 */
import { DEFAULT_USER } from '../../store/acl/rules.ts';
import type { MetaTable } from '../../store/replicated/meta.ts';
import { sha1 } from '../../store/scripts/sha1.ts';
import type { Common } from '../../store/slots/membership.ts';
import { COMMON_TABLES } from '../../store/slots/shard.ts';
import type { Neighbours } from './neighbours.ts';
import { viewOf } from './news.ts';
import { change, orNull, ShardError, type ShardNode, sleep } from './node.ts';
import type { Outages } from './outages.ts';
import type { Question } from './questions.ts';

/** How long a change of the common tables waits for a shard. */
export const SYNC_MS_MAX = 5000;
const RETRY_MS = 10;

export class CommonTables {
  readonly #node: ShardNode;
  readonly #neighbours: Neighbours;
  readonly #outages: Outages;
  #upkeep: Promise<unknown> | null = null;

  constructor(node: ShardNode, neighbours: Neighbours, outages: Outages) {
    this.#node = node;
    this.#neighbours = neighbours;
    this.#outages = outages;
  }

  get #version(): number {
    return this.#node.store.shard.state?.commonVersion ?? 0;
  }

  get #first(): string {
    return this.#node.store.shard.state?.shards[0]?.name ?? '';
  }

  /** Call often. A leader takes what the first shard has; the leader of the first one lists new addresses. */
  look(): void {
    const { engine, store, onFatal } = this.#node;
    if (!engine.leading || this.#upkeep !== null) return;
    const isBehind = (this.#neighbours.get(this.#first)?.view?.commonVersion ?? 0) > this.#version;
    const work = store.shard.isFirst ? this.#relist() : isBehind ? this.#pull() : null;
    this.#upkeep = work && orNull(work).then(() => (this.#upkeep = null), onFatal);
  }

  #relist(): Promise<unknown> | null {
    const node = this.#node;
    if (this.#neighbours.all.length === 0) return null;
    const own = { record: node.store.shard.state?.shards[0], view: viewOf(node) };
    for (const { record, view } of [own, ...this.#neighbours.all.filter(({ problem }) => problem === null)]) {
      const urls = view === null || view.leader === null ? [] : view.members.map(({ url }) => url).sort();
      if (record !== undefined && urls.length > 0 && urls.join() !== record.urls.toSorted().join())
        return change(node, { type: 'relist', clusterId: record.clusterId, urls });
    }
    return null;
  }

  async #pull(): Promise<void> {
    const known = this.#texts().map(([table, key, text]) => [table, key, sha1(text)] as const);
    const { result: common } = await this.#neighbours.ask(this.#first, {
      type: 'common',
      from: this.#version,
      known,
    });
    if (common.commonVersion > common.from) await change(this.#node, { type: 'common', common });
  }

  #texts(): (readonly [MetaTable, string, string])[] {
    const { meta } = this.#node.store;
    return COMMON_TABLES.flatMap((table) =>
      Array.from(meta.entries(table), ([key, text]) => [table, key, text] as const),
    );
  }

  /** First shard only. */
  answer({ from, known }: Question<'common'>): Common {
    const { state, isFirst } = this.#node.store.shard;
    if (state === null || !isFirst)
      throw new ShardError('TRYAGAIN this node does not have the common tables yet');
    const theirs = new Map(known.map(([table, key, hash]) => [`${table} ${key}`, hash]));
    const { meta } = this.#node.store;
    // A user who was deleted and created again is another user: the old one's connections and sessions end.
    const created = (state.usersCreatedAt ?? []).filter(([name, at]) => at > from && name !== DEFAULT_USER);
    const replaced = created.flatMap(([name]) =>
      theirs.delete(`users ${name}`) ? [['users', name, null] as const] : [],
    );
    const gone = known.flatMap(([name, key]) => {
      const table = COMMON_TABLES.find((each) => each === name);
      return table === undefined || meta.get(table, key) !== undefined ? [] : [[table, key, null] as const];
    });
    const changed = this.#texts().filter(
      ([table, key, text]) => theirs.get(`${table} ${key}`) !== sha1(text),
    );
    const { commonVersion, usersDeletedAt, shards } = state;
    return { from, commonVersion, usersDeletedAt, shards, texts: [...gone, ...replaced, ...changed] };
  }

  /** Resolves when this shard has the version. */
  async reach(version: number): Promise<void> {
    const { clock, store } = this.#node;
    const until = clock.monotonic() + SYNC_MS_MAX;
    while (this.#version < version) {
      if (clock.monotonic() > until)
        throw new ShardError(
          `CLUSTERDOWN the shard ${store.shard.name} gets no answer from ${this.#first}, or has no leader`,
        );
      if (!store.shard.isFirst) await orNull(this.#pull());
      if (this.#version < version) await sleep(this.#node, RETRY_MS);
    }
  }

  /** Waits until all shards have what the first one has now. Resolves to the names of those that don't. */
  async spread(): Promise<string[]> {
    const { store, clock } = this.#node;
    const until = clock.monotonic() + SYNC_MS_MAX;
    const insist = async <Result>(
      name: string,
      ask: (ms: number) => Promise<Result>,
    ): Promise<Result | null> => {
      for (; clock.monotonic() < until && !this.#outages.isLasting(name); await sleep(this.#node, RETRY_MS)) {
        const answer = await orNull(ask(until - clock.monotonic()));
        if (answer !== null) return answer;
      }
      return null;
    };
    const report = await insist(this.#first, (ms) =>
      this.#neighbours.ask(this.#first, { type: 'report' }, { ms }),
    );
    const shards = (report?.result.state ?? store.shard.state)?.shards.slice(1).map(({ name }) => name) ?? [];
    if (report === null) return shards;
    const version = report.result.view.commonVersion;
    const answers = await Promise.all(
      shards.map((name) =>
        insist(name, (ms) => this.#neighbours.ask(name, { type: 'sync', version }, { ms })),
      ),
    );
    return shards.filter((_name, at) => answers[at] === null);
  }
}
