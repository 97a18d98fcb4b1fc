/**
 * Keeps one peer informed of this node's subscriber counts. One report is in flight at a time, and the next
 * has the names that have changed meanwhile. After any failure, all counts are resent.
 */
import { randomUUID } from 'node:crypto';
import { type Count, type CountPeer, HEARTBEAT_TICKS, NAME_BYTES_MAX, REPORT_BYTES } from './count-report.ts';
import { type Space, SPACES, type Subscriptions } from './subscriptions.ts';

/** How long clients wait for the response to a report. */
export const WAIT_TICKS = 10;
/** The size of a count besides its name. */
const COUNT_BYTES = 32;
/** Limits the changes that are queued for an unresponsive peer. Otherwise, waiting clients limit them. */
const QUEUED_BYTES_MAX = 1024 * 1024;

type Name = readonly [space: Space, name: string];

export class CountSender {
  peer: CountPeer;
  readonly #from: string;
  readonly #subscriptions: Subscriptions;
  readonly #series = randomUUID();
  #sequence = 0;
  /** Whether the next report has to replace all earlier ones. */
  #startsOver = true;
  /** The names that have not been sent since starting over. */
  #unsent: Iterator<Name, void> | null = null;
  /** The names whose counts have changed, oldest first. */
  readonly #queue = new Set<Name>();
  #queuedBytes = 0;
  /** The number of all changes so far. */
  #changes = 0;
  #waiters: { readonly changes: number; readonly resolve: () => void }[] = [];
  #isInFlight = false;
  #isResponsive = true;
  #isStopped = false;
  #ticksSinceSent = 0;

  constructor(from: string, peer: CountPeer, subscriptions: Subscriptions) {
    this.#from = from;
    this.peer = peer;
    this.#subscriptions = subscriptions;
  }

  /** Whether the peer has acknowledged the current counts. */
  get isUpToDate(): boolean {
    return !this.#isInFlight && !this.#hasUnsent;
  }

  get #hasUnsent(): boolean {
    return this.#startsOver || this.#unsent !== null || this.#queue.size > 0;
  }

  onChanged(space: Space, name: string): void {
    this.#changes++;
    if (this.#startsOver) return;
    this.#queue.add([space, name]);
    this.#queuedBytes += COUNT_BYTES + name.length;
    if (!this.#isResponsive && this.#queuedBytes > QUEUED_BYTES_MAX) this.startOver();
  }

  /** Sends the changes so far. Resolves when the peer has them, or is unresponsive. */
  async flush(): Promise<void> {
    if (!this.#isResponsive || this.isUpToDate) return;
    await new Promise<void>((resolve) => {
      this.#waiters.push({ changes: this.#changes, resolve });
      void this.#send();
    });
  }

  tick(): void {
    this.#ticksSinceSent++;
    if (this.#isInFlight && this.#ticksSinceSent >= WAIT_TICKS) this.#stopWaiting();
    const isHeartbeatDue = this.#ticksSinceSent >= HEARTBEAT_TICKS && !this.#subscriptions.isEmpty;
    if (this.#hasUnsent || isHeartbeatDue) void this.#send();
  }

  startOver(): void {
    this.#startsOver = true;
    this.#unsent = null;
    this.#queue.clear();
    this.#queuedBytes = 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopWaiting();
  }

  async #send(): Promise<void> {
    if (this.#isInFlight) return;
    this.#isInFlight = true;
    try {
      do await this.#sendReport();
      while (this.#hasUnsent && !this.#isStopped);
      // Clients that came during the last report have added no change.
      this.#release(Infinity);
    } catch {
      // The next tick retries. The transport logs the problems of its connections.
      this.startOver();
      this.#stopWaiting();
    }
    this.#isInFlight = false;
  }

  async #sendReport(): Promise<void> {
    const isFirst = this.#startsOver;
    if (isFirst) this.#unsent = namesOf(this.#subscriptions);
    this.#startsOver = false;
    this.#ticksSinceSent = 0;
    const counts = this.#takeCounts();
    const sentChanges = this.#unsent === null ? this.#changes - this.#queue.size : null;
    const report = { from: this.#from, series: this.#series, sequence: ++this.#sequence, isFirst, counts };
    const isAccepted = await this.peer.send(report);
    this.#isResponsive = true;
    if (!isAccepted) this.startOver();
    else if (sentChanges !== null) this.#release(sentChanges);
  }

  #takeCounts(): Count[] {
    const counts: Count[] = [];
    let bytes = 0;
    for (const [space, name] of this.#takeNames()) {
      if (name.length > NAME_BYTES_MAX) continue;
      counts.push([space, name, this.#subscriptions.count(space, name)]);
      bytes += COUNT_BYTES + name.length;
      if (bytes >= REPORT_BYTES) break;
    }
    return counts;
  }

  *#takeNames(): Generator<Name> {
    for (let next = this.#unsent?.next(); next?.done === false; next = this.#unsent?.next()) yield next.value;
    this.#unsent = null;
    for (const changed of this.#queue) {
      this.#queue.delete(changed);
      this.#queuedBytes -= COUNT_BYTES + changed[1].length;
      yield changed;
    }
  }

  #stopWaiting(): void {
    this.#isResponsive = false;
    this.#release(Infinity);
  }

  #release(sentChanges: number): void {
    for (const { changes, resolve } of this.#waiters) if (changes <= sentChanges) resolve();
    this.#waiters = this.#waiters.filter(({ changes }) => changes > sentChanges);
  }
}

function* namesOf(subscriptions: Subscriptions): Generator<Name, void> {
  for (const space of SPACES) for (const name of subscriptions.names(space)) yield [space, name];
}
