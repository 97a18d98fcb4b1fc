/**
 * A table with limits on entries and bytes, which evicts the least recently used entries when it is full.
 * Eviction depends only on the order of accesses, so nodes that see the same accesses evict the same entries.
 */
import { invariant } from './invariant.ts';
import { LinkedMap } from './linked-map.ts';
import type { PrimitiveKey } from './tombstone-map.ts';

/** Approximate memory of an entry besides its own data. */
const ENTRY_OVERHEAD_BYTES = 256;

export class LruTable<Key extends PrimitiveKey, Value> {
  readonly #entriesMax: number;
  readonly #bytesMax: number;
  /** Least recently used first. */
  readonly #entries = new LinkedMap<Key, { readonly value: Value; bytes: number }>();
  #bytes = 0;
  readonly #onEvicted: ((key: Key, value: Value) => void) | undefined;

  constructor(entriesMax: number, bytesMax: number, onEvicted?: (key: Key, value: Value) => void) {
    this.#entriesMax = entriesMax;
    this.#bytesMax = bytesMax;
    this.#onEvicted = onEvicted;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Includes the overhead of the entries. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The key that is evicted next. */
  get oldestKey(): Key | undefined {
    return this.#entries.oldestKey;
  }

  /** Returns the value without counting as a use. */
  peek(key: Key): Value | undefined {
    return this.#entries.get(key)?.value;
  }

  /** Returns the value and marks it as most recently used. */
  use(key: Key): Value | undefined {
    return this.#entries.moveToEnd(key)?.value;
  }

  /** Adds an entry as the most recently used one, which may evict others. The key must be new. */
  add(key: Key, value: Value, bytes: number): void {
    invariant(!this.#entries.has(key), 'duplicate key in an LRU table');
    this.#entries.set(key, { value, bytes: 0 });
    this.#bytes += ENTRY_OVERHEAD_BYTES;
    this.grow(key, bytes);
  }

  /**
   * Changes the size of an entry that was just used by `bytes`, which may be negative. May evict other
   * entries, but never the most recently used one.
   */
  grow(key: Key, bytes: number): void {
    const entry = this.#entries.get(key);
    invariant(entry !== undefined, 'cannot call grow() for a key that is not in the LRU table');
    entry.bytes += bytes;
    this.#bytes += bytes;
    while (this.size > 1 && (this.size > this.#entriesMax || this.#bytes > this.#bytesMax)) this.evict();
  }

  /** Removes the least recently used entry, and returns its value. */
  evict(): Value {
    const key = this.#entries.oldestKey;
    invariant(key !== undefined, 'cannot evict from an empty LRU table');
    const value = this.peek(key) as Value;
    this.delete(key);
    this.#onEvicted?.(key, value);
    return value;
  }

  /** Returns false if there was no such entry. */
  delete(key: Key): boolean {
    const entry = this.#entries.get(key);
    if (entry === undefined) return false;
    this.#entries.delete(key);
    this.#bytes -= ENTRY_OVERHEAD_BYTES + entry.bytes;
    return true;
  }

  /** Least recently used first. Meanwhile, the only change allowed is to delete the current entry. */
  *[Symbol.iterator](): Generator<readonly [Key, Value], void, void> {
    for (const [key, { value }] of this.#entries) yield [key, value];
  }
}
