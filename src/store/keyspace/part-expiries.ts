/** Finds the keys whose values have expired parts, such as hash fields with a TTL. */
import { PartitionedMap } from '../base/partitioned-map.ts';
import type { Value } from '../types/value.ts';
import { ExpiryHeap, type Timed } from './expiry-heap.ts';

export class PartExpiries {
  /** For each key whose value has parts with a TTL: when the first part expires. */
  readonly #heap = new ExpiryHeap();
  readonly #timers = new PartitionedMap<Timed>();

  /** Number of keys whose values have a part with a TTL. */
  get size(): number {
    return this.#timers.size;
  }

  /** In ms since 1970, or Infinity. */
  get earliest(): number {
    return this.#heap.earliest();
  }

  /** Returns up to `max` keys with parts that have expired at `now`, earliest first. */
  due(now: number, max: number): string[] {
    return this.#heap.due(now, max);
  }

  /** Records when the first part of the key's value expires. */
  track(key: string, value: Value): void {
    const first = typeof value === 'string' ? Infinity : (value.expiring?.first ?? Infinity);
    if (first === Infinity) {
      this.untrack(key);
      return;
    }
    let timed = this.#timers.get(key);
    if (timed === undefined) {
      timed = { expiresAt: 0, timer: null };
      this.#timers.add(key, timed);
    }
    this.#heap.set(key, timed, first);
  }

  /** See `Keyspace.suspendExpiry`. */
  suspend(key: string, isSuspended: boolean): void {
    const timed = this.#timers.get(key);
    if (timed === undefined) return;
    if (isSuspended) this.#heap.suspend(key, timed);
    else this.#heap.set(key, timed, timed.expiresAt);
  }

  untrack(key: string): void {
    // Fast path: this runs for every write, and most stores have no hash fields with a TTL.
    if (this.#timers.size === 0) return;
    const timed = this.#timers.get(key);
    if (timed === undefined) return;
    this.#heap.clear(timed);
    this.#timers.delete(key);
  }
}
