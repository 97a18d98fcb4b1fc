/**
 * Measures the ticks with which the leader advances lease time: see `store/replicated/leases.ts`.
 *
 * A tick covers only the time since this leader's previous proposal. A renewal is proposed after its client
 * has sent it, so all later ticks together never exceed the real time since then, whichever entries are lost
 * and whichever node leads. Time that no tick covers only makes leases last longer.
 */
import type { Call } from '../../store/command.ts';
import { TICK_INTERVAL_MS, tickCall } from '../../store/commands/leases.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Clock } from '../clock.ts';

/** The shortest time between two entries that are proposed only to end leases. */
const TICK_INTERVAL_MS_MIN = 10;
/** `check` is called at least this often, so only an earlier tick needs a timer. */
const CHECK_INTERVAL_MS = 100;

export class LeaseClock {
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #propose: () => void;
  readonly #isStopped: () => boolean;
  /** Monotonic time from which the next tick counts; null before the first proposal of a term. */
  #since: number | null = null;
  /** Monotonic time at which the current CLIENT PAUSE began, or Infinity. */
  #pausedAt = Infinity;
  #cancelTimer: (() => void) | null = null;

  /** `propose`: ensures that an entry is proposed. `isStopped`: whether renewals may be rejected or held. */
  constructor(store: StateMachine, clock: Clock, propose: () => void, isStopped = (): boolean => false) {
    this.#store = store;
    this.#clock = clock;
    this.#propose = propose;
    this.#isStopped = isStopped;
  }

  /** Infinity if no tick is needed. */
  get #nextDue(): number {
    const { nextDue } = this.#store.leases;
    return nextDue === Infinity || this.#isStopped() ? Infinity : nextDue;
  }

  /** Call for every entry that the leader proposes. Returns the tick that starts it, if leases need one. */
  nextTick(): Call | null {
    const now = this.#clock.monotonic();
    const elapsed = Math.min(now, this.#pausedAt) - (this.#since ?? now);
    this.#since = now;
    return this.#nextDue === Infinity ? null : tickCall(elapsed);
  }

  /** Proposes an entry if a tick is due, or sets a timer if one is due soon. Leader only. */
  check(): void {
    if (this.#isStopped()) this.#since = null;
    const nextDue = this.#nextDue;
    if (nextDue === Infinity || this.#pausedAt !== Infinity || this.#cancelTimer !== null) return;
    const interval = Math.min(TICK_INTERVAL_MS, Math.max(TICK_INTERVAL_MS_MIN, nextDue));
    const ms = this.#since === null ? 0 : this.#since + interval - this.#clock.monotonic();
    if (ms <= 0) this.#propose();
    else if (ms <= CHECK_INTERVAL_MS) this.#cancelTimer = this.#clock.after(Math.ceil(ms), this.#expired);
  }

  readonly #expired = (): void => {
    this.#cancelTimer = null;
    this.check();
  };

  /** Stops or restarts lease time, because clients can't renew while their writes are paused. */
  setPaused(isPaused: boolean): void {
    const now = this.#clock.monotonic();
    if (!isPaused && this.#since !== null && this.#pausedAt !== Infinity)
      this.#since += now - Math.max(this.#since, this.#pausedAt);
    this.#pausedAt = isPaused ? Math.min(this.#pausedAt, now) : Infinity;
  }

  leadershipLost(): void {
    this.#since = null;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }
}
