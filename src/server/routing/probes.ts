/**
 * The leader's probes of one follower: see `engine/blocking/held-pushes.ts`. A probe travels as a result that
 * belongs to no wait. The follower acknowledges it by confirming that result in its next request, which
 * neither a late nor a repeated request can do. Times are arrival numbers of `BlockedClients`.
 */
import type { Clock } from '../clock.ts';

interface Probe {
  /** The number of results that the follower has once it has this probe. */
  readonly position: number;
  /** The last arrival before the probe was first sent. */
  arrival: number;
  readonly listeners: Set<() => void>;
  readonly cancelTimer: () => void;
}

export interface ProbesOptions {
  readonly clock: Clock;
  readonly lastArrival: () => number;
  /** Appends a probe to the results, and returns their number. */
  readonly append: () => number;
  readonly timeoutMs: () => number;
  /** Has to release the follower's clients, because the listeners are called next. */
  readonly onTimeout: () => void;
}

export class Probes {
  /** The follower was alive after this arrival. */
  acknowledged = 0;
  readonly #options: ProbesOptions;
  readonly #pending: Probe[] = [];
  #unsent: Probe | null = null;
  /** No request up to this arrival waits for the follower any longer. */
  #ended: number;

  constructor(options: ProbesOptions) {
    this.#options = options;
    this.#ended = options.lastArrival();
  }

  get arePending(): boolean {
    return this.#pending.length > 0;
  }

  /** See `Follower.probe`. */
  request(arrival: number, listener: () => void): boolean {
    if (arrival <= this.#ended) return false;
    if (this.#unsent !== null) this.#unsent.arrival = this.#options.lastArrival();
    (this.#pending.find((probe) => probe.arrival >= arrival) ?? this.#start()).listeners.add(listener);
    return true;
  }

  #start(): Probe {
    const { clock, lastArrival, append, timeoutMs, onTimeout } = this.#options;
    const expire = (): void => {
      if (!this.#pending.includes(probe)) return;
      onTimeout();
      this.cancel();
    };
    // After a stall of this node, timers fire before the acknowledgement is read.
    const cancelTimer = clock.after(timeoutMs(), () => clock.soon(expire));
    const probe: Probe = { position: append(), arrival: lastArrival(), listeners: new Set(), cancelTimer };
    this.#pending.push(probe);
    return (this.#unsent = probe);
  }

  /** Call when a response takes the results. */
  onSent(): void {
    if (this.#unsent !== null) this.#unsent.arrival = this.#options.lastArrival();
    this.#unsent = null;
  }

  /** Call with the number of results that the follower has. */
  onConfirmed(count: number): void {
    while ((this.#pending[0]?.position ?? Infinity) <= count) {
      const probe = this.#pending.shift() as Probe;
      this.acknowledged = probe.arrival;
      this.#end(probe);
    }
  }

  /**
   * Ends the probes without an acknowledgement. Call only when no client of the follower can be served any
   * more.
   */
  cancel(): void {
    this.#unsent = null;
    for (const probe of this.#pending.splice(0)) this.#end(probe);
  }

  #end({ arrival, listeners, cancelTimer }: Probe): void {
    this.#ended = arrival;
    cancelTimer();
    for (const listener of listeners) listener();
  }
}
