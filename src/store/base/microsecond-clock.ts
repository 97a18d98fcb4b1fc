/** The clocks for TIME outside of log entries. The process that hosts the store supplies their inputs. */
export const MICROSECONDS_PER_MS = 1000;

const LAST_MICROSECOND_MS = 0.999;
/** A clock that goes back by more than this was set back, rather than adjusted. */
const ADJUSTMENT_MS_MAX = 100;

/** The parts of `performance` that a precise clock needs. */
interface SteadyClock {
  readonly timeOrigin: number;
  now(): number;
}

/**
 * Returns a clock in ms since 1970 with a fraction. It runs by the monotonic clock, and is corrected whenever
 * it disagrees with `wall`, which counts whole milliseconds.
 */
export function withFraction(wall: () => number, steady: SteadyClock): () => number {
  let offset = steady.timeOrigin;
  return () => {
    const before = steady.now();
    const ms = wall();
    const after = steady.now();
    offset = Math.min(Math.max(offset, ms - after), ms + LAST_MICROSECOND_MS - before);
    return Math.max(ms, offset + before);
  };
}

/** Turns the readings of a clock into microseconds that increase strictly, unless the clock is set back. */
export class MicrosecondClock {
  #lastMs = 0;
  #last = 0;

  /** `ms`: since 1970, with a fraction. The result is later than `after`. */
  read(ms: number, after = 0): number {
    if (ms < this.#lastMs - ADJUSTMENT_MS_MAX) this.#last = 0;
    this.#lastMs = ms;
    this.#last = Math.max(Math.floor(ms * MICROSECONDS_PER_MS), this.#last + 1, after + 1);
    return Math.min(this.#last, Number.MAX_SAFE_INTEGER);
  }
}
