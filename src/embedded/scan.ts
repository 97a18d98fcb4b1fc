/** Iteration over the store: sorted by key bytes, from an index, or unsorted, from a point-in-time view. */
import { type Entry, isKnownAscii } from '../store/keyspace/entry.ts';
import { isExpired } from '../store/keyspace/keyspace.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { BUCKET_COUNT } from '../store/keyspace/entry-table.ts';
import { orderByBytes } from '../store/base/sort-by-bytes.ts';
import { Tree } from '../store/base/tree.ts';
import { V8_LIMITS } from '../store/base/v8-limits.ts';
import { isString, type Value } from '../store/types/value.ts';
import type { Range, RangeOptions } from '../common/range.ts';

/** Number of created and deleted keys that are buffered before the index is updated. */
const CHANGED_KEYS_MAX = 1024;
/** Number of keys that a sorted iteration reads from the index at a time. */
const SCAN_BATCH_SIZE = 64;

/** An entry that an iteration visits. */
export interface Visited {
  readonly key: string;
  readonly value: Value;
  /** Whether the value is known to be a pure ASCII string. */
  readonly plain: boolean;
}

/**
 * An index of entries, sorted by the bytes of their keys. The first scan builds the index. From then on,
 * created and deleted keys are buffered and applied to the index in batches. The index is dropped after more
 * such changes without a scan than it had keys. So a store without scans pays nothing.
 *
 * A scan reads a copy-on-write fork of the index, which writes do not change. The index holds the entries
 * themselves, because looking them up by key, at random places in memory, would be most of the cost of a
 * scan.
 */
export class KeyIndex {
  readonly #machine: StateMachine;
  #keys: Tree<Readonly<Entry>> | null = null;
  readonly #changed = new Set<string>();
  /**
   * Incremented whenever a key is created or deleted. While it is unchanged, the copy of the index that a
   * running scan reads is still current.
   */
  #changes = 0;
  /** The value of `#changes` beyond which the index is dropped. */
  #keptUntil = 0;

  constructor(machine: StateMachine) {
    this.#machine = machine;
  }

  /**
   * Records that a key was created or deleted. A new value does not matter, because the index refers to the
   * entry.
   */
  changed(key: string): void {
    this.#changes++;
    if (this.#keys === null) return;
    if (this.#changed.size === CHANGED_KEYS_MAX) this.#applyChanges(this.#keys);
    this.#changed.add(key);
    if (this.#changes > this.#keptUntil) this.forget();
  }

  /** Drops the index after all keys have changed. */
  forget(): void {
    this.#changes++;
    this.#keys = null;
    this.#changed.clear();
  }

  /**
   * Yields the keys of the range that exist at the start. Keys that no longer exist when the scan reaches
   * them are skipped. Each value is read when the scan reaches its key. `clock`: returns the time in ms since
   * 1970. Precondition: {@link changed} is called for every key that is created or deleted once the scan has
   * started.
   */
  *scan({ from, to, reverse }: Range, clock: () => number): IterableIterator<Visited> {
    const keys = this.#read();
    const changes = this.#changes;
    let start = rankOf(keys, from);
    let end = to === null ? keys.size : rankOf(keys, to);
    while (start < end) {
      const some = reverse
        ? keys.slice(Math.max(start, end - SCAN_BATCH_SIZE), end).reverse()
        : keys.slice(start, Math.min(end, start + SCAN_BATCH_SIZE));
      if (reverse) end -= some.length;
      else start += some.length;
      for (const entry of some) {
        const there = this.#changes === changes ? entry : this.#machine.stored(entry.key);
        if (there !== undefined && !this.#machine.isExpired(there, clock))
          yield { key: there.key, value: there.value, plain: isKnownAscii(there) };
      }
    }
  }

  /** Returns the entries of all current keys in order. */
  #read(): Tree<Readonly<Entry>> {
    this.#keys ??= this.#build();
    this.#applyChanges(this.#keys);
    this.#keptUntil = this.#changes + Math.max(CHANGED_KEYS_MAX, this.#keys.size);
    return this.#keys.fork();
  }

  #build(): Tree<Readonly<Entry>> {
    const entries: Readonly<Entry>[] = [];
    let bucket = 0;
    while (bucket < BUCKET_COUNT && entries.length < V8_LIMITS.arrayLength)
      for (const entry of this.#machine.entriesOf(bucket++)) entries.push(entry);
    const keys = new Tree(byKey);
    for (const at of orderByBytes(entries.map(({ key }) => key))) keys.push(entries[at] as Entry);
    // The entries that do not fit into one array are inserted one by one, which is slower.
    while (bucket < BUCKET_COUNT) for (const entry of this.#machine.entriesOf(bucket++)) keys.put(entry);
    return keys;
  }

  #applyChanges(keys: Tree<Readonly<Entry>>): void {
    for (const key of this.#changed) {
      const entry = this.#machine.stored(key);
      if (entry !== undefined) keys.put(entry);
      else keys.delete({ key } as Entry);
    }
    this.#changed.clear();
  }
}

/** Yields all entries of the range in no order, as they were at the start, regardless of later writes. */
export function* scanUnordered(
  machine: StateMachine,
  { from, to }: Range,
  clock: () => number,
): IterableIterator<Visited> {
  const at = clock();
  const frozen = machine.freeze();
  try {
    for (const { key, image } of frozen) {
      if (key < from || (to !== null && key >= to) || isExpired(image, at)) continue;
      yield { key, value: image.value, plain: false };
    }
  } finally {
    frozen.close();
  }
}

/** Yields all keys in no order, including expired keys that were not removed yet. */
export function* allKeys(machine: StateMachine): IterableIterator<string> {
  const frozen = machine.freeze();
  try {
    for (const { key } of frozen) yield key;
  } finally {
    frozen.close();
  }
}

/** Yields the entries that match the filter, up to the limit. `strings`: skips entries of other types. */
export function* chosen(
  all: Iterable<Visited>,
  filter: RangeOptions['filter'],
  limit: number,
  strings: boolean,
): IterableIterator<Visited> {
  let left = limit;
  if (left === 0) return;
  for (const found of all) {
    if (strings && !isString(found.value)) continue;
    if (filter !== undefined && !filter(found.key)) continue;
    yield found;
    if (--left === 0) return;
  }
}

/** Returns the number of keys before `key`. */
function rankOf(keys: Tree<Readonly<Entry>>, key: string): number {
  return keys.countBefore((entry) => entry.key >= key);
}

function byKey(one: Readonly<Entry>, other: Readonly<Entry>): number {
  if (one.key === other.key) return 0;
  return one.key < other.key ? -1 : 1;
}
