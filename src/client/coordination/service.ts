/**
 * What the logic of leases and locks needs from its environment. Nothing else in this folder uses a timer, a
 * clock or the network, so a simulator can run it.
 */

/** Proof that a lock is held. A write with a guard is rejected with `NOTHELD` once the lock is lost. */
export interface Guard {
  /** The name of the lock. */
  readonly lock: string;
  /** The fencing token of the grant. */
  readonly token: number;
}

export interface LockRequest {
  readonly name: string;
  readonly lease: number;
  readonly limit: number;
  readonly value: string | undefined;
  /**
   * 0: only tries, and does not join the queue. Otherwise joins the queue, waits up to this many ms for the
   * grant, and keeps the place afterwards.
   */
  readonly waitMs: number;
}

/** Returns the command that takes the lock or joins its queue, without waiting. */
export function lockCommand({ name, lease, limit, value, waitMs }: LockRequest): string[] {
  const args = ['KVORUM.LOCK', name, String(lease), 'LIMIT', String(limit)];
  if (value !== undefined) args.push('VALUE', value);
  if (waitMs > 0) args.push('QUEUE');
  return args;
}

/**
 * Names and values are byte strings. Each call is a single attempt, which settles in bounded time. It rejects
 * with the code `UNAVAILABLE` if it was not run, and with `UNKNOWN` if it may have been run or may still run
 * at any later time; the next call then goes to another node. Other errors are final. A call rejects soon
 * after its signal is aborted.
 */
export interface LeaseService {
  /** Resolves to the id of a new lease. */
  grant(ttl: number, signal: AbortSignal): Promise<number>;
  /**
   * Resolves to whether each lease was renewed; false means that it has ended. `attempt` counts the earlier
   * calls that have not succeeded. They may still be in flight, so each attempt goes to another node.
   */
  renew(ids: readonly number[], attempt: number, signal: AbortSignal): Promise<readonly boolean[]>;
  /** Also resolves if the lease has already ended. */
  revoke(id: number, signal: AbortSignal): Promise<void>;
  /** Resolves to the token, or to null if the lock was not granted. Rejects with the reply `NOLEASE`. */
  lock(request: LockRequest, signal: AbortSignal): Promise<number | null>;
  /** Releases the grant with this token; resolves to whether it was held. */
  unlock(guard: Guard, lease: number, signal: AbortSignal): Promise<boolean>;
  /** Resolves to whether the lock is held with this token. */
  holds(guard: Guard, signal: AbortSignal): Promise<boolean>;
  /**
   * Reports some leases that have ended before a renewal does. Returns a function that removes the listener.
   */
  onEnded?(listener: (ids: readonly number[]) => void): () => void;
}

export interface Clock {
  /** Monotonic time in ms. */
  now(): number;
  /** Calls `run` after `ms`, and returns a function that cancels the call. */
  after(ms: number, run: () => void): () => void;
  /** Keeps the process alive until the returned function is called. A timer of `after` does not. */
  keepAlive(): () => void;
}
