/**
 * The index from each lease to its keys in one key table. All of these keys are on the heap. The index is
 * derived from their entries, so it needs no undo steps and is in no snapshot.
 */
import type { HeapEntry } from './entry.ts';
import { KeysByLease, type KeySet } from './keys-by-lease.ts';

export class LeasedKeys {
  /** Number of keys with a lease, and how many of them also have a TTL. */
  size = 0;
  expiring = 0;
  readonly #byLease = new KeysByLease();

  leases(): Iterable<number> {
    return this.#byLease.leases();
  }

  keysOf(lease: number): KeySet {
    return this.#byLease.of(lease);
  }

  /** Attaches the entry to another lease, or to none (0). */
  setLease(entry: HeapEntry, lease: number): void {
    const { key, lease: old } = entry;
    if (lease === old) return;
    entry.lease = lease;
    const change = Number(lease !== 0) - Number(old !== 0);
    this.size += change;
    if (entry.expiresAt !== 0) this.expiring += change;
    this.#byLease.delete(old, key);
    if (lease !== 0) this.#byLease.add(lease, key);
  }

  /** Call before the entry's expiry time changes. */
  beforeExpiry(entry: HeapEntry, expiresAt: number): void {
    if (entry.lease !== 0) this.expiring += Number(expiresAt !== 0) - Number(entry.expiresAt !== 0);
  }
}
