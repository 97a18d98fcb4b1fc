/**
 * A hash table for the entries on the heap. It has a fixed number of *buckets*, each of which is a small
 * chained hash table that grows and shrinks independently.
 *
 * Chains limit the cost of one step: rehashing a single table of 5M keys would block for 0.6 s. SCAN and
 * snapshots proceed bucket by bucket, because a key never changes its bucket: see `scan-order.ts`.
 *
 * The entries of a chain are linked directly, which needs no extra objects. With a `Map` for each bucket,
 * each of a million entries took 11 bytes more, and SET was 10 % slower. Two kinds of keys are not linked,
 * but go into an overflow `Map` of their bucket:
 * - Keys whose chain is longer than chance can explain. An attacker can compute the hash and craft keys that
 *   all fall into one chain, whereas the hash function of a `Map` is secret.
 * - Long keys. Resizing a bucket hashes its linked keys again, whereas the overflow stores the hashes.
 */
import { BucketSizes } from './bucket-sizes.ts';
import type { HeapEntry } from './entry.ts';
import { fnv1a } from '../base/fnv.ts';
import { invariant } from '../base/invariant.ts';
import { BUCKET_COUNT, bucketOf, endIndexOf, firstIndexOf, hasRankIn, indexOfHash } from './scan-order.ts';

export { BUCKET_COUNT, bucketOf };

/**
 * Load factors (entries per chain) above which a bucket doubles its number of chains, and below which it
 * halves it.
 */
const LOAD_MAX = 1.5;
const LOAD_MIN = 1 / 8;
const CHAINS_MIN = 4;
/** Maximum chain length. At the highest load factor, one chain in 10^12 exceeds this by chance. */
const CHAIN_MAX = 16;

/** Longer keys are never linked. */
const LINKED_KEY_BYTES_MAX = 1024;
/**
 * Up to this many entries, listing them is faster than probing random positions (one hit in 10 to 128 tries).
 */
const LISTED_MAX = 32;
const TRIES = 1024;
/** A bucket with more overflow entries than this is *crowded*. */
const SEARCHED_MAX = 256;

/** The first entry of each chain. The length is a power of two. */
type Chains = (HeapEntry | undefined)[];

interface Unlinked {
  readonly entry: HeapEntry;
  readonly hash: number;
}

/** The chains of a bucket that never had a key. Replaced before the first key is added. */
const NO_CHAINS: Chains = [undefined, undefined];
const EMPTY_BUCKETS = Array.from({ length: BUCKET_COUNT }, () => NO_CHAINS);

/**
 * The table of heap entries. The `hash` parameter of its methods must be {@link fnv1a} of the key, which
 * callers have already computed.
 */
export class EntryTable {
  readonly sizes: BucketSizes = new BucketSizes();
  readonly #buckets: Chains[] = EMPTY_BUCKETS.slice();
  /** The overflow entries, which are not linked, by bucket. */
  readonly #overflow = new Map<number, Map<string, Unlinked>>();

  /** Number of entries in the bucket. */
  sizeOf(bucket: number): number {
    return this.sizes.of(bucket);
  }

  /** Returns the bucket's current entries, in no particular order. */
  entriesOf(bucket: number): HeapEntry[] {
    const entries: HeapEntry[] = [];
    if (this.sizeOf(bucket) === 0) return entries;
    for (const head of this.#buckets[bucket] ?? NO_CHAINS)
      for (let each = head; each !== undefined; each = each.next) entries.push(each);
    for (const { entry } of this.#overflow.get(bucket)?.values() ?? []) entries.push(entry);
    return entries;
  }

  /** Like `entriesOf`, for the ranks `[from, to)`. */
  entriesByRank(bucket: number, from: number, to: number): HeapEntry[] {
    const entries: HeapEntry[] = [];
    if (this.sizeOf(bucket) === 0) return entries;
    const chains = this.#chainsOf(bucket);
    for (let at = firstIndexOf(from, chains.length), end = endIndexOf(to, chains.length); at < end; at++)
      for (let each = chains[at]; each !== undefined; each = each.next)
        if (hasRankIn(fnv1a(each.key), from, to)) entries.push(each);
    for (const { entry, hash } of this.#overflow.get(bucket)?.values() ?? [])
      if (hasRankIn(hash, from, to)) entries.push(entry);
    return entries;
  }

  /** Returns the keys with a non-empty prefix, in no particular order. Reads all keys. */
  keysWithPrefix(prefix: string): string[] {
    const keys: string[] = [];
    const last = prefix.length - 1;
    const lastByte = prefix.charCodeAt(last);
    for (const chains of this.#buckets)
      for (let at = 0; at < chains.length; at++)
        for (let each = chains[at]; each !== undefined; each = each.next) {
          const { key } = each;
          // One byte rules out most keys, without a call.
          if (key.length > last && key.charCodeAt(last) === lastByte && key.startsWith(prefix))
            keys.push(key);
        }
    for (const others of this.#overflow.values())
      for (const key of others.keys()) if (key.startsWith(prefix)) keys.push(key);
    return keys;
  }

  /** Appends the keys that have this hash to `keys`. Slow if their bucket {@link isCrowded}. */
  collectKeys(hash: number, keys: string[]): void {
    const chains = this.#chainsOf(hash);
    for (let each = chains[indexOfHash(hash, chains.length)]; each !== undefined; each = each.next)
      if (fnv1a(each.key) === hash) keys.push(each.key);
    for (const each of this.#overflow.get(bucketOf(hash))?.values() ?? [])
      if (each.hash === hash) keys.push(each.entry.key);
  }

  isCrowded(bucket: number): boolean {
    return (this.#overflow.get(bucket)?.size ?? 0) > SEARCHED_MAX;
  }

  /**
   * Returns a uniformly random entry of the bucket, or undefined if it is empty. Rarely has to list all
   * entries. `random` returns numbers in [0, 1).
   */
  anyOf(bucket: number, random: () => number): HeapEntry | undefined {
    const chains = this.#buckets[bucket] ?? NO_CHAINS;
    const isListed = this.sizeOf(bucket) <= LISTED_MAX || this.#overflow.has(bucket);
    for (let tries = isListed ? 0 : TRIES; tries > 0; tries--) {
      let entry = chains[Math.floor(random() * chains.length)];
      // Probes one position of the longest possible chain. Most positions are empty, but all entries are
      // equally likely.
      let place = Math.floor(random() * CHAIN_MAX);
      for (; place > 0 && entry !== undefined; place--) entry = entry.next;
      if (entry !== undefined) return entry;
    }
    const entries = this.entriesOf(bucket);
    return entries[Math.floor(random() * entries.length)];
  }

  get(key: string, hash: number): HeapEntry | undefined {
    const chains = this.#chainsOf(hash);
    let entry = chains[indexOfHash(hash, chains.length)];
    while (entry !== undefined && entry.key !== key) entry = entry.next;
    if (entry === undefined && this.#overflow.size > 0)
      return this.#overflow.get(bucketOf(hash))?.get(key)?.entry;
    return entry;
  }

  /** Adds an entry. The key must be new. */
  add(entry: HeapEntry, hash: number): void {
    const bucket = bucketOf(hash);
    const size = this.sizes.add(bucket, 1);
    let chains = this.#chainsOf(hash);
    if (size > LOAD_MAX * chains.length || chains === NO_CHAINS)
      chains = this.#resize(bucket, Math.max(2 * chains.length, CHAINS_MIN));
    this.#put(entry, bucket, chains, hash);
  }

  /** Removes an entry. The entry must be in the table. */
  delete(entry: HeapEntry, hash: number): void {
    const bucket = bucketOf(hash);
    const chains = this.#chainsOf(hash);
    if (!unlink(chains, indexOfHash(hash, chains.length), entry)) this.#deleteFromOverflow(bucket, entry);
    const size = this.sizes.add(bucket, -1);
    if (size < LOAD_MIN * chains.length && chains.length > CHAINS_MIN)
      this.#resize(bucket, chains.length / 2);
  }

  #put(entry: HeapEntry, bucket: number, chains: Chains, hash: number): void {
    const at = indexOfHash(hash, chains.length);
    const head = chains[at];
    if (entry.key.length <= LINKED_KEY_BYTES_MAX && !isFull(head)) {
      entry.next = head;
      chains[at] = entry;
      return;
    }
    entry.next = undefined;
    const others = this.#overflow.get(bucket);
    if (others === undefined) this.#overflow.set(bucket, new Map([[entry.key, { entry, hash }]]));
    else others.set(entry.key, { entry, hash });
  }

  #deleteFromOverflow(bucket: number, { key }: HeapEntry): void {
    const others = this.#overflow.get(bucket);
    invariant(others?.delete(key) === true, `the key ${JSON.stringify(key)} to delete is not in the table`);
    if (others.size === 0) this.#overflow.delete(bucket);
  }

  /**
   * Rehashes a bucket. Linked entries may overflow if their new chain is full, and overflow entries may
   * become linked.
   */
  #resize(bucket: number, length: number): Chains {
    const unlinked = this.#overflow.get(bucket)?.values() ?? [];
    this.#overflow.delete(bucket);
    const linked = this.entriesOf(bucket);
    const chains: Chains = Array.from({ length });
    this.#buckets[bucket] = chains;
    for (const entry of linked) this.#put(entry, bucket, chains, fnv1a(entry.key));
    for (const { entry, hash } of unlinked) this.#put(entry, bucket, chains, hash);
    return chains;
  }

  #chainsOf(hash: number): Chains {
    // `bucketOf` never returns an index outside the array.
    return this.#buckets[bucketOf(hash)] as Chains;
  }
}

function isFull(head: HeapEntry | undefined): boolean {
  let count = 0;
  for (let each = head; each !== undefined && count < CHAIN_MAX; each = each.next) count++;
  return count === CHAIN_MAX;
}

/** Removes the entry from the chain. Returns false if it was not there. */
function unlink(chains: Chains, at: number, entry: HeapEntry): boolean {
  let before: HeapEntry | undefined;
  let each = chains[at];
  while (each !== undefined && each !== entry) {
    before = each;
    each = each.next;
  }
  if (each === undefined) return false;
  if (before === undefined) chains[at] = entry.next;
  else before.next = entry.next;
  // A caller that still has the entry must not keep the rest of the chain alive.
  entry.next = undefined;
  return true;
}
