/** Limits the log to one line per interval about events that clients can cause at any rate. */
import type { Clock } from '../clock.ts';

/** The shortest time between two lines. */
export const LOG_EVERY_MS = 10_000;

export class LogThrottle {
  readonly #clock: Pick<Clock, 'after'>;
  readonly #write: (count: number) => void;
  #unlogged = 0;
  #isThrottled = false;

  /** `write` logs one line for the `count` events since its last call. */
  constructor(clock: Pick<Clock, 'after'>, write: (count: number) => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** The first event is logged immediately, and those that follow it at the end of the interval. */
  add(): void {
    this.#unlogged += 1;
    if (!this.#isThrottled) this.#flush();
  }

  #flush(): void {
    const count = this.#unlogged;
    this.#isThrottled = count > 0;
    if (count === 0) return;
    this.#unlogged = 0;
    this.#write(count);
    this.#clock.after(LOG_EVERY_MS, () => this.#flush());
  }
}
