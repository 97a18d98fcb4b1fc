/** How much work fits into a given time, judging by how long recent work took. */

/** The limit is at most this many times the work that was measured. */
export const GROWTH_MAX = 4;
/** A limit that has gone unused for this long drops to what the current work justifies. */
export const UNUSED_MS_MAX = 1000;

export interface AdaptiveLimitOptions {
  /** The limit without a recent measurement. */
  readonly min: number;
  readonly max: number;
  /** The time that the work should take. */
  readonly targetMs: number;
  /** A measurement says nothing about the work that arrives this much later. */
  readonly validMs: number;
}

export class AdaptiveLimit {
  readonly #options: AdaptiveLimitOptions;
  #value = 0;
  #raisedAt = -Infinity;
  #measuredAt = -Infinity;

  constructor(options: AdaptiveLimitOptions) {
    this.#options = options;
  }

  /** `now`: in ms of the monotonic clock. */
  isMeasured(now: number): boolean {
    return now - this.#measuredAt <= this.#options.validMs;
  }

  at(now: number): number {
    return this.isMeasured(now) ? this.#value : this.#options.min;
  }

  /** Records that `work` took `ms`. */
  measured(work: number, ms: number, now: number): void {
    const { min, max, targetMs } = this.#options;
    const growth = ms > 0 ? Math.min(GROWTH_MAX, targetMs / ms) : GROWTH_MAX;
    const value = Math.min(Math.max(work * growth, min), max);
    this.#measuredAt = now;
    // A little work that was fast is no evidence against a higher limit.
    if (growth === GROWTH_MAX && value < this.#value && now - this.#raisedAt <= UNUSED_MS_MAX) return;
    this.#value = value;
    this.#raisedAt = now;
  }
}
