/**
 * Finds the cells of packed keys by their hashes: for each shard of `entry-table.ts` a typed array of slots,
 * with linear probing. A slot is a hash and an address, so other keys are passed without a look at their
 * cells.
 *
 * Anybody can compute the hash, and make keys that all want one slot. So no key lies far from its slot: one
 * that finds no room is refused, and stays on the heap.
 */
import type { Address } from './cells.ts';
import { SHARD_COUNT, shardOf } from './entry-table.ts';

const SLOTS_MIN = 8;
/** Shares of a shard's slots above which it doubles them, and below which it halves them. */
const LOAD_MAX = 3 / 4;
const LOAD_MIN = 1 / 8;
const PROBES_MAX = 128;
/** Keys with the very same hash, each of which a look-up must compare. */
const TWINS_MAX = 4;
const NO_SLOTS = new Int32Array(2 * SLOTS_MIN);
const NO_SHARDS = Array.from({ length: SHARD_COUNT }, () => NO_SLOTS);

/** What the index asks about a cell with the right hash. */
export interface Keys {
  hasKey(address: Address, key: string): boolean;
}

export class PackedIndex {
  bytes = 0;
  readonly #shards: Int32Array[] = NO_SHARDS.slice();
  readonly #sizes = new Uint32Array(SHARD_COUNT);
  /** The most slots that a key has ever been away from its own. */
  #distanceMax = 0;

  sizeOf(shard: number): number {
    return this.#sizes[shard] ?? 0;
  }

  find(key: string, hash: number, keys: Keys): Address {
    const slots = this.#slotsOf(hash);
    for (let at = homeOf(hash, slots), left = this.#distanceMax; left >= 0; at = after(at, slots), left--) {
      const address = slots[at + 1] ?? 0;
      if (address === 0 || (slots[at] === hash && keys.hasKey(address, key))) return address;
    }
    return 0;
  }

  /** Returns the first key with this hash, without a look at its cell. */
  first(hash: number): Address {
    const slots = this.#slotsOf(hash);
    for (let at = homeOf(hash, slots), left = this.#distanceMax; left >= 0; at = after(at, slots), left--)
      if (slots[at + 1] === 0 || slots[at] === hash) return slots[at + 1] ?? 0;
    return 0;
  }

  /** Reads the slot at which the search for a hash begins. */
  touch(hash: number): number {
    const slots = this.#slotsOf(hash);
    return slots[homeOf(hash, slots)] ?? 0;
  }

  /** Call before `add`. Returns false if a key with this hash is refused. */
  makeRoom(hash: number): boolean {
    let slots = this.#slotsOf(hash);
    if (slots === NO_SLOTS) slots = this.#resize(shardOf(hash), slots.length);
    else if (2 * this.sizeOf(shardOf(hash)) >= LOAD_MAX * slots.length)
      slots = this.#resize(shardOf(hash), 2 * slots.length);
    for (let at = homeOf(hash, slots), probes = 0, twins = 0; slots[at + 1] !== 0; at = after(at, slots))
      if (++probes === PROBES_MAX || (slots[at] === hash && ++twins === TWINS_MAX)) return false;
    return true;
  }

  add(hash: number, address: Address): void {
    this.#sizes[shardOf(hash)] = this.sizeOf(shardOf(hash)) + 1;
    this.#put(this.#slotsOf(hash), hash, address);
  }

  moved(hash: number, from: Address, to: Address): void {
    const slots = this.#slotsOf(hash);
    slots[slotOf(hash, from, slots) + 1] = to;
  }

  delete(hash: number, address: Address): void {
    const slots = this.#slotsOf(hash);
    let gap = slotOf(hash, address, slots);
    // Keys that had to pass the slot move up, so that no marks of deleted keys pile up.
    for (let at = after(gap, slots); slots[at + 1] !== 0; at = after(at, slots)) {
      const behind = distance(gap, at, slots);
      if (behind > this.#distanceMax) break;
      if (distance(homeOf(slots[at] ?? 0, slots), at, slots) < behind) continue;
      slots[gap] = slots[at] ?? 0;
      slots[gap + 1] = slots[at + 1] ?? 0;
      gap = at;
    }
    slots[gap + 1] = 0;
    const shard = shardOf(hash);
    this.#sizes[shard] = this.sizeOf(shard) - 1;
    if (2 * this.sizeOf(shard) < LOAD_MIN * slots.length && slots.length > NO_SLOTS.length)
      this.#resize(shard, slots.length / 2);
  }

  visit(shard: number, visit: (hash: number, address: Address) => void): void {
    const slots = this.#slotsOf(shard);
    for (let at = 0; at < slots.length; at += 2)
      if (slots[at + 1] !== 0) visit(slots[at] ?? 0, slots[at + 1] ?? 0);
  }

  /** Returns a random key of a shard that has some. `random` returns numbers in [0, 1). */
  anyOf(shard: number, random: () => number): Address {
    const slots = this.#slotsOf(shard);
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

  #resize(shard: number, length: number): Int32Array {
    const old = this.#slotsOf(shard);
    const slots = new Int32Array(length);
    this.visit(shard, (hash, address) => this.#put(slots, hash, address));
    this.#shards[shard] = slots;
    this.bytes += slots.byteLength - (old === NO_SLOTS ? 0 : old.byteLength);
    return slots;
  }

  #slotsOf(hash: number): Int32Array {
    return this.#shards[shardOf(hash)] as Int32Array;
  }
}

/** The hash is scrambled, or keys that a snapshot brings in the order of their hashes would crowd. */
function homeOf(hash: number, slots: Int32Array): number {
  return (Math.imul(hash >>> 12, 0x9e37_79b1) >>> (Math.clz32(slots.length) + 1)) & ~1;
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
