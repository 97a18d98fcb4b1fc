/**
 * What clients record about locks, for `checker.ts`. All times are in ms on one clock that every client
 * shares: virtual time in a simulator, the machine's monotonic clock for processes.
 *
 * An *attempt* is one pass of one lease through a lock: request, wait, hold, release. Retries of a request
 * belong to the same attempt. A delayed request could affect the lease's next attempt on that lock, so after
 * an unknown outcome a client must use a new lease, unless its requests are idempotent writes.
 */

export type LockEvent = RequestEvent | ProgressEvent | GrantEvent | WriteEvent | StateEvent | PauseEvent;

/** Recorded before the first request of an attempt is sent. */
export interface RequestEvent {
  readonly type: 'request';
  readonly at: number;
  /** Unique in the history. */
  readonly attempt: string;
  readonly client: string;
  readonly lock: string;
  readonly limit: number;
  readonly lease: number;
  /** The earliest time at which the request's own timeout can remove it from the queue. */
  readonly waitsUntil?: number;
}

export interface ProgressEvent {
  /**
   * - `queued`: a reply has confirmed the place in the queue.
   * - `aborted`: the client's signal has aborted, so it no longer relies on its lease.
   * - `releasing`: the client is about to unlock, leave the queue or revoke its lease.
   * - `released`: a reply has confirmed that.
   */
  readonly type: 'queued' | 'aborted' | 'releasing' | 'released';
  readonly at: number;
  readonly attempt: string;
}

/** A reply had a token. If the signal has already aborted, record `aborted` next, with the same time. */
export interface GrantEvent {
  readonly type: 'granted';
  readonly at: number;
  readonly attempt: string;
  readonly token: number;
}

/** The reply to a write that the attempt's token guards. Writes with an unknown outcome are not recorded. */
export interface WriteEvent {
  readonly type: 'write';
  readonly sentAt: number;
  readonly at: number;
  readonly attempt: string;
  /** The result of incrementing the lock's counter, or `null` if the guard rejected the write. */
  readonly sequence: number | null;
}

/** A linearizable read of a lock. Optional, but it makes every check stricter. */
export interface StateEvent {
  readonly type: 'state';
  readonly sentAt: number;
  readonly at: number;
  readonly lock: string;
  readonly holders: readonly { readonly lease: number; readonly token: number }[];
  /** Leases, in the order of the queue. */
  readonly waiters: readonly number[];
}

/** The client ran no code from `at` to `until`, which is infinite if it was killed. */
export interface PauseEvent {
  readonly type: 'paused';
  readonly at: number;
  readonly until: number;
  readonly client: string;
}
