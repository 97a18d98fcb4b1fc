/**
 * Limits the time that slow requests take in one turn of the event loop. After a slice they pause briefly,
 * so that other clients can connect, commit and get their replies before the next slice starts.
 */
import { type Clock, coalesced } from '../../clock.ts';

/** The intended time of a slice. A single request may take longer. */
export const SLICE_MS = 50;
/** The estimated steps of a slice until its time has been measured. Estimates can be five times too low. */
export const SLICE_STEPS = 10_000_000;
/** The pause, as a fraction of the slice before it. */
export const PAUSE_SHARE = 0.1;
const PAUSE_MS_MAX = 100;
/**
 * After a request was stopped at a step limit, the pause lasts as long as the slice, up to this. Its client
 * is likely to retry, and would otherwise leave the others too little time for a commit.
 */
const PAUSE_AFTER_STOP_MS_MAX = 2000;

export class TimeBudget {
  readonly #clock: Clock;
  readonly #resume: () => void;
  readonly #resetSoon: () => void;
  readonly #countStops: () => number;
  #stops = 0;
  #spentMs = 0;
  #isPaused = false;

  /** `resume`: called when a pause ends. `countStops`: returns how many requests have been stopped so far. */
  constructor(clock: Clock, resume: () => void, countStops: () => number = () => 0) {
    this.#countStops = countStops;
    this.#clock = clock;
    this.#resume = resume;
    this.#resetSoon = coalesced(clock, () => void (this.#spentMs = 0));
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** Counts time towards the slice of this turn. */
  spend(ms: number): void {
    this.#spentMs += ms;
    if (this.#spentMs >= SLICE_MS) this.endSlice(this.#spentMs);
    else this.#resetSoon();
  }

  /**
   * Starts the pause after a slice of `ms`. A pause is never extended, so that slow requests can't starve.
   */
  endSlice(ms: number): void {
    this.#spentMs = 0;
    if (this.#isPaused) return;
    this.#isPaused = true;
    const stops = this.#countStops();
    const pauseMs =
      stops > this.#stops ? Math.min(ms, PAUSE_AFTER_STOP_MS_MAX) : Math.min(PAUSE_SHARE * ms, PAUSE_MS_MAX);
    this.#stops = stops;
    // A timer can fire before the event loop has read any socket.
    this.#clock.after(pauseMs, () => this.#clock.soon(this.#endPause));
  }

  readonly #endPause = (): void => {
    this.#isPaused = false;
    this.#resume();
  };
}
