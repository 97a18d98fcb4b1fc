/**
 * Requests whose clients are in no hurry *linger*: a batch that holds nothing else waits briefly for more.
 * Any other request takes them along in its own entry, without waiting.
 *
 * - A KVORUM.LOCK that only joins a queue behind other waiters shares the entry of the next release, instead
 *   of making that release wait for an entry of its own.
 * - Lease renewals of separate clients share one entry in each `RENEWAL_INTERVAL_MS`. A client that awaits
 *   each reply before it renews its next lease would fall behind at that rate, so it is not made to wait.
 */
import { TICK_MS_MAX } from '../../../store/commands/leases.ts';
import type { StateMachine } from '../../../store/state-machine.ts';
import type { Clock } from '../../clock.ts';
import { joinsLockQueue } from '../lock-view.ts';
import type { CommandRequest, Request } from '../request.ts';

const LOCK_MS = 2;
export const RENEWAL_INTERVAL_MS = 8;
/** A wait that no other client joins may have held up a loop. This many entries then follow without one. */
const ENTRIES_WITHOUT_WAIT = 16;

export class Lingering {
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #flush: () => void;
  /** When the lingering requests have to be proposed; Infinity if there are none. */
  #dueAt = Infinity;
  /** The connections whose renewals linger, and those of the previous entry with renewals. */
  #senders = new Set<string>();
  #lastSenders = new Set<string>();
  #entriesWithoutWait = 0;
  /** The earliest time for the next entry of only renewals. */
  #renewalsAt = -Infinity;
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
    if (request.kind !== 'command') return false;
    if (request.waits !== undefined) {
      if (!joinsLockQueue(this.#store, request)) return false;
      this.#waitUntil(this.#clock.monotonic() + LOCK_MS);
      return true;
    }
    if (request.command.renewsLease !== true || !this.#canWait(request)) return false;
    const { remoteAddress } = request.client.identity;
    this.#senders.add(remoteAddress);
    this.#waitUntil(this.#lastSenders.has(remoteAddress) ? -Infinity : this.#renewalsAt);
    return true;
  }

  /**
   * A forwarded renewal would hold up the other clients of its node. And the tick at the start of the entry
   * includes the wait, so it must not be able to end the lease.
   */
  #canWait({ client, args }: CommandRequest): boolean {
    if (client.group?.isForwarded === true) return false;
    const { leases } = this.#store;
    const lease = leases.live(Number(args[2]));
    return lease !== undefined && leases.remaining(lease) > TICK_MS_MAX;
  }

  /** Ends the wait of the renewals that linger now, or else of the next ones. */
  expediteRenewals(): void {
    this.#renewalsAt = -Infinity;
    if (this.#senders.size > 0) this.#waitUntil(-Infinity);
  }

  /** Call when a batch with lingering requests leaves the queue. */
  end(): void {
    this.#dueAt = Infinity;
    this.#stopTimer();
    if (this.#senders.size === 0) return;
    const mayWait = this.#entriesWithoutWait === 0;
    if (!mayWait) this.#entriesWithoutWait--;
    this.#renewalsAt = mayWait ? this.#clock.monotonic() + RENEWAL_INTERVAL_MS : -Infinity;
    [this.#lastSenders, this.#senders] = [this.#senders, this.#lastSenders];
    this.#senders.clear();
  }

  #waitUntil(time: number): void {
    if (time >= this.#dueAt) return;
    this.#dueAt = time;
    this.#stopTimer();
    const ms = time - this.#clock.monotonic();
    if (ms > 0) this.#cancelTimer = this.#clock.after(Math.ceil(ms), this.#expired);
  }

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  readonly #expired = (): void => {
    this.#cancelTimer = null;
    if (this.#senders.size === 1) this.#entriesWithoutWait = ENTRIES_WITHOUT_WAIT;
    this.#flush();
  };
}
