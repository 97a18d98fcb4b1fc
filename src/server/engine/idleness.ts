/**
 * Decides whether a node is idle: nothing has changed for some time that its fitness or its memory limit
 * depends on. An idle node recomputes those once a second instead of at every tick. Raft's timeouts, expiry
 * and leases do not depend on this.
 */
import type { Node } from '../../raft/state.ts';
import type { Clock } from '../clock.ts';

/** A node is idle after this many election timeouts plus `SETTLE_MS`, when every limit on lag has passed. */
const SETTLE_ELECTIONS = 2;
const SETTLE_MS = 2000;
/** Requests that are not logged use memory too, so this much work between two samples counts as load. */
const BUSY_MS = 5;

export class Idleness {
  readonly #node: Node;
  readonly #clock: Clock;
  #changedAt: number;
  #term = 0;
  #appliedIndex = 0;
  #workedMs = 0;
  #isBusy = false;

  constructor(node: Node, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
    this.#changedAt = clock.monotonic();
  }

  /** Call for a change that the Raft core does not show yet, such as a lost connection. */
  changed(): void {
    this.#changedAt = this.#clock.monotonic();
  }

  /** Call about every 100 ms. */
  sampleLoad(): void {
    const workedMs = this.#clock.monotonic() - this.#clock.waited();
    this.#isBusy = workedMs - this.#workedMs > BUSY_MS;
    this.#workedMs = workedMs;
  }

  isIdle(): boolean {
    const { term, appliedIndex, log, leader, persist, unhealthy, lagging, options, now } = this.#node;
    const isUnchanged = term === this.#term && appliedIndex === this.#appliedIndex;
    const isComplete = leader !== null && appliedIndex === log.lastIndex && persist.inFlight === null;
    if (!isUnchanged || !isComplete || unhealthy.size > 0 || lagging.size > 0) {
      this.#term = term;
      this.#appliedIndex = appliedIndex;
      this.changed();
    }
    return !this.#isBusy && now - this.#changedAt >= SETTLE_ELECTIONS * options.electionMs + SETTLE_MS;
  }
}
