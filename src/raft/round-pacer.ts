/**
 * Decides when a ReadIndex round may start while others are in flight.
 *
 * With one round at a time, a read first waits for half a round trip on average. On a fast network, that wait
 * is short and saves CPU, because more reads share a round. So rounds overlap only while all recent ones were
 * slow. A few slow rounds are more likely due to a busy node, which further rounds would not help.
 */

/** Rounds overlap after {@link SLOW_ROUNDS_MIN} consecutive rounds that took at least this long. */
const SLOW_ROUND_MS = 4;
export const SLOW_ROUNDS_MIN: number = 8;
export const ROUNDS_IN_FLIGHT_MAX: number = 32;
/** The least time between overlapping rounds. */
export const ROUND_GAP_MS: number = 1;

export class RoundPacer {
  readonly #gapMs: number;
  #slowRounds = 0;
  #lastRoundMs = 0;
  #startedAt = 0;

  constructor(gapMs: number) {
    this.#gapMs = gapMs;
  }

  started(now: number): void {
    this.#startedAt = now;
  }

  confirmed(roundMs: number): void {
    this.#lastRoundMs = roundMs;
    this.#slowRounds = roundMs < SLOW_ROUND_MS ? 0 : this.#slowRounds + 1;
  }

  /** Returns the earliest start of the next round; Infinity if a round in flight must end first. */
  nextStart(inFlight: number): number {
    if (inFlight === 0) return Number.NEGATIVE_INFINITY;
    if (this.#slowRounds < SLOW_ROUNDS_MIN || inFlight >= ROUNDS_IN_FLIGHT_MAX)
      return Number.POSITIVE_INFINITY;
    // The gap grows with a long round trip, so that the allowed rounds cover all of it.
    const scale = Math.max(1, this.#lastRoundMs / (ROUNDS_IN_FLIGHT_MAX * ROUND_GAP_MS));
    return this.#startedAt + scale * this.#gapMs;
  }
}
