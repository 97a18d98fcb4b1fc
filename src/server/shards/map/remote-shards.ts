/**
 * This node's view of the other shards. There is no authoritative slot map: each node merges the maps that
 * the shards report, and the higher epoch wins. A stale map costs a request an extra hop, but never causes a
 * wrong reply.
 */
import type { Message } from '../../pubsub/retained-messages.ts';
import { FORMAT_WRITTEN_MIN } from '../../../store/entry-format.ts';
import { SLOTS } from '../../../store/slots/slot.ts';
import { merged, type SlotMap } from '../../../store/slots/slot-map.ts';
import type { ShardRecord } from '../../../store/slots/state.ts';
import { AbortedRpcError } from '../../../transport/rpc.ts';
import { mayBeStale } from '../../engine/gate.ts';
import { LONG_POLL_MS } from './long-poll.ts';
import { Signal, problemOf, ShardError, type ShardNode, sleep, hasCode } from '../node.ts';
import {
  type RpcResponse,
  type RpcOptions,
  sendShardRpc,
  type Claims,
  type PollResult,
  type RpcRequest,
  type ShardRpcs,
  ReplacedError,
  type ShardView,
} from '../rpc.ts';

const FAILED_POLL_PAUSE_MS = 50;
/** How long a node is tried last after an RPC to it has failed. */
const FAILURE_PENALTY_MS = 2000;
/** An index older than any retained pub/sub message, so that a poll from it reports lost messages. */
const GAP_INDEX = -1;

export interface RemoteShard {
  record: ShardRecord;
  /** Null until the shard has responded. */
  view: ShardView | null;
  /** This node has received all pub/sub messages after this log index. */
  completeAfter: number;
  /** The shard's log index up to which its view and pub/sub messages have been received. */
  index: number | null;
  /** Why the last poll failed, or null if it succeeded. */
  problem: string | null;
  /** Set while the shard runs a release that is too old. Only polls are sent to it meanwhile. */
  releaseProblem: string | null;
  /** The time of the last failure, by node URL. */
  readonly failedAt: Map<string, number>;
}

export interface RemoteShardWatcher {
  /** Whether to fetch sharded pub/sub messages (SPUBLISH) too. */
  wantsSharded(): boolean;
  /** Handles an RPC that is addressed to this node's own shard. */
  respond(rpc: Uint8Array): Promise<Uint8Array>;
  changed(): void;
  /** Called when another shard has reported its slot map. */
  claimed(claims: Claims): void;
  /** Delivers another shard's pub/sub messages. Null means that some were lost. */
  messages(messages: readonly Message[] | null, shard: string): void;
}

export class RemoteShards {
  /** Signalled whenever the slot map may have changed. */
  readonly changed: Signal;
  /** Signalled whenever the `index` of a shard may have risen. */
  readonly polled: Signal;
  readonly #node: ShardNode;
  readonly #watcher: RemoteShardWatcher;
  readonly #byName = new Map<string, RemoteShard>();
  #map: SlotMap | null = null;
  /** For each slot, the index of its claim in the map. */
  readonly #claims = new Uint16Array(SLOTS);
  #wasPossiblyStale = false;
  #stopped = false;

  constructor(node: ShardNode, watcher: RemoteShardWatcher) {
    this.#node = node;
    this.#watcher = watcher;
    this.changed = new Signal(node.clock);
    this.polled = new Signal(node.clock);
  }

  get all(): readonly RemoteShard[] {
    return [...this.#byName.values()];
  }

  get(name: string): RemoteShard | undefined {
    return this.#byName.get(name);
  }

  /** Whether the first poll of every shard has completed or failed. */
  get areAllPolled(): boolean {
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

  /** Returns the name of the shard that owns the slot. Only valid in a cluster of several shards. */
  ownerOf(slot: number): string {
    return this.map[this.#claims[slot] ?? 0]?.owner ?? '';
  }

  /** Returns the leader of another shard, if one is known. */
  leaderOf(name: string): ShardView['members'][number] | undefined {
    const view = this.#byName.get(name)?.view;
    return view?.members.find(({ id }) => id === view.leader);
  }

  /** Starts and stops polling shards to match the shard list. Call when this shard's state has changed. */
  update(): void {
    const { store, clusterId, onFatal } = this.#node;
    const { shard } = store;
    const index = this.#wasPossiblyStale ? GAP_INDEX : null;
    this.#wasPossiblyStale = mayBeStale(shard, clusterId);
    // A restored copy must not act as the shard that it was copied from, so it contacts no other shards.
    const listed = this.#stopped || this.#wasPossiblyStale ? [] : (shard.state?.shards ?? []);
    for (const [name, { record }] of this.#byName)
      if (!listed.some((each) => each.name === name && each.clusterId === record.clusterId))
        this.#byName.delete(name);
    for (const record of listed) {
      const known = this.#byName.get(record.name);
      if (known !== undefined) known.record = record;
      else if (record.name !== shard.name) {
        const remoteShard: RemoteShard = {
          record,
          view: null,
          index,
          completeAfter: 0,
          problem: null,
          releaseProblem: null,
          failedAt: new Map(),
        };
        this.#byName.set(record.name, remoteShard);
        this.#poll(remoteShard).catch(onFatal);
      }
    }
    this.#map = null;
    this.changed.notify();
  }

  stop(): void {
    this.#stopped = true;
    this.update();
  }

  /**
   * Sends an RPC to a shard: to its leader if that is reachable, and otherwise to another member. RPCs to
   * this node's own shard are handled locally. Rejects with a {@link ShardError}.
   */
  async ask<Type extends keyof ShardRpcs>(
    name: string,
    rpc: RpcRequest<Type> & { readonly type: Type },
    asking?: RpcOptions,
  ): Promise<RpcResponse<Type>> {
    const node = this.#node;
    const itself = { url: '', clusterId: node.clusterId };
    if (name === node.store.shard.name)
      return sendShardRpc<Type>(
        { ...node, send: (_url, bytes) => this.#watcher.respond(bytes) },
        itself,
        rpc,
        asking,
      );
    const remoteShard = this.#byName.get(name);
    if (remoteShard === undefined)
      throw new ShardError(`ERR there is no shard ${name}; see kvorum shard status`, false);
    checkSupported(remoteShard);
    const { clusterId, urls } = remoteShard.record;
    for (let left = urls.length; ; left--) {
      const url = this.#urlOf(remoteShard);
      try {
        return await sendShardRpc<Type>(this.#node, { url, clusterId }, rpc, asking);
      } catch (error) {
        if (!hasCode(error, 'CLUSTERDOWN')) throw error;
        remoteShard.failedAt.set(url, this.#node.clock.monotonic());
        // After an abort, the caller has no time left for another node.
        if (error.sent || error.cause instanceof AbortedRpcError || left <= 1) throw error;
      }
    }
  }

  #urlOf({ record, view, failedAt }: RemoteShard): string {
    const since = this.#node.clock.monotonic() - FAILURE_PENALTY_MS;
    const leader = this.leaderOf(record.name)?.url;
    const urls = [
      ...(leader === undefined ? [] : [leader]),
      ...(view?.members.map(({ url }) => url) ?? []),
      ...record.urls,
    ];
    const failed = (url: string): number => Math.max(since, failedAt.get(url) ?? since);
    return urls.reduce((best, url) => (failed(url) < failed(best) ? url : best));
  }

  async #poll(remoteShard: RemoteShard): Promise<void> {
    const { name, clusterId } = remoteShard.record;
    const { clock, logger } = this.#node;
    // Yield first: the log entry that added the shard is still being applied.
    await sleep(this.#node, 0);
    for (let [stamp, sendsClaims] = [0, true]; this.#byName.get(name) === remoteShard;) {
      const url = this.#urlOf(remoteShard);
      try {
        const rpc = {
          type: 'news',
          stamp,
          after: remoteShard.index,
          sharded: this.#watcher.wantsSharded(),
          ...(sendsClaims && this.#claimsFor(remoteShard.record)),
        } as const;
        const { result } = await sendShardRpc(this.#node, { url, clusterId }, rpc, {
          ms: 2 * LONG_POLL_MS,
        });
        if (result.view !== null) await this.#checkRelease(remoteShard, url, result.view);
        // After a recovery, a new loop polls this shard. Continuing here would deliver the messages twice.
        if (this.#byName.get(name) !== remoteShard) return;
        if (!rpc.sharded && this.#watcher.wantsSharded()) {
          // This response lacks the messages of shard channels, which a new client may be waiting for.
          remoteShard.completeAfter = remoteShard.index ?? 0;
          continue;
        }
        stamp = result.stamp;
        // Resend the claims after a changed view or a failure: the node may have restarted from a stale copy.
        sendsClaims = result.view !== null;
        this.#applyPollResult(remoteShard, result);
        // A node that knows no leader may be partitioned from its shard, so try another one.
        if (result.view?.leader !== null) continue;
        stamp = 0;
      } catch (error) {
        const problem = problemOf(error);
        sendsClaims = true;
        if (error instanceof ReplacedError && this.#byName.get(name) === remoteShard)
          this.#watcher.claimed({ map: error.map });
        if (remoteShard.problem === null) logger.info(`cannot poll the shard ${name}: ${problem}`);
        remoteShard.problem = problem;
        this.changed.notify();
      }
      remoteShard.failedAt.set(url, clock.monotonic());
      await sleep(this.#node, FAILED_POLL_PAUSE_MS);
    }
  }

  /** Rejects if the node at `url`, which has sent this view, runs a release that is too old. */
  async #checkRelease(remoteShard: RemoteShard, url: string, { clusterVersion }: ShardView): Promise<void> {
    // A low version proves nothing: the node may be replaying its log, or the last upgrade is not finalized.
    const problem =
      clusterVersion >= FORMAT_WRITTEN_MIN ? null : ((await this.#node.releaseProblemAt?.(url)) ?? null);
    if (problem !== null && remoteShard.releaseProblem === null) this.#node.logger.warn(problem);
    remoteShard.releaseProblem = problem;
    checkSupported(remoteShard);
  }

  /** Returns the claims to send to a shard. A shard that has been removed makes no claims. */
  #claimsFor({ name, clusterId }: ShardRecord): { readonly claims: Claims } | null {
    const { state } = this.#node.store.shard;
    if (state === null || state.isRetired) return null;
    const accepted = [state.cutovers?.[clusterId] ?? []].flat();
    return { claims: { map: state.map, accepted, listing: { name, shards: state.shards } } };
  }

  #applyPollResult(remoteShard: RemoteShard, { view, index, messages }: PollResult): void {
    const before = remoteShard.view;
    // The first poll gets no messages. A shard that is still empty has had none.
    const hasGap = remoteShard.index === null && view !== null && mayHaveMessages(remoteShard.record, view);
    remoteShard.problem = null;
    if (remoteShard.index === null || messages === null) remoteShard.completeAfter = index;
    remoteShard.index = Math.max(index, remoteShard.index ?? 0);
    if (hasGap || messages?.length !== 0)
      this.#watcher.messages(hasGap ? null : messages, remoteShard.record.name);
    this.polled.notify();
    if (view === null) return;
    const newest = before === null || view.term >= before.term ? view : before;
    remoteShard.view = {
      ...newest,
      // A node that has not replayed its log yet reports the first shard's name, so use the listed name.
      name: remoteShard.record.name,
      map: merged([...view.map, ...(before?.map ?? [])]),
      commonVersion: Math.max(view.commonVersion, before?.commonVersion ?? 0),
    };
    this.#map = null;
    this.changed.notify();
    this.#watcher.claimed({ map: view.map });
    this.#watcher.changed();
  }
}

function checkSupported({ releaseProblem }: RemoteShard): void {
  if (releaseProblem !== null) throw new ShardError(`CLUSTERDOWN ${releaseProblem}`, false);
}

function mayHaveMessages({ name }: ShardRecord, { map }: ShardView): boolean {
  return map.some(({ owner }) => owner === name);
}
