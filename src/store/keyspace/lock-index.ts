/** The locks of one key table, by name and by lease. Derived from the keys, so snapshots don't contain it. */
import { Tree } from '../base/tree.ts';
import type { Claim, Lock } from '../types/lock.ts';

const NONE: ReadonlySet<string> = new Set();

export class LockIndex {
  readonly #names = new Tree<string>((one, other) => (one < other ? -1 : one > other ? 1 : 0));
  readonly #byLease = new Map<number, Set<string>>();
  #waiting = 0;

  /** Number of locks. */
  get size(): number {
    return this.#names.size;
  }

  /** Number of waiters of all locks. */
  get waiting(): number {
    return this.#waiting;
  }

  /** Calls `visit` for the names in byte order, until it returns false. */
  visit(visit: (name: string) => boolean | void): void {
    this.#names.visit(0, this.size, visit);
  }

  /** In byte order. */
  names(): string[] {
    return this.#names.slice();
  }

  /** The locks that the lease holds or waits for. A live set, whose order differs between nodes. */
  of(lease: number): ReadonlySet<string> {
    return this.#byLease.get(lease) ?? NONE;
  }

  /** The leases that hold or wait for a lock, in an order that differs between nodes. */
  leases(): Iterable<number> {
    return this.#byLease.keys();
  }

  /** Called when a key gets a lock as its value. */
  add(key: string, lock: Lock): void {
    this.#names.put(key);
    this.#waiting += lock.waiting;
    for (const { lease } of lock.claims()) this.#link(key, lease);
  }

  /** Called when a key loses its lock. */
  delete(key: string, lock: Lock): void {
    this.#names.delete(key);
    this.#waiting -= lock.waiting;
    for (const { lease } of lock.claims()) this.#unlink(key, lease);
  }

  /** Calls {@link Lock.join} on the lock that is stored at `key`. */
  join(key: string, lock: Lock, lease: number, value: string, token: number): void {
    if (!lock.isFree) this.#waiting++;
    lock.join(lease, value, token);
    this.#link(key, lease);
  }

  /** Calls {@link Lock.leave} on the lock that is stored at `key`. */
  leave(key: string, lock: Lock, claim: Claim, token: number): void {
    if (lock.waiting > 0) this.#waiting--;
    lock.leave(claim, token);
    this.#unlink(key, claim.lease);
  }

  #link(key: string, lease: number): void {
    this.#byLease.set(lease, (this.#byLease.get(lease) ?? new Set<string>()).add(key));
  }

  #unlink(key: string, lease: number): void {
    const keys = this.#byLease.get(lease);
    if (keys?.delete(key) === true && keys.size === 0) this.#byLease.delete(lease);
  }
}
