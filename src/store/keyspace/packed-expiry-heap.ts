/** The expiry times of packed keys: a min-heap in typed arrays. Each key stores its position in the heap. */
import type { Address } from '../base/cells.ts';

/** A 4-ary heap updates the stored positions of half as many keys as a binary one. */
const CHILDREN = 4;
/** The heap grows in chunks, because copying millions of expiry times would block the event loop. */
const CHUNK_BITS = 10;
const CHUNK_PLACES: number = 2 ** CHUNK_BITS;

/** Far above any expiry time. Scaling by a power of two loses no precision. */
const SUSPENDED_FACTOR: number = 2 ** 128;

/** Encodes an expiry time so that it sorts after all others, and is never due. */
export function suspended(expiresAt: number): number {
  return expiresAt * SUSPENDED_FACTOR;
}

export function unsuspended(stored: number): number {
  return stored < SUSPENDED_FACTOR ? stored : stored / SUSPENDED_FACTOR;
}

export class PackedExpiryHeap {
  count = 0;
  /** For each position: an expiry time in ms since 1970, and a cell address. */
  readonly #chunks: Float64Array[] = [];
  readonly #onPlaced: (address: Address, place: number) => void;

  constructor(onPlaced: (address: Address, place: number) => void) {
    this.#onPlaced = onPlaced;
  }

  get bytes(): number {
    return this.#chunks.length * CHUNK_PLACES * 2 * Float64Array.BYTES_PER_ELEMENT;
  }

  get earliest(): number {
    return this.count === 0 ? Infinity : this.expiryAt(0);
  }

  expiryAt(place: number): number {
    return this.#chunkOf(place)[offsetOf(place)] ?? 0;
  }

  addressAt(place: number): Address {
    return (this.#chunkOf(place)[offsetOf(place) + 1] ?? 0) | 0;
  }

  add(deadline: number, address: Address): void {
    this.#chunks[this.count >>> CHUNK_BITS] ??= new Float64Array(2 * CHUNK_PLACES);
    this.replace(this.count++, deadline, address);
  }

  remove(place: number): void {
    const last = --this.count;
    if (place !== last) this.replace(place, this.expiryAt(last), this.addressAt(last));
    if (this.#chunks.length > (last >>> CHUNK_BITS) + 2) this.#chunks.pop();
  }

  replace(from: number, deadline: number, address: Address): void {
    let place = from;
    while (place > 0) {
      const parent = Math.floor((place - 1) / CHILDREN);
      if (this.expiryAt(parent) <= deadline) break;
      this.#put(place, this.expiryAt(parent), this.addressAt(parent));
      place = parent;
    }
    for (let first = CHILDREN * place + 1; first < this.count; first = CHILDREN * place + 1) {
      let child = first;
      for (let other = first + 1; other < Math.min(first + CHILDREN, this.count); other++)
        if (this.expiryAt(other) < this.expiryAt(child)) child = other;
      if (this.expiryAt(child) >= deadline) break;
      this.#put(place, this.expiryAt(child), this.addressAt(child));
      place = child;
    }
    this.#put(place, deadline, address);
  }

  /** Records that the key at this heap position has moved to another address. */
  moved(place: number, address: Address): void {
    this.#put(place, this.expiryAt(place), address);
  }

  /** Returns up to `max` keys that have expired at `now`, earliest first. Doesn't remove them. */
  due(now: number, max: number): Address[] {
    const deadlines: number[] = [];
    const found: Address[] = [];
    for (; found.length < max && this.count > 0 && this.earliest <= now; this.remove(0)) {
      deadlines.push(this.earliest);
      found.push(this.addressAt(0));
    }
    found.forEach((address, at) => this.add(deadlines[at] ?? 0, address));
    return found;
  }

  #put(place: number, deadline: number, address: Address): void {
    const chunk = this.#chunkOf(place);
    chunk[offsetOf(place)] = deadline;
    chunk[offsetOf(place) + 1] = address;
    this.#onPlaced(address, place);
  }

  #chunkOf(place: number): Float64Array {
    return this.#chunks[place >>> CHUNK_BITS] as Float64Array;
  }
}

function offsetOf(place: number): number {
  return 2 * (place & (CHUNK_PLACES - 1));
}
