/**
 * Decides how long a batch waits for the clients that were just answered.
 *
 * An entry costs as much as twenty commands, however few it holds. Most clients send again when they are
 * answered. A batch that leaves before then holds only the requests of other clients, and the two groups go
 * on taking turns. So a batch waits for as long as the expected requests keep arriving.
 */

/** The share of the expected requests with which a batch leaves. */
const SHARE = 0.9;
/** The batch leaves when no request has arrived for so long. */
export const QUIET_MS_MAX = 0.2;
export const WAIT_MS_MAX = 2;

export class Cohort {
  #expected = 0;
  /** The requests at the last look; 0 while no batch waits. */
  #gathered = 0;
  #waitsSince = 0;
  #quietSince = Infinity;

  /** Notes that the next batch may get this many requests. */
  expect(requests: number): void {
    this.#expected = Math.max(this.#expected, requests);
  }

  /** Whether a batch of `gathered` requests should wait. If so, ask again in the next turn. */
  isAwaited(gathered: number, now: number): boolean {
    if (this.#gathered === 0) this.#waitsSince = now;
    // The quiet begins with the next look: until then this node writes the replies that the clients wait for.
    this.#quietSince = gathered === this.#gathered ? Math.min(this.#quietSince, now) : Infinity;
    this.#gathered = gathered;
    const isLate = now - this.#quietSince >= QUIET_MS_MAX || now - this.#waitsSince >= WAIT_MS_MAX;
    if (gathered < this.#expected * SHARE && !isLate) return true;
    // Clients that did not send again count half in the next estimate.
    this.#expected = (this.#expected + gathered) / 2;
    this.#gathered = 0;
    return false;
  }
}
