/**
 * The time that is written to the log. Normally it is the wall clock's. After the clock was set back, or
 * after a previous leader's clock was ahead, it runs slightly slower until the clock has caught up. It never
 * stands still, because no key would expire meanwhile.
 */

/** Speed of the time while it is ahead of the clock. */
const SLOWED = 0.95;

export class LogTime {
  #time = 0;
  /** When `#time` was set, by the monotonic clock. */
  #at = 0;

  /**
   * Returns the time in ms since 1970, with a fraction. Never runs back, and is never before `logged`, the
   * time of the last entry. `clock`: the wall clock. `steady`: the monotonic clock in ms.
   */
  now(clock: number, steady: number, logged: number): number {
    this.#time = Math.max(clock, this.#time + SLOWED * (steady - this.#at), logged);
    this.#at = steady;
    return this.#time;
  }
}
