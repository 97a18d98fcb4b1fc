/** The locks of one key table, by name and by lease. Derived from the keys, so snapshots don't contain it. */
import { Tree } from '../base/tree.ts';
import type { Claim, Lock } from '../types/lock.ts';
import { KeysByLease, type KeySet } from './keys-by-lease.ts';

export class LockIndex {
  readonly #names = new Tree<string>((one, other) => (one < other ? -1 : one > other ? 1 : 0));
  readonly #byLease = new KeysByLease();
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

  /** The locks that the lease holds or waits for, in an order that differs between nodes. */
  of(lease: number): KeySet {
    return this.#byLease.of(lease);
  }

  /** The leases that hold or wait for a lock, in an order that differs between nodes. */
  leases(): Iterable<number> {
    return this.#byLease.leases();
  }

  /** Called when a key gets a lock as its value. */
  add(key: string, lock: Lock): void {
    this.#names.put(key);
    this.#waiting += lock.waiting;
    for (const { lease } of lock.claims()) this.#byLease.add(lease, key);
  }

  /** Called when a key loses its lock. */
  delete(key: string, lock: Lock): void {
    this.#names.delete(key);
    this.#waiting -= lock.waiting;
    for (const { lease } of lock.claims()) this.#byLease.delete(lease, key);
  }

  /** Calls {@link Lock.join} on the lock that is stored at `key`. */
  join(key: string, lock: Lock, lease: number, value: string, token: number): void {
    if (!lock.isFree) this.#waiting++;
    lock.join(lease, value, token);
    this.#byLease.add(lease, key);
  }

  /** Calls {@link Lock.leave} on the lock that is stored at `key`. */
  leave(key: string, lock: Lock, claim: Claim, token: number): void {
    if (lock.waiting > 0) this.#waiting--;
    lock.leave(claim, token);
    this.#byLease.delete(claim.lease, key);
  }
}
