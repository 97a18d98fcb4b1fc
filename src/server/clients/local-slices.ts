/**
 * Runs local commands, such as INFO, in slices. They never reach the engine, which slices all others. A
 * connection whose next command is a local one stops parsing during the pause between two slices.
 */
import type { Clock } from '../clock.ts';
import { TimeBudget } from '../engine/slices/time-budget.ts';

export class LocalSlices<Connection> {
  readonly #budget: TimeBudget;
  #waiting = new Set<Connection>();
  /** The connections that have ended the slice or run a command since. They are resumed last. */
  #served = new Set<Connection>();

  /** `resume`: lets a connection dispatch its next request again. */
  constructor(clock: Clock, resume: (connection: Connection) => void) {
    this.#budget = new TimeBudget(clock, () => {
      const [waiting, served] = [this.#waiting, this.#served];
      this.#waiting = new Set();
      this.#served = new Set();
      for (const connection of served) if (waiting.delete(connection)) waiting.add(connection);
      for (const connection of waiting) resume(connection);
    });
  }

  /**
   * Whether the connection has to wait for the next slice. If so, it is resumed then. Each connection may run
   * one fast command, such as a probe's ROLE, during a pause.
   */
  holds(connection: Connection, isFast: boolean): boolean {
    const waits = this.#budget.isPaused && (!isFast || this.#served.has(connection));
    if (waits) this.#waiting.add(connection);
    return waits;
  }

  /** Call after a command of the connection that took `ms`. */
  spend(connection: Connection, ms: number): void {
    this.#budget.spend(ms);
    if (this.#budget.isPaused) this.#served.add(connection);
  }
}
