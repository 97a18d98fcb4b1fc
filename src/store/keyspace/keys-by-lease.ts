/** A set of keys for each lease. The order of leases and of keys differs between nodes. */
import { TombstoneMap, TOMBSTONES_FROM_SIZE, TombstoneSet } from '../base/tombstone-map.ts';

export interface KeySet extends Iterable<string> {
  readonly size: number;
}

const NO_KEYS: KeySet = new Set<string>();

export class KeysByLease {
  /** Most leases have few keys, and a plain `Set` takes less memory. */
  readonly #sets = new TombstoneMap<number, Set<string> | TombstoneSet<string>>();

  leases(): Iterable<number> {
    return this.#sets.keys();
  }

  /** Valid until the next change. */
  of(lease: number): KeySet {
    return this.#sets.get(lease) ?? NO_KEYS;
  }

  add(lease: number, key: string): void {
    const keys = (this.#sets.get(lease) ?? new Set<string>()).add(key);
    const hasOutgrownSet = keys instanceof Set && keys.size > TOMBSTONES_FROM_SIZE;
    this.#sets.set(lease, hasOutgrownSet ? new TombstoneSet(keys) : keys);
  }

  delete(lease: number, key: string): void {
    const keys = this.#sets.get(lease);
    if (keys?.delete(key) === true && keys.size === 0) this.#sets.delete(lease);
  }
}
