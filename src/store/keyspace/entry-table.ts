/**
 * A hash table of the entries on the heap, in a fixed number of shards, each of which grows and shrinks by
 * itself.
 *
 * Shards limit the cost of one step: a single table of 5M keys would take 0.6 s to rehash in one go. SCAN and
 * snapshots move from shard to shard, because a key never changes its shard. The hash depends on the key
 * alone, so a SCAN cursor means the same on every node and after every restart.
 *
 * The entries of a bucket are linked, which needs no further objects. With a `Map` in each shard, each of a
 * million entries took 11 bytes more, and a SET a tenth longer. Two kinds of keys are not linked, but go to a
 * `Map` of their shard:
 * - Keys of a bucket that is too full for chance. Anybody can compute the hash and make keys that all fall
 *   into one bucket, while the hash of a `Map` is secret.
 * - Long keys. A shard that changes its size hashes its keys again, while a `Map` stores the hashes.
 */
import type { HeapEntry } from './entry.ts';
import { fnv1a } from '../base/fnv.ts';
import { invariant } from '../base/invariant.ts';

/**
 * Number of shards. Memory and the speed of GET and SET hardly depend on it (4096 against 16384: within 5 %).
 * More shards make the steps of SCAN finer in a huge keyspace, and KEYS and SCAN slower in a tiny one. At 5M
 * keys a shard holds 1200.
 */
export const SHARD_COUNT = 4096;
const SHARD_BITS: number = 31 - Math.clz32(SHARD_COUNT);

/** Entries per bucket above which a shard doubles its buckets, and below which it halves them. */
const LOAD_MAX = 1.5;
const LOAD_MIN = 1 / 8;
const BUCKETS_MIN = 4;
/** Longest chain. At the highest load, one bucket in 10^12 exceeds this by chance. */
const CHAIN_MAX = 16;

/** Longer keys are never linked. */
const LINKED_KEY_BYTES_MAX = 1024;
/** Up to this many entries, listing is faster than trying random places (one hit in 10 to 128 tries). */
const LISTED_MAX = 32;
const TRIES = 1024;

/** The first entry of each chain. The length is a power of two. */
type Buckets = (HeapEntry | undefined)[];

/** Buckets of a shard that never had a key. Replaced before the first key is added. */
const NO_BUCKETS: Buckets = [undefined];
const NO_SHARDS = Array.from({ length: SHARD_COUNT }, () => NO_BUCKETS);

/** The shard of all keys with this hash. */
export function shardOf(hash: number): number {
  return hash & (SHARD_COUNT - 1);
}

/** `hash` must always be {@link fnv1a} of the key. Callers have it already. */
export class EntryTable {
  readonly #shards: Buckets[] = NO_SHARDS.slice();
  readonly #sizes = new Uint32Array(SHARD_COUNT);
  /** Entries that are not linked, by shard. */
  readonly #others = new Map<number, Map<string, HeapEntry>>();

  /** Number of entries in the shard. */
  sizeOf(shard: number): number {
    return this.#sizes[shard] ?? 0;
  }

  /** A list of the shard's current entries, in no particular order. */
  entriesOf(shard: number): HeapEntry[] {
    const entries: HeapEntry[] = [];
    for (const head of this.#shards[shard] ?? NO_BUCKETS)
      for (let each = head; each !== undefined; each = each.next) entries.push(each);
    for (const entry of this.#others.get(shard)?.values() ?? []) entries.push(entry);
    return entries;
  }

  /**
   * Returns a random entry of the shard, each with the same probability. Undefined if the shard is empty.
   * Rarely has to list all entries. `random` returns numbers in [0, 1).
   */
  anyOf(shard: number, random: () => number): HeapEntry | undefined {
    const buckets = this.#shards[shard] ?? NO_BUCKETS;
    const isListed = this.sizeOf(shard) <= LISTED_MAX || this.#others.has(shard);
    for (let tries = isListed ? 0 : TRIES; tries > 0; tries--) {
      let entry = buckets[Math.floor(random() * buckets.length)];
      // Tries one place of the longest possible chain. Most are empty, but all entries are equally likely.
      let place = Math.floor(random() * CHAIN_MAX);
      for (; place > 0 && entry !== undefined; place--) entry = entry.next;
      if (entry !== undefined) return entry;
    }
    const entries = this.entriesOf(shard);
    return entries[Math.floor(random() * entries.length)];
  }

  get(key: string, hash: number): HeapEntry | undefined {
    const buckets = this.#bucketsOf(hash);
    let entry = buckets[placeOf(hash, buckets)];
    while (entry !== undefined && entry.key !== key) entry = entry.next;
    if (entry === undefined && this.#others.size > 0) return this.#others.get(shardOf(hash))?.get(key);
    return entry;
  }

  /** Adds an entry. The key must be new. */
  add(entry: HeapEntry, hash: number): void {
    const shard = shardOf(hash);
    const size = this.sizeOf(shard) + 1;
    this.#sizes[shard] = size;
    let buckets = this.#bucketsOf(hash);
    if (size > LOAD_MAX * buckets.length || buckets === NO_BUCKETS)
      buckets = this.#resize(shard, Math.max(2 * buckets.length, BUCKETS_MIN));
    this.#put(entry, shard, buckets, hash);
  }

  /** Removes an entry. The entry must be in the table. */
  delete(entry: HeapEntry, hash: number): void {
    const shard = shardOf(hash);
    const buckets = this.#bucketsOf(hash);
    if (!unlink(buckets, placeOf(hash, buckets), entry)) this.#leaveOthers(shard, entry);
    const size = this.sizeOf(shard) - 1;
    this.#sizes[shard] = size;
    if (size < LOAD_MIN * buckets.length && buckets.length > BUCKETS_MIN)
      this.#resize(shard, buckets.length / 2);
  }

  #put(entry: HeapEntry, shard: number, buckets: Buckets, hash: number): void {
    const at = placeOf(hash, buckets);
    const head = buckets[at];
    if (entry.key.length <= LINKED_KEY_BYTES_MAX && !isFull(head)) {
      entry.next = head;
      buckets[at] = entry;
      return;
    }
    entry.next = undefined;
    const others = this.#others.get(shard);
    if (others === undefined) this.#others.set(shard, new Map([[entry.key, entry]]));
    else others.set(entry.key, entry);
  }

  #leaveOthers(shard: number, { key }: HeapEntry): void {
    const others = this.#others.get(shard);
    invariant(others?.delete(key) === true, `the key ${JSON.stringify(key)} is removed and was not there`);
    if (others.size === 0) this.#others.delete(shard);
  }

  /** Places all entries anew. Linked ones may find their new chain full, and unlinked ones may find room. */
  #resize(shard: number, length: number): Buckets {
    const entries = this.entriesOf(shard);
    const buckets: Buckets = Array.from({ length });
    this.#shards[shard] = buckets;
    this.#others.delete(shard);
    // Long keys are never linked, so their hash is not needed.
    for (const entry of entries)
      this.#put(entry, shard, buckets, entry.key.length > LINKED_KEY_BYTES_MAX ? 0 : fnv1a(entry.key));
    return buckets;
  }

  #bucketsOf(hash: number): Buckets {
    // `shardOf` never returns an index outside the array.
    return this.#shards[shardOf(hash)] as Buckets;
  }
}

/** The bucket, by the bits of the hash that did not choose the shard. */
function placeOf(hash: number, buckets: Buckets): number {
  return (hash >>> SHARD_BITS) & (buckets.length - 1);
}

function isFull(head: HeapEntry | undefined): boolean {
  let count = 0;
  for (let each = head; each !== undefined && count < CHAIN_MAX; each = each.next) count++;
  return count === CHAIN_MAX;
}

/** Removes the entry from the chain. Returns false if it was not there. */
function unlink(buckets: Buckets, at: number, entry: HeapEntry): boolean {
  let before: HeapEntry | undefined;
  let each = buckets[at];
  while (each !== undefined && each !== entry) {
    before = each;
    each = each.next;
  }
  if (each === undefined) return false;
  if (before === undefined) buckets[at] = entry.next;
  else before.next = entry.next;
  // A caller that still has the entry must not keep the rest of the chain alive.
  entry.next = undefined;
  return true;
}
