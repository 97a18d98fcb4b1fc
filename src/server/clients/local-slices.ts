/**
 * Runs local commands, such as INFO, in slices. They never reach the engine, which slices all others. A
 * connection whose next command is a local one stops parsing during the pause between two slices.
 */
import type { Clock } from '../clock.ts';
import { TimeBudget } from '../engine/time-budget.ts';

export class LocalSlices<Connection> {
  readonly #budget: TimeBudget;
  #waiting = new Set<Connection>();
  /** The connection whose command has ended the slice. It is resumed last, so that all take turns. */
  #lastServed: Connection | null = null;

  /** `resume`: lets a connection dispatch its next request again. */
  constructor(clock: Clock, resume: (connection: Connection) => void) {
    this.#budget = new TimeBudget(clock, () => {
      const [waiting, last] = [this.#waiting, this.#lastServed];
      this.#waiting = new Set();
      this.#lastServed = null;
      if (last !== null && waiting.delete(last)) waiting.add(last);
      for (const connection of waiting) resume(connection);
    });
  }

  /** Whether the connection has to wait for the next slice. If so, it is resumed then. */
  holds(connection: Connection): boolean {
    if (this.#budget.isPaused) this.#waiting.add(connection);
    return this.#budget.isPaused;
  }

  /** Call after a command of the connection that took `ms`. */
  spend(connection: Connection, ms: number): void {
    this.#budget.spend(ms);
    if (this.#budget.isPaused) this.#lastServed ??= connection;
  }
}
