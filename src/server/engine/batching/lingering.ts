/**
 * A KVORUM.LOCK that only joins a queue behind other waiters *lingers*: a batch that holds nothing else waits
 * briefly for more. It thus shares the entry of the next release, instead of making that release wait for an
 * entry of its own. Any other request takes it along without waiting.
 */
import type { StateMachine } from '../../../store/state-machine.ts';
import type { Clock } from '../../clock.ts';
import { joinsLockQueue } from '../lock-view.ts';
import type { Request } from '../request.ts';

const LINGER_MS = 2;

export class Lingering {
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #flush: () => void;
  /** Whether a lingering request is queued. Later ones do not extend its wait. */
  #hasBegun = false;
  #cancelTimer: (() => void) | null = null;

  /** `flush`: called when the wait is over. */
  constructor(store: StateMachine, clock: Clock, flush: () => void) {
    this.#store = store;
    this.#clock = clock;
    this.#flush = flush;
  }

  /** Whether a batch of only lingering requests waits. If so, `flush` is called later. */
  get isWaiting(): boolean {
    return this.#cancelTimer !== null;
  }

  /** Call for each request that joins a batch. Returns whether it lingers. */
  add(request: Request): boolean {
    if (request.kind !== 'command' || !joinsLockQueue(this.#store, request)) return false;
    if (!this.#hasBegun) this.#cancelTimer = this.#clock.after(LINGER_MS, this.#expired);
    this.#hasBegun = true;
    return true;
  }

  /** Call when a batch with lingering requests leaves the queue. */
  end(): void {
    this.#hasBegun = false;
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  readonly #expired = (): void => {
    this.#cancelTimer = null;
    this.#flush();
  };
}
