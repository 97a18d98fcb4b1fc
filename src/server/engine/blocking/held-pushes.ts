/**
 * Keeps the leader from popping an element for a client whose node failed before the push.
 *
 * A follower's client joins an entry only if that follower has acknowledged a *probe* which was sent after
 * the entry's pushes arrived, much as ReadIndex confirms a leader after a read has arrived. No clock is part
 * of that rule. So that the pop can still share the entry of its push, the push is held until the
 * acknowledgement is there, together with the later requests of its sender. Other requests overtake it.
 *
 * ```
 *   push ──serves a follower's client?──no──────────────────────────────────────────────▶ batch
 *                    └─yes─▶ held ──probe acknowledged, or follower's clients released──▶ batch
 * ```
 *
 * A push keeps its arrival number, so it waits for each follower once at most. If the forecast was wrong, or
 * the data was not predicted at all, `Waiter.wake` sends the probe and pops in a later entry.
 *
 * The same happens after a stall of the leader, which ends all holds: a client may have timed out meanwhile,
 * and its newer writes must not overtake the held ones (`abandonment/client-wait.ts`).
 */
import type { ScriptHistory } from '../../../store/keyspace/script-history.ts';
import type { Interruptions } from '../../abandonment/interruptions.ts';
import type { Batch } from '../batching/batch.ts';
import { HeldRequests } from '../held-requests.ts';
import type { CommandRequest, Request } from '../request.ts';
import type { BlockedClients } from './blocked-clients.ts';
import { type FeedVisitor, visitFeeds } from './feeds.ts';
import { WakeForecast } from './wake-forecast.ts';

export interface HeldPushesOptions {
  readonly blocked: BlockedClients;
  readonly interruptions: Pick<Interruptions, 'update' | 'endedAt'> | undefined;
  readonly scripts: () => ScriptHistory;
  /** The batches that are not proposed yet. */
  readonly queued: readonly Batch[];
  /** Takes a request whose wait is over. */
  readonly admit: (request: Request) => void;
  /** Asks for a call of {@link HeldPushes.admitReady}. */
  readonly scheduleFlush: () => void;
}

export class HeldPushes {
  /** The number of held requests. */
  size = 0;
  readonly #options: HeldPushesOptions;
  readonly #held = new HeldRequests();
  /** For the pushes to awaited keys that arrived while any follower had a client here. */
  readonly #arrivals = new WeakMap<Request, number>();
  /** Covers the queued and the held requests. Null if it has to be computed again. */
  #forecast: WakeForecast | null = null;
  /** Since when requests have been held, in ms of the monotonic clock. */
  #heldSince = 0;
  #hasProbeEnded = false;
  #isKeyAwaited = false;

  constructor(options: HeldPushesOptions) {
    this.#options = options;
  }

  /** Call for each new request of the `log` lane. Returns whether it is held. */
  hold(request: Request): boolean {
    const { blocked } = this.#options;
    let mustWait = false;
    if (blocked.size > blocked.ownClients && this.#feedsAwaitedKey(request)) {
      this.#arrivals.set(request, blocked.nextArrival());
      mustWait = this.#probeFor(request, (this.#forecast ??= this.#forecastOfAll()));
    }
    if (this.size === 0 && !mustWait) return false;
    if (this.#wasInterrupted()) {
      for (const held of this.take()) this.#options.admit(held);
      return false;
    }
    if (!this.#held.append(request)) {
      if (!mustWait) return false;
      this.#held.hold(request, null);
    }
    this.size++;
    return true;
  }

  #wasInterrupted(): boolean {
    const { interruptions } = this.#options;
    if (interruptions === undefined) return false;
    const now = interruptions.update();
    if (this.size === 0) this.#heldSince = now;
    return interruptions.endedAt > this.#heldSince;
  }

  /** Whether an earlier request of the same sender is held. */
  precedes(request: Request): boolean {
    return this.#held.precedes(request);
  }

  /** Passes on the requests whose wait is over. */
  admitReady(): void {
    if (!this.#hasProbeEnded) return;
    this.#hasProbeEnded = false;
    this.#forecast = null;
    const forecast = this.#forecastOfQueued();
    for (const [sender, group] of this.#held) {
      while (group.first !== undefined && !this.#probeFor(group.first, forecast)) {
        this.size--;
        this.#options.admit(group.shift());
      }
      if (group.length === 0) this.#held.delete(sender);
    }
  }

  /** See {@link HeldRequests.take}. */
  take(others?: readonly Request[]): Request[] {
    const taken = this.#held.take(others);
    this.size -= taken.length;
    if (taken.length > 0) this.#forecast = null;
    return taken;
  }

  /** Call when a batch leaves the queue. */
  onBatchTaken(): void {
    this.#forecast = null;
  }

  /** Returns retries for the blocked clients that the requests may serve: see `WakeForecast.joinEntry`. */
  consumersFor(requests: readonly Request[], bytesMax: number): CommandRequest[] {
    const { blocked, scripts } = this.#options;
    const forecast = new WakeForecast(blocked, scripts(), true);
    for (const request of requests)
      if (this.#feedsAwaitedKey(request)) forecast.add(request, this.#arrivals.get(request) ?? Infinity);
    return forecast.joinEntry(bytesMax);
  }

  #feedsAwaitedKey(request: Request): boolean {
    this.#isKeyAwaited = false;
    visitFeeds(request, this.#noteKey);
    return this.#isKeyAwaited;
  }

  readonly #noteKey: FeedVisitor = (key, database) => {
    this.#isKeyAwaited ||= this.#options.blocked.has(key, database);
  };

  /** Adds the request to the forecast. Returns whether it has to wait for a probe. */
  #probeFor(request: Request, forecast: WakeForecast): boolean {
    const arrival = this.#arrivals.get(request);
    if (arrival === undefined) return false;
    let mustWait = false;
    for (const follower of forecast.add(request, arrival))
      if (follower.probe(arrival, this.#onProbeEnded)) mustWait = true;
    return mustWait;
  }

  readonly #onProbeEnded = (): void => {
    this.#hasProbeEnded = true;
    this.#options.scheduleFlush();
  };

  #forecastOfQueued(): WakeForecast {
    const { blocked, scripts, queued } = this.#options;
    const forecast = new WakeForecast(blocked, scripts());
    for (const { requests } of queued) for (const request of requests) forecast.add(request, Infinity);
    return forecast;
  }

  #forecastOfAll(): WakeForecast {
    const forecast = this.#forecastOfQueued();
    for (const group of this.#held.values())
      for (const request of group.all()) forecast.add(request, Infinity);
    return forecast;
  }
}
