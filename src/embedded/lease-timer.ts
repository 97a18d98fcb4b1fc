/**
 * Measures the ticks that advance lease time: see `store/replicated/leases.ts`. Only a store that writes has
 * them, so leases do not run out while a directory is closed or only read.
 */
import type { Call } from '../store/command.ts';
import { TICK_INTERVAL_MS, tickCall } from '../store/commands/leases.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { realClock } from '../time/real-clock.ts';

/** The shortest time between two entries that are written only to end leases. */
const TICK_INTERVAL_MS_MIN = 10;

export class LeaseTimer {
  readonly #machine: StateMachine;
  readonly #onDue: () => void;
  /** Monotonic times: from when the next tick counts, and when the timer fires. */
  #since = 0;
  #dueAt = Infinity;
  #cancel: (() => void) | undefined;

  /** `onDue` must take the next tick, and call `schedule`. */
  constructor(machine: StateMachine, onDue: () => void) {
    this.#machine = machine;
    this.#onDue = onDue;
  }

  /** Counts from now on. Call when the store has loaded its state. */
  start(): void {
    this.#since = realClock.now();
    this.schedule();
  }

  /** Returns the write that adds the time since the previous call, or null if there are no leases. */
  takeTick(): Call | null {
    const since = this.#since;
    this.#since = realClock.now();
    return this.#machine.leases.size === 0 ? null : tickCall(this.#since - since);
  }

  /** Call after the leases have changed. */
  schedule(): void {
    const { nextDue } = this.#machine.leases;
    if (nextDue === Infinity) return this.stop();
    const dueAt = this.#since + Math.min(TICK_INTERVAL_MS, Math.max(TICK_INTERVAL_MS_MIN, nextDue));
    if (dueAt >= this.#dueAt) return;
    this.stop();
    this.#dueAt = dueAt;
    this.#cancel = realClock.after(dueAt - realClock.now(), () => {
      this.stop();
      this.#onDue();
    });
  }

  stop(): void {
    this.#cancel?.();
    this.#dueAt = Infinity;
  }
}
