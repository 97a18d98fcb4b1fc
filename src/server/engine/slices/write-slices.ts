/**
 * Lets the slow requests of the `log` lane into entries one slice at a time.
 *
 * The requests that are admitted and not yet applied may take one slice of light work and one of heavy work,
 * as `write-costs.ts` predicts it. Others wait in the backlog, and requests that can't be slow overtake them
 * unless they have the same sender. A request is never divided: if it is larger than a slice, it gets one to
 * itself.
 *
 * Estimates come from the applied data. Writes that are not applied yet may be about to put a large value
 * under any key, so while there are such writes, every slow request is assumed to visit that value.
 */
import { Backlog, HEAVY_STEPS, needsSlice, type SliceIntake, type Weight, weightOf } from './backlog.ts';
import type { Slice, SliceUsage, WriteBatch } from '../batching/batch.ts';
import type { QueueContext } from '../batching/queue-context.ts';
import { dropIfCancelled, estimatedStepsOf, isWrite, type Request, sizeOf, slowCallsOf } from '../request.ts';
import type { SliceLimit } from '../slot-waits.ts';
import { kindOf, SLICE_SHARES, WriteCosts } from './write-costs.ts';

/** `unlocked`: requests whose wait for a locked slot is over. Many slices may have gathered there. */
type Pool = keyof Slice['shares'];

/** Steps to visit what one byte of a request adds to a value. */
const STEPS_PER_BYTE = 8;

type Unapplied = readonly [queued: readonly WriteBatch[], inFlight: readonly WriteBatch[]];

export class WriteSlices implements SliceIntake {
  readonly backlog: Backlog = new Backlog();
  readonly #context: QueueContext;
  readonly #enqueue: (request: Request, bytes: number) => WriteBatch;
  /** The lists of the batches that are not applied yet. */
  readonly #unapplied: Unapplied;
  readonly #costs = new WriteCosts();
  /** The shares of the requests that are admitted and not complete. */
  readonly #shares: Slice['shares'] = { light: 0, heavy: 0, unlocked: 0 };
  /** The request that was weighed last. `pool`: set while it is reserved and not yet in a batch. */
  readonly #weighed = {
    kind: '',
    calls: 0,
    steps: 0,
    addedSteps: 0,
    bytes: 0,
    shares: 0,
    at: 0,
    pool: null as Pool | null,
  };

  /** `enqueue`: adds a request to a batch, and returns that. */
  constructor(
    context: QueueContext,
    enqueue: (request: Request, bytes: number) => WriteBatch,
    unapplied: Unapplied,
  ) {
    this.#unapplied = unapplied;
    this.#context = context;
    this.#enqueue = enqueue;
  }

  /** Admits or holds a request that {@link needsSlice}, and whose sender has no held requests. */
  submit(request: Request, bytes: number): void {
    const weight = this.weigh(request);
    if (!this.backlog.has(weight) && this.#hasRoom(weight))
      this.#count(this.#enqueue(request, bytes), weight);
    else this.backlog.hold(request, weight);
  }

  /** Admits held requests as far as there is room. */
  refill(): void {
    if (this.backlog.size === 0) return;
    // Senders change between the queues as their requests are weighed.
    for (let before = Infinity; this.backlog.size < before; ) {
      before = this.backlog.size;
      this.backlog.fill('light', this);
      this.backlog.fill('heavy', this);
      this.backlog.fill('light', this);
    }
  }

  weigh(request: Request): Weight {
    const { store, clock } = this.#context;
    const weighed = this.#weighed;
    weighed.kind = kindOf(request);
    weighed.calls = slowCallsOf(request);
    const steps = estimatedStepsOf(request, store.databases);
    weighed.steps = Math.max(steps, weighed.calls * this.#unappliedSteps);
    weighed.addedSteps = steps >= HEAVY_STEPS && isWrite(request) ? steps / weighed.calls : 0;
    weighed.bytes = sizeOf(request);
    weighed.at = clock.monotonic();
    weighed.shares = this.#costs.sharesOf(weighed.kind, weighed, weighed.at);
    return weightOf(steps);
  }

  /** The steps to visit the largest value that the unapplied writes may create; 0 unless that is heavy. */
  get #unappliedSteps(): number {
    let fastBytes = 0;
    let largestSteps = 0;
    for (let list = 0; list < this.#unapplied.length; list++) {
      const batches = this.#unapplied[list] as readonly WriteBatch[];
      for (let at = 0; at < batches.length; at++) {
        const { bytes, slice } = batches[at] as WriteBatch;
        fastBytes += bytes - (slice?.bytes ?? 0);
        largestSteps = Math.max(largestSteps, slice?.largestSteps ?? 0);
      }
    }
    const steps = Math.max(largestSteps, STEPS_PER_BYTE * fastBytes);
    return steps < HEAVY_STEPS ? 0 : steps;
  }

  reserve(weight: Weight): boolean {
    this.#weighed.pool = this.#hasRoom(weight) ? weight : null;
    return this.#weighed.pool !== null;
  }

  add(request: Request): void {
    const { pool } = this.#weighed;
    this.#weighed.pool = null;
    if (dropIfCancelled(request)) return this.#context.admission.release(sizeOf(request));
    // Requests that have waited through the last slice get their replies before the next one starts.
    const open = this.#unapplied[0].at(-1);
    if (pool === 'heavy' && this.#shares.heavy === 0 && open !== undefined) open.isBarrier = true;
    const batch = this.#enqueue(request, sizeOf(request));
    if (pool !== null) this.#count(batch, pool);
  }

  /** Returns the limit for the requests that join the batch after their wait for a locked slot. */
  limitFor(batch: WriteBatch): SliceLimit {
    return {
      hasRoom: (request) => !needsSlice(request) || (this.weigh(request), this.#hasRoom('unlocked')),
      added: (request) => needsSlice(request) && this.#count(batch, 'unlocked'),
    };
  }

  #hasRoom(pool: Pool): boolean {
    const { proposer, budgets } = this.#context;
    // The batch is going to be rejected, and the one before it may wait for disk space for hours.
    if (!proposer.isLeading() || proposer.isDiskFull()) return true;
    if (pool !== 'light' && budgets.heavy.isPaused) return false;
    return this.#shares[pool] + this.#weighed.shares <= SLICE_SHARES;
  }

  /** Counts the request that was weighed last as a part of the batch. */
  #count(batch: WriteBatch, pool: Pool): void {
    const { kind, calls, steps, addedSteps, bytes, shares, at } = this.#weighed;
    const slice = (batch.slice ??= newSlice());
    slice.bytes += bytes;
    slice.largestSteps = Math.max(slice.largestSteps, addedSteps);
    slice.shares[pool] += shares;
    this.#shares[pool] += shares;
    let usage = slice.usage.get(kind);
    if (usage === undefined) slice.usage.set(kind, (usage = newUsage(this.#costs.admitted(kind, at))));
    usage.calls += calls;
    usage.steps += steps;
  }

  /** Called when a batch with a slice has been applied or given up. */
  completed({ shares, usage }: Slice): void {
    this.#shares.light -= shares.light;
    this.#shares.heavy -= shares.heavy;
    this.#shares.unlocked -= shares.unlocked;
    const now = this.#context.clock.monotonic();
    const ofNewKinds = { calls: 0, steps: 0, ms: 0 };
    for (const [kind, { isNew, calls, steps, callsRun, ms }] of usage) {
      // Requests that were denied, redirected or postponed say nothing about their time.
      if (callsRun === 0) continue;
      const run = { calls: callsRun, steps: steps * Math.min(1, callsRun / calls) };
      this.#costs.measured(kind, run, ms, now);
      if (!isNew) continue;
      ofNewKinds.calls += run.calls;
      ofNewKinds.steps += run.steps;
      ofNewKinds.ms += ms;
    }
    if (ofNewKinds.calls > 0) this.#costs.measured(null, ofNewKinds, ofNewKinds.ms, now);
    if (this.backlog.size > 0) this.#context.scheduleFlush();
  }
}

function newSlice(): Slice {
  return { shares: { light: 0, heavy: 0, unlocked: 0 }, bytes: 0, largestSteps: 0, usage: new Map() };
}

function newUsage(isNew: boolean): SliceUsage {
  return { isNew, calls: 0, steps: 0, callsRun: 0, ms: 0 };
}
