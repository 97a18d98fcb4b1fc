/**
 * Decides when the Raft core gets a tick. A short fixed interval would wake an idle node for nothing. So
 * there is one tick per heartbeat interval, which is enough for most timeouts, and at which a leader sends
 * its heartbeats. There is another one exactly when an election is due, or a new leader may begin to commit.
 */
import type { Node } from '../../raft/state.ts';
import type { Clock } from '../clock.ts';

/** The most additional ticks in a heartbeat interval. */
const EXTRA_TICKS_MAX = 5;

export class Ticker {
  readonly #node: Node;
  readonly #clock: Clock;
  readonly #tick: (isRegular: boolean) => void;
  /** `null` unless running. */
  #stopRegular: (() => void) | null = null;
  #cancelExtra: (() => void) | null = null;
  /** The times of the previous and of the pending additional tick. */
  #last = -Infinity;
  #next = Infinity;

  constructor(node: Node, clock: Clock, tick: (isRegular: boolean) => void) {
    this.#node = node;
    this.#clock = clock;
    this.#tick = tick;
  }

  start(): void {
    this.#stopRegular = this.#clock.every(this.#node.options.heartbeatMs, () => this.#tick(true));
  }

  stop(): void {
    this.#stopRegular?.();
    this.#stopRegular = null;
    this.#cancelExtra?.();
  }

  /** Call after a step of the core, which may have changed its deadline. */
  update(): void {
    const { role, electionDeadline, now, options } = this.#node;
    if (role.name !== 'leader') {
      if (electionDeadline <= now + options.heartbeatMs) this.tickBy(electionDeadline);
      return;
    }
    // A new leader has sent no heartbeat yet.
    if (role.heartbeatAt < role.since) this.tickBy(now);
    if (role.leaseWaitEnd !== null) this.#tickAt(role.leaseWaitEnd);
  }

  /** Requests a tick at `deadline`, or as soon after it as the rate allows. */
  tickBy(deadline: number): void {
    this.#tickAt(Math.max(deadline, this.#last + this.#node.options.heartbeatMs / EXTRA_TICKS_MAX));
  }

  #tickAt(at: number): void {
    if (at >= this.#next || this.#stopRegular === null) return;
    this.#next = at;
    this.#cancelExtra?.();
    // A timer may expire up to a millisecond early.
    const ms = Math.max(0, Math.ceil(at - this.#clock.monotonic())) + 1;
    this.#cancelExtra = this.#clock.after(ms, this.#expired);
  }

  readonly #expired = (): void => {
    this.#next = Infinity;
    this.#last = this.#clock.monotonic();
    this.#tick(false);
  };
}
