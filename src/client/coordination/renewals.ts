/**
 * Renews all leases of one TTL together, with one timer. A renewal that is not confirmed soon is repeated at
 * another node while the first stays in flight, so neither a hung node nor a slow cluster loses a lease.
 */
import type { LeaseState } from './lease-state.ts';
import type { Clock, LeaseService } from './service.ts';

/** Shares of the TTL: the age at which a lease is renewed, and at which it joins the renewal of others. */
const DUE_SHARE = 1 / 3;
const EARLY_SHARE = 1 / 6;
/** An unconfirmed renewal is repeated after this share of the TTL, or after the maximum. */
const REPEAT_SHARE = 1 / 10;
const REPEAT_MS_MAX = 1000;
/** Another attempt aborts the oldest one. */
const ATTEMPTS_IN_FLIGHT_MAX = 8;
const LEASES_PER_REQUEST_MAX = 1000;

export class Renewals {
  readonly leases: Set<LeaseState> = new Set();
  readonly #service: LeaseService;
  readonly #clock: Clock;
  readonly #ttl: number;
  /** In the order of their start. */
  readonly #inFlight = new Set<AbortController>();
  #attempt = 0;
  #repeatAt = -Infinity;
  #wakeAt = Infinity;
  #cancelTimer: (() => void) | undefined;
  #unlisten: (() => void) | undefined;

  constructor(service: LeaseService, clock: Clock, ttl: number) {
    this.#service = service;
    this.#clock = clock;
    this.#ttl = ttl;
  }

  /** Renews the lease until it ends. */
  add(lease: LeaseState): void {
    if (this.leases.size === 0) this.#unlisten = this.#service.onEnded?.((ids) => this.#end(new Set(ids)));
    this.leases.add(lease);
    this.#wakeBy(lease.renewedAt + DUE_SHARE * this.#ttl);
    lease.subscribe(() => {
      if (lease.hasEnded && this.leases.delete(lease) && this.leases.size === 0) this.#stop();
    });
  }

  #end(ids: ReadonlySet<number>): void {
    for (const lease of this.leases) if (ids.has(lease.id)) lease.end('has ended');
  }

  #stop(): void {
    this.#unlisten?.();
    this.#cancelTimer?.();
    this.#wakeAt = Infinity;
    for (const controller of this.#inFlight) controller.abort();
  }

  #wakeBy(at: number): void {
    if (at >= this.#wakeAt || this.leases.size === 0) return;
    this.#cancelTimer?.();
    this.#wakeAt = at;
    this.#cancelTimer = this.#clock.after(at - this.#clock.now(), () => this.#tick());
  }

  #tick(): void {
    this.#wakeAt = Infinity;
    let [dueAt, lapseAt] = [Infinity, Infinity];
    for (const lease of this.leases) {
      if (lease.check() === null) lapseAt = Math.min(lapseAt, lease.lapsesAt);
      dueAt = Math.min(dueAt, lease.renewedAt + DUE_SHARE * this.#ttl);
    }
    const now = this.#clock.now();
    if (now >= Math.max(dueAt, this.#repeatAt)) {
      this.#repeatAt = now + Math.min(REPEAT_SHARE * this.#ttl, REPEAT_MS_MAX);
      void this.#renewAll(now);
    }
    this.#wakeBy(Math.min(lapseAt, Math.max(dueAt, this.#repeatAt)));
  }

  async #renewAll(now: number): Promise<void> {
    const due = Array.from(this.leases).filter(({ renewedAt }) => now - renewedAt >= EARLY_SHARE * this.#ttl);
    const [oldest] = this.#inFlight;
    if (oldest !== undefined && this.#inFlight.size >= ATTEMPTS_IN_FLIGHT_MAX) {
      this.#inFlight.delete(oldest);
      oldest.abort();
    }
    const controller = new AbortController();
    this.#inFlight.add(controller);
    const attempt = this.#attempt++;
    const requests: Promise<void>[] = [];
    for (let at = 0; at < due.length; at += LEASES_PER_REQUEST_MAX) {
      // Each request gets its own signal, because Node warns about more than ten listeners.
      const signal = AbortSignal.any([controller.signal]);
      requests.push(this.#renew(due.slice(at, at + LEASES_PER_REQUEST_MAX), attempt, signal));
    }
    await Promise.all(requests);
    this.#inFlight.delete(controller);
  }

  async #renew(leases: readonly LeaseState[], attempt: number, signal: AbortSignal): Promise<void> {
    const sentAt = this.#clock.now();
    try {
      const renewed = await this.#service.renew(
        leases.map(({ id }) => id),
        attempt,
        signal,
      );
      this.#attempt = 0;
      for (const [at, lease] of leases.entries()) {
        if (renewed[at] !== true) lease.end('has ended');
        else lease.renewed(sentAt);
        if (lease.check() === null) this.#wakeBy(lease.lapsesAt);
      }
    } catch (error) {
      if (!signal.aborted) for (const lease of leases) lease.failure = error;
    }
  }
}
