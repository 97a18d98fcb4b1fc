/**
 * A map without V8's limit on the number of entries. It starts another `Map` when those that it has are full,
 * so a small one costs little more than a `Map`. Iterates in insertion order if no key has been deleted.
 */
import { V8_LIMITS } from './v8-limits.ts';

export class LargeMap<Key, Value extends object | string | number | boolean> {
  readonly #parts: Map<Key, Value>[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: Key): Value | undefined {
    for (const part of this.#parts) {
      const value = part.get(key);
      if (value !== undefined) return value;
    }
    return undefined;
  }

  set(key: Key, value: Value): void {
    const part = this.#partFor(key);
    const { size } = part;
    this.#size += part.set(key, value).size - size;
  }

  /** Returns false if the key did not exist. */
  delete(key: Key): boolean {
    for (const part of this.#parts) {
      if (!part.delete(key)) continue;
      this.#size--;
      return true;
    }
    return false;
  }

  /** `visit` may delete keys. */
  forEach(visit: (value: Value, key: Key) => void): void {
    for (const part of this.#parts) part.forEach(visit);
  }

  *keys(): IterableIterator<Key> {
    for (const part of this.#parts) yield* part.keys();
  }

  clear(): void {
    this.#parts.length = 0;
    this.#size = 0;
  }

  /** Returns the inner `Map` that has the key, or else the first one that is not full. */
  #partFor(key: Key): Map<Key, Value> {
    const parts = this.#parts;
    let free: Map<Key, Value> | undefined;
    for (const part of parts) {
      if (part.size < V8_LIMITS.mapEntries) free ??= part;
      // The common case needs no lookup.
      if ((free !== undefined && parts.length === 1) || part.has(key)) return part;
    }
    if (free === undefined) parts.push((free = new Map<Key, Value>()));
    return free;
  }
}
