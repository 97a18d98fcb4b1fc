/**
 * The other shards as this node knows them. Nobody keeps the map of the slots: it is what the shards say,
 * merged by the higher epoch. An old map costs a request one more hop, never a wrong answer.
 */
import { SLOTS } from '../../store/slots/slot.ts';
import { merged, type SlotMap } from '../../store/slots/slot-map.ts';
import type { ShardRecord } from '../../store/slots/state.ts';
import { isDoubted } from '../engine/gate.ts';
import { NEWS_MS } from './news.ts';
import { Occasion, problemOf, ShardError, type ShardNode, sleep } from './node.ts';
import {
  type Answer,
  type Asking,
  askNodeOfShard,
  type Claims,
  type Message,
  type News,
  type Question,
  type Questions,
  ReplacedError,
  type View,
} from './questions.ts';

const RETRY_MS = 50;
/** A node that has failed to answer is asked last for so long. */
const SHUNNED_MS = 2000;
/** No node has the messages behind this index, so the answer reports a gap. */
const BEFORE_A_GAP = -1;

export interface Neighbour {
  record: ShardRecord;
  /** Null until the shard has answered. */
  view: View | null;
  /** The entry up to which view and messages are known. */
  index: number | null;
  /** Why the last question got no answer. */
  problem: string | null;
  /** By URL. */
  readonly failedAt: Map<string, number>;
}

export interface NeighbourWatcher {
  /** Whether messages of shard channels are wanted, too. */
  wantsSharded(): boolean;
  /** Answers a question to this node's own shard. */
  answer(question: Uint8Array): Promise<Uint8Array>;
  changed(): void;
  /** Another shard has reported its map. */
  claimed(claims: Claims): void;
  /** Null if some were missed. */
  messages(messages: readonly Message[] | null): void;
}

export class Neighbours {
  /** Comes whenever the map may have changed. */
  readonly changed: Occasion;
  readonly #node: ShardNode;
  readonly #watcher: NeighbourWatcher;
  readonly #byName = new Map<string, Neighbour>();
  #map: SlotMap | null = null;
  /** For each slot, the place of its claim in the map. */
  readonly #claims = new Uint16Array(SLOTS);
  #wasDoubted = false;
  #stopped = false;

  constructor(node: ShardNode, watcher: NeighbourWatcher) {
    this.#node = node;
    this.#watcher = watcher;
    this.changed = new Occasion(node.clock);
  }

  get all(): readonly Neighbour[] {
    return [...this.#byName.values()];
  }

  get(name: string): Neighbour | undefined {
    return this.#byName.get(name);
  }

  /** Whether every shard was asked once. */
  get areAsked(): boolean {
    return this.all.every(({ view, problem }) => view !== null || problem !== null);
  }

  get map(): SlotMap {
    if (this.#map !== null) return this.#map;
    const views = [this.#node.store.shard.state, ...this.all.map(({ view }) => view)];
    this.#map = merged(views.flatMap((view) => view?.map ?? []));
    for (const [at, { slots }] of this.#map.entries())
      for (const [first, last] of slots) this.#claims.fill(at, first, last + 1);
    return this.#map;
  }

  /** Only in a cluster of several shards. */
  ownerOf(slot: number): string {
    return this.map[this.#claims[slot] ?? 0]?.owner ?? '';
  }

  /** Returns the leader of another shard, if one is known. */
  leaderOf(name: string): View['members'][number] | undefined {
    const view = this.#byName.get(name)?.view;
    return view?.members.find(({ id }) => id === view.leader);
  }

  /** Call when the state of this shard has changed. */
  update(): void {
    const { store, clusterId, onFatal } = this.#node;
    const { shard } = store;
    const index = this.#wasDoubted ? BEFORE_A_GAP : null;
    this.#wasDoubted = isDoubted(shard, clusterId);
    // A restored copy must not speak for the shard that it was made from.
    const listed = this.#stopped || this.#wasDoubted ? [] : (shard.state?.shards ?? []);
    for (const [name, { record }] of this.#byName)
      if (!listed.some((each) => each.name === name && each.clusterId === record.clusterId))
        this.#byName.delete(name);
    for (const record of listed) {
      const known = this.#byName.get(record.name);
      if (known !== undefined) known.record = record;
      else if (record.name !== shard.name) {
        const neighbour: Neighbour = { record, view: null, index, problem: null, failedAt: new Map() };
        this.#byName.set(record.name, neighbour);
        this.#follow(neighbour).catch(onFatal);
      }
    }
    this.#map = null;
    this.changed.come();
  }

  stop(): void {
    this.#stopped = true;
    this.update();
  }

  /**
   * Asks the leader of the shard if it answers, or else another member; this node for its own shard. Rejects
   * with a {@link ShardError}.
   */
  async ask<Type extends keyof Questions>(
    name: string,
    question: Question<Type> & { readonly type: Type },
    asking?: Asking,
  ): Promise<Answer<Type>> {
    const node = this.#node;
    const itself = { url: '', clusterId: node.clusterId };
    if (name === node.store.shard.name)
      return askNodeOfShard<Type>(
        { ...node, send: (_url, bytes) => this.#watcher.answer(bytes) },
        itself,
        question,
        asking,
      );
    const neighbour = this.#byName.get(name);
    if (neighbour === undefined)
      throw new ShardError(`ERR there is no shard ${name}; see kvorum shard status`, false);
    const { clusterId, urls } = neighbour.record;
    for (let left = urls.length; ; left--) {
      const url = this.#urlOf(neighbour);
      try {
        return await askNodeOfShard<Type>(this.#node, { url, clusterId }, question, asking);
      } catch (error) {
        if (!(error instanceof ShardError) || !error.message.startsWith('CLUSTERDOWN')) throw error;
        neighbour.failedAt.set(url, this.#node.clock.monotonic());
        if (error.reached || left <= 1) throw error;
      }
    }
  }

  #urlOf({ record, view, failedAt }: Neighbour): string {
    const since = this.#node.clock.monotonic() - SHUNNED_MS;
    const leader = this.leaderOf(record.name)?.url;
    const urls = [
      ...(leader === undefined ? [] : [leader]),
      ...(view?.members.map(({ url }) => url) ?? []),
      ...record.urls,
    ];
    const failed = (url: string): number => Math.max(since, failedAt.get(url) ?? since);
    return urls.reduce((best, url) => (failed(url) < failed(best) ? url : best));
  }

  async #follow(neighbour: Neighbour): Promise<void> {
    const { name, clusterId } = neighbour.record;
    const { clock, logger } = this.#node;
    // Not in the middle of the entry that has named the shard.
    await sleep(this.#node, 0);
    for (let [stamp, sendsClaims] = [0, true]; this.#byName.get(name) === neighbour; ) {
      const url = this.#urlOf(neighbour);
      try {
        const question = {
          type: 'news',
          stamp,
          after: neighbour.index,
          sharded: this.#watcher.wantsSharded(),
          ...(sendsClaims && this.#claimsFor(neighbour.record)),
        } as const;
        const { result } = await askNodeOfShard(this.#node, { url, clusterId }, question, {
          ms: 2 * NEWS_MS,
        });
        // After a recovery another question follows the shard, and would bring the messages again.
        if (this.#byName.get(name) !== neighbour) return;
        stamp = result.stamp;
        // The node may have restarted from an old copy if it has changed or failed.
        sendsClaims = result.view !== null;
        this.#heard(neighbour, result);
        // A node without a leader may be cut off from its shard.
        if (result.view?.leader !== null) continue;
        stamp = 0;
      } catch (error) {
        const problem = problemOf(error);
        sendsClaims = true;
        if (error instanceof ReplacedError && this.#byName.get(name) === neighbour)
          this.#watcher.claimed({ map: error.map });
        if (neighbour.problem === null) logger.info(`no news from the shard ${name}: ${problem}`);
        neighbour.problem = problem;
        this.changed.come();
      }
      neighbour.failedAt.set(url, clock.monotonic());
      await sleep(this.#node, RETRY_MS);
    }
  }

  /** A shard that was removed has no say any more. */
  #claimsFor({ name, clusterId }: ShardRecord): { readonly claims: Claims } | null {
    const { state } = this.#node.store.shard;
    if (state === null || state.isRetired) return null;
    const accepted = [state.cutovers?.[clusterId] ?? []].flat();
    return { claims: { map: state.map, accepted, listing: { name, shards: state.shards } } };
  }

  #heard(neighbour: Neighbour, { view, index, messages }: News): void {
    const before = neighbour.view;
    neighbour.problem = null;
    neighbour.index = Math.max(index, neighbour.index ?? 0);
    if (messages?.length !== 0) this.#watcher.messages(messages);
    if (view === null) return;
    const newest = before === null || view.term >= before.term ? view : before;
    neighbour.view = {
      ...newest,
      // A node that has not replayed its log yet takes itself for the first shard.
      name: neighbour.record.name,
      map: merged([...view.map, ...(before?.map ?? [])]),
      commonVersion: Math.max(view.commonVersion, before?.commonVersion ?? 0),
    };
    this.#map = null;
    this.changed.come();
    this.#watcher.claimed({ map: view.map });
    this.#watcher.changed();
  }
}
