/**
 * The leader of the new owner carries a move out: it asks the old owner for the next chunk, and writes the
 * chunk through its own log. All that it knows of the move is in that log, so the next leader simply goes on.
 *
 * ```
 *  old owner                                 new owner
 *  offer     ◀──── chunk at this position? ── begin
 *            ───── keys, changes ───────────▶ take       … until all keys were visited
 *  release   ◀──── the same, and release ──── close      requests for the slots wait here
 *            ───── the last changes ────────▶ take       the slots are served here
 *  end       ◀──── accepted, or dropped ───── told
 * ```
 */
import { evictionPolicy } from '../../store/replicated/memory.ts';
import { mayBegin } from '../../store/slots/arrivals.ts';
import { CHUNK_BYTES } from '../../store/slots/chunk-reader.ts';
import type { Outcome } from '../../store/slots/departures.ts';
import { rangesText } from '../../store/slots/ranges.ts';
import type { Arrival, ShardState } from '../../store/slots/state.ts';
import { isDoubted } from '../engine/gate.ts';
import { quoted } from '../resp/quoted.ts';
import type { Neighbours } from './neighbours.ts';
import { change, problemOf, readRound, type ShardNode, sleep } from './node.ts';
import { BLOCKED_MS_MAX, PauseBudget } from './pause-budget.ts';
import type { ChunkAnswer } from './questions.ts';

/** The new owner's log goes on from the old owner's time, so its keys would expire early by as much. */
const CLOCKS_APART_MS_MAX = 1000;
/**
 * Share of the memory that keys may take which cannot be evicted. The rest is left to the target's clients.
 */
const MEMORY_SHARE_MAX = 0.9;
/** How far the copy may get ahead of eviction. */
const EVICTION_LAG_BYTES = 4 * CHUNK_BYTES;
const NO_ROOM = 'memory on the new owner';
/** Requests wait while an entry of the sweep is applied: some ms. */
const SWEPT_KEYS = 1024;
const CHUNK_MS_MAX = 3000;
const RETRY_MS = 20;
const WAIT_MS = 100;
const STUCK_MS = 1000;

type Chunk = Extract<ChunkAnswer, { outcome: 'chunk' }>;

export class Mover {
  /** What the move under way waits for. */
  waitsFor: string | null = null;
  readonly #node: ShardNode;
  readonly #neighbours: Neighbours;
  readonly #running = new Set<'move' | 'sweep'>();
  #stopped = false;
  /** Whether the last step has committed an entry here and found the old owner ready. */
  #mayRelease = false;
  #budget: { readonly attempt: number; readonly pause: PauseBudget } | null = null;
  #releaseAskedAt = 0;
  #pauseMs = 0;
  /** The last key that the log has named as too large and too busy for a handover. */
  #busyKey: string | null = null;

  constructor(node: ShardNode, neighbours: Neighbours) {
    this.#node = node;
    this.#neighbours = neighbours;
  }

  /** Begins to work, if there is something to do. */
  wake(): void {
    const state = this.#state;
    if (state === null) return;
    if (state.arrivals.length > 0)
      this.#run('move', (now) => now.arrivals[0] && this.#step(now, now.arrivals[0]));
    if (state.sweep !== null) this.#run('sweep', (now) => (now.sweep === null ? undefined : this.#sweep()));
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Null while this node must not act. */
  get #state(): ShardState | null {
    const { engine, store, clusterId } = this.#node;
    return this.#stopped || !engine.leading || isDoubted(store.shard, clusterId) ? null : store.shard.state;
  }

  #run(job: 'move' | 'sweep', step: (state: ShardState) => Promise<unknown> | undefined): void {
    if (this.#running.has(job)) return;
    this.#running.add(job);
    const run = async (): Promise<void> => {
      await sleep(this.#node, 0);
      for (
        let state = this.#state, work;
        state !== null && (work = step(state)) !== undefined;
        state = this.#state
      )
        await work.catch((error: unknown) => {
          const problem = problemOf(error);
          if (job === 'move') this.waitsFor = problem.includes('maxmemory') ? NO_ROOM : problem;
          return sleep(this.#node, RETRY_MS);
        });
      this.#running.delete(job);
      if (job === 'move') [this.waitsFor, this.#mayRelease] = [null, false];
    };
    run().catch(this.#node.onFatal);
  }

  async #sweep(): Promise<void> {
    const startedAt = this.#node.clock.monotonic();
    await change(this.#node, { type: 'sweep', keys: SWEPT_KEYS });
    if (this.#node.engine.pendingBytes > 0) await sleep(this.#node, this.#node.clock.monotonic() - startedAt);
  }

  #step(state: ShardState, arrival: Arrival): Promise<unknown> {
    if (arrival.phase === 'accepted' || arrival.phase === 'dropped') return this.#tell(arrival);
    if (arrival.phase !== 'queued') return this.#copy(arrival);
    [this.#pauseMs, this.#releaseAskedAt, this.#mayRelease] = [0, 0, false];
    if (!mayBegin(state)) return this.#wait('old keys to be removed', RETRY_MS);
    return change(this.#node, { type: 'begin' });
  }

  #wait(reason: string, ms: number): Promise<void> {
    this.waitsFor = reason;
    return sleep(this.#node, ms);
  }

  async #copy(arrival: Arrival): Promise<unknown> {
    const node = this.#node;
    const { clock, clusterId } = node;
    const { move, attempt, position } = arrival;
    const drop = (ending: NonNullable<Arrival['ending']>): Promise<unknown> =>
      change(node, { type: 'drop', attempt, ending });
    if (this.#neighbours.get(move.from) === undefined)
      return drop({ outcome: 'failed', reason: `the shard ${move.from} was removed` });
    if (arrival.phase === 'copying' && !this.#hasMemoryFor(arrival)) return this.#wait(NO_ROOM, WAIT_MS);
    if (this.#budget?.attempt !== attempt) this.#budget = { attempt, pause: new PauseBudget(move) };
    const { pause } = this.#budget;
    const releaseBytes = this.#mayRelease ? pause.bytes : null;
    const [startedAt, sentAt] = [clock.monotonic(), node.engine.now()];
    this.#mayRelease = false;
    const question = { type: 'chunk', of: { to: clusterId, attempt }, move, position, releaseBytes } as const;
    const { result, bytes } = await this.#neighbours.ask(move.from, question, { ms: CHUNK_MS_MAX });
    if (result.outcome === 'wait') return this.#wait(result.reason, WAIT_MS);
    if (result.outcome !== 'chunk') {
      // A leader that lags behind its log has asked for an old position.
      await readRound(node);
      const isCurrent = node.store.shard.receiving?.position.chunks === position.chunks;
      return isCurrent && drop({ outcome: result.outcome, reason: result.reason });
    }
    const obstacle = this.#obstacleOf(result, sentAt);
    if (result.isReleased) this.#releaseAskedAt ||= startedAt;
    await change(node, { type: 'take' }, Buffer.from(bytes).toString('latin1'), !result.isReleased);
    this.waitsFor = null;
    if (result.isReleased) return void (this.#pauseMs = clock.monotonic() - this.#releaseAskedAt);
    const rest = (): Promise<void> => this.#rest(move.bytesPerSecond, bytes.length, startedAt, result.isBusy);
    if (arrival.position.cursor !== null) return rest();
    if (obstacle !== null) return this.#wait(obstacle, WAIT_MS);
    if (arrival.phase === 'copying') await change(node, { type: 'close', attempt });
    const isInside = arrival.position.inside !== null;
    pause.update(result, arrival.position.change, clock.monotonic());
    if (pause.hasFailed(clock.monotonic())) {
      const reason = `waited ${BLOCKED_MS_MAX / 1000} s for ${pause.obstacle}; ${pause.remedy}`;
      return drop({ outcome: 'failed', reason });
    }
    if (pause.isExceeded) this.#reportBacklog(pause);
    if (pause.oversized !== null && !isInside) return sleep(node, STUCK_MS);
    if (pause.isExceeded || isInside) await rest();
    this.#mayRelease = arrival.phase === 'closing';
    return undefined;
  }

  /** Older formats cannot evict copied keys, which would displace all others. */
  #hasMemoryFor({ format }: Arrival): boolean {
    const { store, engine } = this.#node;
    const policy = format === undefined ? 'noeviction' : evictionPolicy(store.meta);
    const evictable =
      policy === 'noeviction' ? 0 : policy.startsWith('allkeys') ? store.size : store.expiring;
    const fixedBytes = store.bytes * (1 - evictable / Math.max(1, store.size));
    const limit = engine.memoryLimit;
    return fixedBytes <= MEMORY_SHARE_MAX * limit && store.bytes <= limit + EVICTION_LAG_BYTES;
  }

  #reportBacklog({ obstacle, oversized, remedy }: PauseBudget): void {
    this.waitsFor = `${obstacle}; or cancel, and ${remedy}`;
    if (oversized === null || oversized.key === this.#busyKey) return;
    this.#busyKey = oversized.key;
    this.#node.logger.warn(
      `a move waits for the key ${quoted(oversized.key)} to rest; or cancel, and ${remedy}`,
    );
  }

  /** `sentAt`: the time of the cluster here when the question left. */
  #obstacleOf({ now, commonVersion }: Chunk, sentAt: number): string | null {
    const { engine, store } = this.#node;
    const apartMs = Math.max(sentAt - now, now - engine.now());
    if (apartMs > CLOCKS_APART_MS_MAX)
      return `the clocks of the two shards to agree; they are ${apartMs} ms apart`;
    return commonVersion > (store.shard.state?.commonVersion ?? 0)
      ? 'the newest users, settings and functions'
      : null;
  }

  /** While one of the shards has clients to serve, a chunk is followed by as long a rest as it took. */
  async #rest(bytesPerSecond: number, bytes: number, startedAt: number, isBusy: boolean): Promise<void> {
    const { clock, engine } = this.#node;
    const tookMs = clock.monotonic() - startedAt;
    const slowedMs = bytesPerSecond === 0 ? 0 : (1000 * bytes) / bytesPerSecond - tookMs;
    const until = clock.monotonic() + Math.max(slowedMs, isBusy || engine.pendingBytes > 0 ? tookMs : 0);
    // In steps, so that a move which is cancelled meanwhile ends soon.
    while (clock.monotonic() < until && this.#state !== null && this.#node.store.shard.receiving !== null)
      await sleep(this.#node, Math.min(WAIT_MS, until - clock.monotonic()));
  }

  async #tell({ move, attempt, ending, retries, keys, expiring, bytes }: Arrival): Promise<void> {
    const { clusterId, logger } = this.#node;
    const pauseMs = Math.round(10 * this.#pauseMs) / 10;
    const outcome: Outcome = {
      outcome: ending === null ? 'done' : ending.outcome === 'cancelled' ? 'cancelled' : 'failed',
      reason: ending?.reason ?? '',
      retries,
      keys,
      bytes,
      pauseMs,
    };
    if (this.#neighbours.get(move.from) !== undefined)
      await this.#neighbours.ask(move.from, {
        type: 'change',
        change: { type: 'end', of: { to: clusterId, attempt }, outcome, ...(expiring && { expiring }) },
      });
    await change(this.#node, { type: 'told', attempt, pauseMs });
    this.waitsFor = null;
    const slots = `the slots ${rangesText(move.slots)} of ${move.from}`;
    if (ending === null) logger.info({ bytes, pauseMs }, `${slots} have moved here`);
    else logger.warn(`${slots} stay there: ${ending.reason || ending.outcome}`);
  }
}
