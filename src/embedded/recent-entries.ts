/**
 * A cache from recently used keys, as callers pass them, to their text and entry. Without the cache, a read
 * or write scans every character of the key to hash it and to check for ASCII, looks up the bucket and the
 * entry, and scans every character of the value. Those steps are most of the cost.
 *
 * The cache only contains keys that are pure ASCII, and only while their values are pure ASCII and have no
 * expiry time. Each key has a slot: an index into the arrays of texts and entries. Unlike entries, the arrays
 * are contiguous in memory.
 */
import type { Entry } from '../store/keyspace/entry.ts';
import type { Bytes } from '../common/text.ts';

/**
 * Maximum number of keys, about 7 MB with their slots. A full cache is cleared; keys are cached again on
 * their next use.
 */
const KEYS_MAX = 128 * 1024;

export class RecentEntries {
  readonly #slots = new Map<Bytes, number>();
  /** Texts by slot; undefined if the key has changed since. */
  #texts: (string | undefined)[] = [];
  #entries: Entry[] = [];
  readonly #evicts: boolean;

  /**
   * `evicts`: whether the store has an eviction policy. It must then record every use of an entry, so reads
   * must not use this cache.
   */
  constructor(evicts: boolean) {
    this.#evicts = evicts;
  }

  /** Whether the cache may contain the entry: reads of it change nothing, and it never expires. */
  takes(entry: Entry): boolean {
    return !this.#evicts && entry.expiresAt === 0;
  }

  /** Returns the slot of a key; undefined if the key is not in the cache. A key with a slot is pure ASCII. */
  slot(key: Bytes): number | undefined {
    return this.#slots.get(key);
  }

  /** Returns the text in a slot; undefined if the text is not in the cache. */
  text(slot: number): string | undefined {
    return this.#texts[slot];
  }

  /** Returns the entry in a slot; undefined if the text is not in the cache. */
  entry(slot: number): Entry | undefined {
    return this.#texts[slot] === undefined ? undefined : this.#entries[slot];
  }

  /** Sets the text and entry of a slot. */
  put(slot: number, text: string, entry: Entry): void {
    this.#texts[slot] = text;
    this.#entries[slot] = entry;
  }

  /** Adds a key that is pure ASCII, with its text and entry. */
  add(key: string, text: string, entry: Entry): void {
    let slot = this.#slots.get(key);
    if (slot === undefined) {
      if (this.#slots.size >= KEYS_MAX) this.clear();
      slot = this.#slots.size;
      this.#slots.set(key, slot);
    }
    this.put(slot, text, entry);
  }

  /** Removes the text of a key that has changed. */
  changed(key: string): void {
    const slot = this.#slots.get(key);
    if (slot !== undefined) this.#texts[slot] = undefined;
  }

  clear(): void {
    this.#slots.clear();
    this.#texts = [];
    this.#entries = [];
  }
}
