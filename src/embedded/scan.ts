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
import { nextTurn } from '../time/real-clock.ts';

/** Number of created and deleted keys after which a write does one slice of work on the index. */
const CHANGES_PER_SLICE = 512;
/** Number of keys that one slice of a build reads, sorts or appends, in a few milliseconds. */
const BUILD_SLICE_KEYS = 8192;
/** V8 makes a slow dictionary of a new array that is longer. */
const PREALLOCATED_KEYS_MAX: number = 2 ** 25;
/** Number of keys that a sorted iteration reads from the index at a time. */
const SCAN_BATCH_SIZE = 64;
/** Number of searches of all keys that take about as long as one build. */
const SEARCHES_MAX = 16;

/** An entry that an iteration visits. */
export interface Visited {
  readonly key: string;
  readonly value: Value;
  /** Whether the value is known to be a pure ASCII string. */
  readonly plain: boolean;
}

/**
 * An index of entries, sorted by the bytes of their keys. The first scan builds the index, so a store
 * without scans pays nothing. From then on, created and deleted keys are buffered and applied in batches.
 *
 * All work is done in short slices. A scan runs all that are left, and {@link ready} one per turn of the
 * event loop. Writes run slices too, which bounds the buffer.
 *
 * A scan reads a copy-on-write fork of the index, which writes do not change. The index holds the entries
 * themselves, because looking them up by key, at random places in memory, would be most of the cost of a
 * scan.
 */
export class KeyIndex {
  readonly #machine: StateMachine;
  /** Null while the index is not in use. */
  #keys: Tree<Readonly<Entry>> | null = null;
  /** The remaining slices that fill `#keys`. */
  #building: Iterator<void> | null = null;
  #changed: string[] = [];
  #ready: Promise<void> | null = null;
  /** Searches of all keys since the index was dropped. */
  #searches = 0;

  constructor(machine: StateMachine) {
    this.#machine = machine;
  }

  /** Whether a scan can start without delay. */
  get isReady(): boolean {
    return this.#keys !== null && this.#building === null && this.#ready === null;
  }

  /** Resolves when the work that is running in the background has ended. */
  get idle(): Promise<void> {
    return this.#ready ?? Promise.resolve();
  }

  /**
   * Records that a key was created or deleted. A new value does not matter, because the index refers to the
   * entry.
   */
  changed(key: string): void {
    if (this.#keys !== null && this.#changed.push(key) % CHANGES_PER_SLICE === 0) this.#runSlice();
  }

  /** Records that all keys were replaced. An index that is in use is built again in the background. */
  replaced(): void {
    if (this.#keys === null) return;
    this.drop();
    this.#start();
    // One slice is enough after a flush.
    if (this.#runSlice()) void this.ready();
  }

  drop(): void {
    this.#keys = null;
    this.#building = null;
    this.#changed = [];
    this.#searches = 0;
  }

  /** Resolves when the index {@link isReady}. Has the same precondition as {@link scan}. */
  ready(): Promise<void> {
    this.#start();
    if (this.#ready === null && this.#runSlice()) this.#ready = this.#runInTurns();
    return this.idle;
  }

  async #runInTurns(): Promise<void> {
    do await nextTurn();
    while (this.#runSlice());
    this.#ready = null;
  }

  /**
   * Yields the keys of the range that exist at the start. Keys that no longer exist when the scan reaches
   * them are skipped. Each value is read when the scan reaches its key. `clock`: returns the time in ms since
   * 1970. Precondition: {@link changed} is called for every key that is created or deleted once the scan has
   * started.
   */
  *scan({ from, to, reverse, limit }: Range, clock: () => number): IterableIterator<Visited> {
    const keys = this.#read();
    const { generation } = this.#machine;
    let start = rankOf(keys, from);
    let end = to === null ? keys.size : rankOf(keys, to);
    for (let count = Math.min(limit || 1, SCAN_BATCH_SIZE); start < end; count = SCAN_BATCH_SIZE) {
      const some = reverse
        ? keys.slice(Math.max(start, end - count), end).reverse()
        : keys.slice(start, Math.min(end, start + count));
      if (reverse) end -= some.length;
      else start += some.length;
      prefetch(some);
      for (const entry of some) {
        // A removed entry has an empty value. Its key may have a new entry, also after a rollback.
        const isCurrent = entry.value !== '' && this.#machine.generation === generation;
        const there = isCurrent ? entry : this.#machine.stored(entry.key);
        if (there !== undefined && !this.#machine.isExpired(there, clock))
          yield { key: there.key, value: there.value, plain: isKnownAscii(there) };
      }
    }
  }

  /**
   * Returns the current keys with the prefix in order, for a caller that can neither wait for the index nor
   * block until it is built. Null if a {@link scan} is the better way: the index is complete, or the searches
   * for lack of it have already cost as much as its build.
   */
  search(prefix: string): string[] | null {
    const machine = this.#machine;
    const isBuilt = this.#keys !== null && this.#building === null;
    if (isBuilt || machine.size > V8_LIMITS.arrayLength || ++this.#searches > SEARCHES_MAX) return null;
    return machine.databases.at(0).table.heapKeysWithPrefix(prefix).sort();
  }

  /** Returns the entries of all current keys in order. */
  #read(): Tree<Readonly<Entry>> {
    const keys = this.#start();
    while (this.#runSlice());
    return keys.fork();
  }

  #start(): Tree<Readonly<Entry>> {
    if (this.#keys !== null) return this.#keys;
    this.#keys = new Tree(byKey);
    this.#building = this.#fill(this.#keys);
    return this.#keys;
  }

  /** Returns whether work is left. */
  #runSlice(): boolean {
    if (this.#building?.next().done === false) return true;
    this.#building = null;
    // The order does not matter, because each key gets its current entry.
    for (const key of this.#changed.splice(-2 * CHANGES_PER_SLICE)) {
      const entry = this.#machine.stored(key);
      if (entry !== undefined) this.#keys?.put(entry);
      else this.#keys?.delete({ key } as Entry);
    }
    return this.#changed.length > 0;
  }

  /** Keys that are created or deleted meanwhile may be wrong in the result; they are in `#changed`. */
  *#fill(keys: Tree<Readonly<Entry>>): Generator<void> {
    // A full store leaves the heap no room for the spare capacity and the copies of growing arrays.
    const length = Math.min(this.#machine.size, PREALLOCATED_KEYS_MAX);
    // oxlint-disable-next-line unicorn/no-new-array -- filling them first would block
    const [entries, names] = [new Array<Readonly<Entry>>(length), new Array<string>(length)];
    let [bucket, read] = [0, 0];
    while (bucket < BUCKET_COUNT && read < V8_LIMITS.arrayLength)
      for (const entry of this.#machine.entriesOf(bucket++)) {
        entries[read] = entry;
        names[read] = entry.key;
        if (++read % BUILD_SLICE_KEYS === 0) yield;
      }
    names.length = read;
    const order = yield* orderByBytes(names, BUILD_SLICE_KEYS);
    names.length = 0;
    for (let at = 0; at < order.length;) {
      keys.push(entries[order[at] ?? 0] as Entry);
      if (++at % BUILD_SLICE_KEYS === 0) yield;
    }
    // The entries that do not fit into one array are inserted one by one, which is slower.
    while (bucket < BUCKET_COUNT) {
      for (const entry of this.#machine.entriesOf(bucket++)) keys.put(entry);
      yield;
    }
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

/** Keeps the compiler from dropping the reads of {@link prefetch}. */
const prefetched = new Int32Array(1);

/** Loads entries into the CPU cache. In a tight loop, the waits for their cache misses overlap. */
function prefetch(entries: readonly Readonly<Entry>[]): void {
  for (const { key, value } of entries)
    prefetched[0] = key.length + (typeof value === 'string' ? value.length : 0);
}

function prefetchKey({ key }: Readonly<Entry>): void {
  prefetched[0] = key.length;
}

/** Returns the number of keys before `key`. */
function rankOf(keys: Tree<Readonly<Entry>>, key: string): number {
  return keys.countBeforeUncached((entry) => entry.key >= key, prefetchKey);
}

function byKey(one: Readonly<Entry>, other: Readonly<Entry>): number {
  if (one.key === other.key) return 0;
  return one.key < other.key ? -1 : 1;
}
