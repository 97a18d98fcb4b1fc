/**
 * Decides how long a batch waits for the next requests of the clients that just got their replies.
 *
 * An entry costs as much as twenty commands, however few it holds, and a ReadIndex round as much as ten. Most
 * clients send their next request as soon as they get a reply. A batch dispatched before then holds only the
 * requests of other clients, and the two groups keep alternating. So a batch waits for as long as the
 * expected requests keep arriving.
 */
import type { Clock } from '../../clock.ts';

/** The batch is dispatched once it holds this fraction of the expected requests. */
const SHARE = 0.9;
/** The batch is dispatched when no request has arrived for this long. */
export const QUIET_MS_MAX = 0.2;
export const WAIT_MS_MAX = 2;
/**
 * Busy polling costs a tenth of the CPU, so a poll that finds no new request sleeps briefly while at least
 * this many are missing.
 */
const NAP_MISSING_MIN = 8;
const NAP_MS = 0.05;

export class Cohort {
  readonly #clock: Pick<Clock, 'nap'>;
  #expected = 0;
  /** The number of requests at the last poll; 0 while no batch waits. */
  #batched = 0;
  #waitsSince = 0;
  #quietSince = Infinity;

  constructor(clock: Pick<Clock, 'nap'>) {
    this.#clock = clock;
  }

  /** Notes that the next batch may get this many requests. */
  expect(requests: number): void {
    this.#expected = Math.max(this.#expected, requests);
  }

  /** Whether a batch of `batched` requests should wait. If so, call again in the next event-loop turn. */
  isAwaited(batched: number, now: number): boolean {
    if (this.#batched === 0) this.#waitsSince = now;
    const isQuiet = batched === this.#batched;
    // Measure the time without new requests only from the next poll on: until then, this node is still
    // writing the replies that the clients wait for.
    this.#quietSince = isQuiet ? Math.min(this.#quietSince, now) : Infinity;
    this.#batched = batched;
    const isLate = now - this.#quietSince >= QUIET_MS_MAX || now - this.#waitsSince >= WAIT_MS_MAX;
    const missing = this.#expected * SHARE - batched;
    if (missing > 0 && !isLate) {
      if (isQuiet && missing >= NAP_MISSING_MIN) this.#clock.nap?.(NAP_MS);
      return true;
    }
    // Move the estimate halfway towards the number of requests that actually arrived.
    this.#expected = (this.#expected + batched) / 2;
    this.#batched = 0;
    return false;
  }
}
