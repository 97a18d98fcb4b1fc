/**
 * The waits that make batches larger, or let replies go before a slow entry. They only affect speed: half of
 * the node simulator's seeds run without them. The waits that protect a guarantee are in `holds.ts`.
 *
 * Whenever a method reports a wait, a later flush is certain.
 */
import { coalesced } from '../../clock.ts';
import type { Client, Request } from '../request.ts';
import type { UnappliedBatches, WriteBatch } from './batch.ts';
import { Cohort } from './cohort.ts';
import { Lingering } from './lingering.ts';
import type { QueueContext } from './queue-context.ts';

/** Longest wait for the entry in flight, whose clients are expected to join the next batch. */
const IN_FLIGHT_MS = 2;

export class Delays {
  readonly lingering: Lingering;
  readonly #context: QueueContext;
  readonly #batches: UnappliedBatches;
  readonly #hasOtherWork: () => boolean;
  readonly #cohort: Cohort;
  /**
   * Schedules a flush by timer. On a slow network, nothing else may trigger one until the entry in flight is
   * committed.
   */
  readonly #flushLater: () => void;
  #proposedAt = 0;
  /** The client of the last applied batch, if that had one request and nothing else was waiting. */
  #onlyClient: Client | null = null;
  #isFlushImminent = false;

  /** `hasOtherWork`: whether something besides the requests in `batches` needs an entry. */
  constructor(context: QueueContext, batches: UnappliedBatches, hasOtherWork: () => boolean) {
    this.#context = context;
    this.#batches = batches;
    this.#hasOtherWork = hasOtherWork;
    this.#cohort = new Cohort(context.clock);
    this.lingering = new Lingering(context.store, context.clock, context.flush);
    this.#flushLater = coalesced(context.clock, context.flush, IN_FLIGHT_MS);
  }

  /**
   * If the previous entry had only one request, of the same client, no other is likely to arrive in this turn
   * of the event loop, and the batch does not wait for its end.
   */
  scheduleFlushFor({ client }: Request): void {
    const { clock, scheduleFlush } = this.#context;
    if (this.#isLingering() || this.#isFlushImminent) return;
    // Only after a read: on a single node, a long pipeline could otherwise keep the event loop from turning.
    this.#isFlushImminent = client === this.#onlyClient && clock.afterRead?.(this.#flushNow) === true;
    if (!this.#isFlushImminent) scheduleFlush();
  }

  readonly #flushNow = (): void => {
    this.#isFlushImminent = false;
    this.#context.flush();
  };

  /** Whether the next batch waits for the disk, an earlier entry or a timer. */
  waitsForEvent(): boolean {
    const { proposer, clock } = this.#context;
    const { inFlight } = this.#batches;
    // With a full disk, these two waits could take hours.
    if ((proposer.isDiskBusy() || inFlight.some(endsSlice)) && !proposer.isDiskFull()) return true;
    if (this.#isLingering()) return true;
    if (inFlight.length === 0 || !this.#canGrow() || clock.monotonic() - this.#proposedAt >= IN_FLIGHT_MS)
      return false;
    this.#flushLater();
    return true;
  }

  /** Whether the next batch polls for more requests: see `cohort.ts`. Call when it waits for nothing else. */
  pollsForMore(): boolean {
    const { clock, scheduleFlush } = this.#context;
    const count = this.#queuedRequests();
    // A batch without requests is there only to advance the log's time, for reads that wait for a key to
    // expire.
    if (count === 0 || !this.#canGrow() || !this.#cohort.isAwaited(count, clock.monotonic())) return false;
    scheduleFlush();
    return true;
  }

  onProposed({ sentAt }: WriteBatch): void {
    this.#proposedAt = sentAt;
  }

  onApplied({ requests, lingering, waits }: WriteBatch): void {
    const replied = requests.length - lingering - (waits?.unserved ?? 0);
    const expected = replied + this.#queuedRequests();
    this.#cohort.expect(expected);
    this.#onlyClient = expected === 1 && replied === 1 ? (requests[0]?.client ?? null) : null;
  }

  #canGrow(): boolean {
    return this.#batches.queued[0]?.isSealed !== true;
  }

  /** Whether nothing but lingering requests needs an entry, so that a flush would do nothing. */
  #isLingering(): boolean {
    return this.lingering.isWaiting && this.#queuedRequests() === 0 && !this.#hasOtherWork();
  }

  /** Does not count lingering requests. */
  #queuedRequests(): number {
    let count = this.#batches.retries.length;
    for (const { requests, lingering } of this.#batches.queued) count += requests.length - lingering;
    return count;
  }
}

function endsSlice(batch: WriteBatch): boolean {
  return batch.endsSlice;
}
