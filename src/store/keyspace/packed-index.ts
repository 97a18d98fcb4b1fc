/**
 * Finds the cells of packed keys by hash. Each bucket (see `entry-table.ts`) is an open-addressing hash table
 * with linear probing, in a typed array. A slot holds a hash and an address, so probing skips other keys
 * without reading their cells.
 *
 * An attacker can compute the hash and craft keys that all map to one slot. So the probe distance is limited:
 * a key that finds no free slot within it is rejected, and stays on the heap.
 */
import { BucketSizes } from './bucket-sizes.ts';
import type { Address } from '../base/cells.ts';
import { BUCKET_COUNT, bucketOf, endIndexOf, firstIndexOf, hasRankIn, indexOfHash } from './scan-order.ts';

const SLOTS_MIN = 8;
/** Load factors above which a bucket doubles its slots, and below which it halves them. */
const LOAD_MAX = 3 / 4;
const LOAD_MIN = 1 / 8;
/**
 * Load factor from which a bucket doubles its slots instead of rejecting a key. Keys that arrive in the order
 * of a scan, as when a client copies a database, all map to the first slots until the bucket has its final
 * size. More than twice `LOAD_MIN`, so that the next deletion does not halve the bucket again.
 */
const LOAD_CLUSTERED = 0.28;
const PROBES_MAX = 128;
/** Maximum number of keys with an identical hash, because a lookup must compare each of them. */
const SAME_HASH_MAX = 4;
const NO_SLOTS = new Int32Array(2 * SLOTS_MIN);
const EMPTY_BUCKETS = Array.from({ length: BUCKET_COUNT }, () => NO_SLOTS);

/** Compares the key in a cell whose hash matches. */
export interface Keys {
  hasKey(address: Address, key: string): boolean;
}

export class PackedIndex {
  bytes = 0;
  readonly sizes: BucketSizes = new BucketSizes();
  readonly #buckets: Int32Array[] = EMPTY_BUCKETS.slice();
  /** Longest probe distance so far. */
  #distanceMax = 0;

  sizeOf(bucket: number): number {
    return this.sizes.of(bucket);
  }

  find(key: string, hash: number, keys: Keys): Address {
    const slots = this.#slotsOf(hash);
    for (let at = homeOf(hash, slots), left = this.#distanceMax; left >= 0; at = after(at, slots), left--) {
      const address = slots[at + 1] ?? 0;
      if (address === 0 || (slots[at] === hash && keys.hasKey(address, key))) return address;
    }
    return 0;
  }

  /** Returns the address of the first key with this hash, without reading its cell. */
  first(hash: number): Address {
    const slots = this.#slotsOf(hash);
    for (let at = homeOf(hash, slots), left = this.#distanceMax; left >= 0; at = after(at, slots), left--)
      if (slots[at + 1] === 0 || slots[at] === hash) return slots[at + 1] ?? 0;
    return 0;
  }

  /** Reads the slot where probing for this hash starts, to load it into the CPU cache. */
  touch(hash: number): number {
    const slots = this.#slotsOf(hash);
    return slots[homeOf(hash, slots)] ?? 0;
  }

  /** Sizes an empty bucket for this many keys, so that adding them does not rehash it. */
  reserve(bucket: number, keys: number): void {
    let length = NO_SLOTS.length;
    while (2 * keys > LOAD_MAX * length) length *= 2;
    this.#resize(bucket, length);
  }

  /** Call before `add`. Returns false if a key with this hash can't be added. */
  makeRoom(hash: number): boolean {
    let slots = this.#slotsOf(hash);
    if (slots === NO_SLOTS) slots = this.#resize(bucketOf(hash), slots.length);
    else if (2 * this.sizeOf(bucketOf(hash)) >= LOAD_MAX * slots.length)
      slots = this.#resize(bucketOf(hash), 2 * slots.length);
    for (let at = homeOf(hash, slots), probes = 0, twins = 0; slots[at + 1] !== 0; at = after(at, slots)) {
      if (slots[at] === hash && ++twins === SAME_HASH_MAX) return false;
      if (++probes < PROBES_MAX) continue;
      if (2 * this.sizeOf(bucketOf(hash)) < LOAD_CLUSTERED * slots.length) return false;
      this.#resize(bucketOf(hash), 2 * slots.length);
      return this.makeRoom(hash);
    }
    return true;
  }

  add(hash: number, address: Address): void {
    this.sizes.add(bucketOf(hash), 1);
    this.#put(this.#slotsOf(hash), hash, address);
  }

  moved(hash: number, from: Address, to: Address): void {
    const slots = this.#slotsOf(hash);
    slots[slotOf(hash, from, slots) + 1] = to;
  }

  delete(hash: number, address: Address): void {
    const slots = this.#slotsOf(hash);
    let gap = slotOf(hash, address, slots);
    // Backward-shift deletion: later keys of the probe sequence move up, so no tombstones are needed.
    for (let at = after(gap, slots); slots[at + 1] !== 0; at = after(at, slots)) {
      const behind = distance(gap, at, slots);
      if (behind > this.#distanceMax) break;
      if (distance(homeOf(slots[at] ?? 0, slots), at, slots) < behind) continue;
      slots[gap] = slots[at] ?? 0;
      slots[gap + 1] = slots[at + 1] ?? 0;
      gap = at;
    }
    slots[gap + 1] = 0;
    const bucket = bucketOf(hash);
    this.sizes.add(bucket, -1);
    if (2 * this.sizeOf(bucket) < LOAD_MIN * slots.length && slots.length > NO_SLOTS.length)
      this.#resize(bucket, slots.length / 2);
  }

  /** Returns pairs of a hash and an address, which is 0 in a free slot. */
  slotsOf(bucket: number): Readonly<Int32Array> {
    return this.#slotsOf(bucket);
  }

  visit(bucket: number, visit: (hash: number, address: Address) => void): void {
    const slots = this.#slotsOf(bucket);
    for (let at = 0; at < slots.length; at += 2)
      if (slots[at + 1] !== 0) visit(slots[at] ?? 0, slots[at + 1] ?? 0);
  }

  visitByHash(hash: number, visit: (address: Address) => void): void {
    const slots = this.#slotsOf(hash);
    for (let at = homeOf(hash, slots), left = this.#distanceMax; left >= 0; at = after(at, slots), left--) {
      if (slots[at + 1] === 0) return;
      if (slots[at] === hash) visit(slots[at + 1] ?? 0);
    }
  }

  /** Like `visit`, for the ranks `[from, to)`. */
  visitByRank(
    bucket: number,
    from: number,
    to: number,
    visit: (hash: number, address: Address) => void,
  ): void {
    const slots = this.#slotsOf(bucket);
    const count = slots.length / 2;
    const [first, end] = [firstIndexOf(from, count), endIndexOf(to, count)];
    for (let slot = first; slot < first + count; slot++) {
      const at = (2 * slot) & (slots.length - 1);
      const hash = slots[at] ?? 0;
      const address = slots[at + 1] ?? 0;
      // Keys may have been displaced beyond the end of the range, but not beyond a free slot.
      if (address === 0 && slot >= end) return;
      if (address !== 0 && hasRankIn(hash, from, to)) visit(hash, address);
    }
  }

  /** Returns a random key of a non-empty bucket. `random` returns numbers in [0, 1). */
  anyOf(bucket: number, random: () => number): Address {
    const slots = this.#slotsOf(bucket);
    for (let tries = 0, at = 0; ; tries++) {
      at = tries < PROBES_MAX ? Math.floor(random() * slots.length) & ~1 : after(at, slots);
      if (slots[at + 1] !== 0) return slots[at + 1] ?? 0;
    }
  }

  #put(slots: Int32Array, hash: number, address: Address): void {
    const at = slotOf(hash, 0, slots);
    slots[at] = hash;
    slots[at + 1] = address;
    this.#distanceMax = Math.max(this.#distanceMax, distance(homeOf(hash, slots), at, slots));
  }

  #resize(bucket: number, length: number): Int32Array {
    const old = this.#slotsOf(bucket);
    const slots = new Int32Array(length);
    this.visit(bucket, (hash, address) => this.#put(slots, hash, address));
    this.#buckets[bucket] = slots;
    this.bytes += slots.byteLength - (old === NO_SLOTS ? 0 : old.byteLength);
    return slots;
  }

  #slotsOf(hash: number): Int32Array {
    return this.#buckets[bucketOf(hash)] as Int32Array;
  }
}

/** Returns the slot where probing starts. */
function homeOf(hash: number, slots: Int32Array): number {
  return indexOfHash(hash, slots.length) & ~1;
}

function after(at: number, slots: Int32Array): number {
  return (at + 2) & (slots.length - 1);
}

function distance(from: number, to: number, slots: Int32Array): number {
  return ((to - from) & (slots.length - 1)) >> 1;
}

function slotOf(hash: number, address: Address, slots: Int32Array): number {
  let at = homeOf(hash, slots);
  while (slots[at + 1] !== address) at = after(at, slots);
  return at;
}
