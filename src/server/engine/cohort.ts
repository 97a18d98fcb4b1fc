/**
 * Decides how long a batch waits for the clients that were just answered.
 *
 * An entry costs as much as twenty commands, however few it holds, and a read round as much as ten. Most
 * clients send again when they are answered. A batch that leaves before then holds only the requests of other
 * clients, and the two groups go on taking turns. So a batch waits for as long as the expected requests keep
 * arriving.
 */
import type { Clock } from '../clock.ts';

/** The share of the expected requests with which a batch leaves. */
const SHARE = 0.9;
/** The batch leaves when no request has arrived for so long. */
export const QUIET_MS_MAX = 0.2;
export const WAIT_MS_MAX = 2;
/** Looking again and again costs a tenth of the CPU. So a look in vain naps while this many are missing. */
const NAP_MISSING_MIN = 8;
const NAP_MS = 0.05;

export class Cohort {
  readonly #clock: Pick<Clock, 'nap'>;
  #expected = 0;
  /** The requests at the last look; 0 while no batch waits. */
  #gathered = 0;
  #waitsSince = 0;
  #quietSince = Infinity;

  constructor(clock: Pick<Clock, 'nap'>) {
    this.#clock = clock;
  }

  /** Notes that the next batch may get this many requests. */
  expect(requests: number): void {
    this.#expected = Math.max(this.#expected, requests);
  }

  /** Whether a batch of `gathered` requests should wait. If so, ask again in the next turn. */
  isAwaited(gathered: number, now: number): boolean {
    if (this.#gathered === 0) this.#waitsSince = now;
    const isQuiet = gathered === this.#gathered;
    // The quiet begins with the next look: until then this node writes the replies that the clients wait for.
    this.#quietSince = isQuiet ? Math.min(this.#quietSince, now) : Infinity;
    this.#gathered = gathered;
    const isLate = now - this.#quietSince >= QUIET_MS_MAX || now - this.#waitsSince >= WAIT_MS_MAX;
    const missing = this.#expected * SHARE - gathered;
    if (missing > 0 && !isLate) {
      if (isQuiet && missing >= NAP_MISSING_MIN) this.#clock.nap?.(NAP_MS);
      return true;
    }
    // Clients that did not send again count half in the next estimate.
    this.#expected = (this.#expected + gathered) / 2;
    this.#gathered = 0;
    return false;
  }
}
