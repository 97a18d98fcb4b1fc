/**
 * The bytes of a packed sequence while commands use it.
 *
 * ```
 * sequence := element*
 * element  := length name                 in a list or a set
 *           | length name length value    in a hash or a sorted set
 * ```
 *
 * Lengths are varints, so an element has the same bytes as its strings in a snapshot.
 *
 * The process has a few working buffers, which sequences take in turn. One more has no memory of its own: it
 * *borrows* the cell of a key, so that a command reads and changes the key in place. A sequence that loses
 * its working buffer first copies its bytes into a string.
 */
import { copyBytes } from '../base/bytes.ts';
import { writeLatin1 } from '../base/latin1.ts';
import { hashOf, hashOfBytes } from './name-hash.ts';

/** The capacity of a working buffer. */
export const SEQUENCE_ELEMENTS_MAX = 640;
export const SEQUENCE_BYTES_MAX: number = 28 * 1024;
/** A command can alternate between this many sequences without copying them again, as SINTER does. */
const BUFFER_COUNT = 8;
/** After this many searches of a sequence of this size, hashing all names is faster than scanning them. */
const INDEXED_FROM = { searches: 8, size: 16 } as const;
const HINT_MASK = 4095;
const MORE = 0x80;

export interface Owner {
  /** Called before the working buffer is taken away. `isNeeded`: whether the owner may be used again. */
  leave(isNeeded: boolean): void;
}

export function lengthAt(bytes: Buffer, at: number): number {
  const first = bytes[at] as number;
  if (first < MORE) return first;
  const second = bytes[at + 1] as number;
  const low = (first - MORE) | ((second & ~MORE) << 7);
  return second < MORE ? low : low | ((bytes[at + 2] as number) << 14);
}

export function lengthBytes(length: number): number {
  return length < 1 << 7 ? 1 : length < 1 << 14 ? 2 : 3;
}

/** Returns the position after the length. */
export function writeLength(bytes: Buffer, from: number, length: number): number {
  let at = from;
  let rest = length;
  for (; rest >= MORE; rest >>>= 7) bytes[at++] = rest | MORE;
  bytes[at] = rest;
  return at + 1;
}

/** Returns the position after the name or value whose length is at `at`. */
export function stringEnd(bytes: Buffer, at: number): number {
  const first = bytes[at] as number;
  if (first < MORE) return at + 1 + first;
  const length = lengthAt(bytes, at);
  return at + lengthBytes(length) + length;
}

/** Positions count from the start of `bytes`. */
export class WorkingBuffer {
  bytes: Buffer;
  start = 0;
  length = 0;
  capacity: number;
  #owner: Owner | null = null;
  #size = 0;
  #hasValues = false;
  /** Whether a borrowed cell has changes that its table has not recorded yet. */
  #isChanged = false;
  /** The positions of the elements, which are valid up to and including the index `#known`. */
  readonly #positions = new Int32Array(SEQUENCE_ELEMENTS_MAX + 1);
  #known = 0;
  #searches = 0;
  /** If set, all positions are known, and so are the hashes of all names. */
  #isIndexed = false;
  readonly #hashes = new Int32Array(SEQUENCE_ELEMENTS_MAX);
  /** By the low bits of a hash: 1 + the index that such an element once had, or 0 if there has been none. */
  readonly #hints = new Uint16Array(HINT_MASK + 1);

  constructor(capacity: number) {
    this.bytes = Buffer.allocUnsafeSlow(capacity);
    this.capacity = capacity;
  }

  /** Call when the buffer holds the owner's bytes. */
  assign(owner: Owner, size: number, hasValues: boolean): this {
    this.#owner = owner;
    this.#size = size;
    this.#hasValues = hasValues;
    this.#isChanged = this.#isIndexed = false;
    this.#known = this.#searches = 0;
    this.#positions[0] = this.start;
    return this;
  }

  /** Takes the buffer from its owner. Its bytes stay readable. */
  release(isNeeded = true): void {
    this.#owner?.leave(isNeeded || this.#isChanged);
    this.#owner = null;
  }

  /** Hands the bytes and their owner over to a buffer of the full capacity. */
  enlarged(): WorkingBuffer {
    const larger = bufferWith('');
    this.copyTo(larger.bytes, 0);
    larger.length = this.length;
    larger.assign(this.#owner as Owner, this.#size, this.#hasValues);
    this.#owner = null;
    return larger;
  }

  isAt(bytes: Buffer, at: number): boolean {
    return bytes === this.bytes && at === this.start;
  }

  copyTo(bytes: Buffer, at: number): void {
    if (this.isAt(bytes, at)) this.#isChanged = false;
    else copyBytes(this.bytes, this.start, this.length, bytes, at);
  }

  toString(): string {
    return this.bytes.latin1Slice(this.start, this.start + this.length);
  }

  // --- Elements --------------------------------------------------------------------------------------------

  /** Returns the position of an element, or of the end. */
  positionOf(index: number): number {
    const positions = this.#positions;
    if (index <= this.#known) return positions[index] as number;
    if (index === this.#size) return this.start + this.length;
    const { bytes } = this;
    const hasValues = this.#hasValues;
    let at = positions[this.#known] as number;
    for (let each = this.#known + 1; each <= index; each++) {
      at = stringEnd(bytes, at);
      if (hasValues) at = stringEnd(bytes, at);
      positions[each] = at;
    }
    this.#known = index;
    return at;
  }

  /** Returns the {@link hashOf} of an element's name. */
  hashAt(index: number): number {
    return this.#isIndexed ? (this.#hashes[index] as number) : this.#hashOfNameAt(this.positionOf(index));
  }

  /** Returns the index of the element with this name, or -1. Names must be distinct. */
  indexOf(name: string): number {
    if (!this.#isIndexed && (++this.#searches < INDEXED_FROM.searches || this.#size < INDEXED_FROM.size))
      return this.#scanFor(name);
    const hash = hashOf(name);
    const index = this.indexOfHash(hash);
    if (index === -1) return -1;
    const at = this.#positions[index] as number;
    const isSame =
      lengthAt(this.bytes, at) === name.length && this.#isNameBefore(stringEnd(this.bytes, at), name);
    return isSame ? index : this.#scanFor(name);
  }

  /** Returns the index of any element whose name has this hash, or -1. */
  indexOfHash(hash: number): number {
    if (!this.#isIndexed) this.#buildIndex();
    const hashes = this.#hashes;
    const size = this.#size;
    const hint = (this.#hints[hash & HINT_MASK] as number) - 1;
    if (hint === -1 || (hint < size && hashes[hint] === hash)) return hint;
    for (let index = 0; index < size; index++) if (hashes[index] === hash) return index;
    return -1;
  }

  /**
   * Replaces the elements from `from` to before `to` with a gap of `bytes` for one element, or for none if
   * that is 0. Returns the gap's position. Call {@link written} when it is filled.
   */
  resize(from: number, to: number, bytes: number): number {
    const start = this.positionOf(from);
    const end = this.positionOf(to);
    const size = this.#size;
    const growth = start + bytes - end;
    const next = bytes === 0 ? from : from + 1;
    if (to < size && growth !== 0) this.bytes.copyWithin(start + bytes, end, this.start + this.length);
    this.length += growth;
    this.#size += next - to;
    this.#isChanged = true;
    if (!this.#isIndexed) {
      if (growth !== 0 || next !== to) this.#known = Math.min(this.#known, from);
      return start;
    }
    const positions = this.#positions;
    if (to === size) positions[next] = end;
    else if (next !== to) {
      positions.copyWithin(next, to, size + 1);
      this.#hashes.copyWithin(next, to, size);
    }
    const last = (this.#known = this.#size);
    if (growth !== 0)
      for (let each = next; each <= last; each++) positions[each] = (positions[each] as number) + growth;
    return start;
  }

  /** `hash`: that of the element's name, if the caller knows it. */
  written(index: number, hash = -1): void {
    if (!this.#isIndexed) return;
    const own = hash === -1 ? this.#hashOfNameAt(this.#positions[index] as number) : hash;
    this.#hashes[index] = own;
    this.#hints[own & HINT_MASK] = index + 1;
  }

  #buildIndex(): void {
    const size = this.#size;
    this.positionOf(Math.max(0, size - 1));
    this.#positions[size] = this.start + this.length;
    this.#known = size;
    this.#isIndexed = true;
    this.#hints.fill(0);
    for (let index = 0; index < size; index++) this.written(index);
  }

  #hashOfNameAt(at: number): number {
    const end = stringEnd(this.bytes, at);
    return hashOfBytes(this.bytes, end - lengthAt(this.bytes, at), end);
  }

  #scanFor(name: string): number {
    const { bytes } = this;
    const { length } = name;
    const size = this.#size;
    const positions = this.#positions;
    const hasValues = this.#hasValues;
    // Compares from the end, because names often share a prefix. An empty name ends with its length.
    const last = length === 0 ? 0 : name.charCodeAt(length - 1);
    const nameBytes = lengthBytes(length) + length;
    for (let index = 0, at = this.start; index < size; index++) {
      const end = stringEnd(bytes, at);
      if (bytes[end - 1] === last && end - at === nameBytes && this.#isNameBefore(end, name)) {
        this.#known = Math.max(this.#known, index);
        return index;
      }
      positions[index + 1] = at = hasValues ? stringEnd(bytes, end) : end;
    }
    this.#known = size;
    return -1;
  }

  #isNameBefore(end: number, name: string): boolean {
    const { bytes } = this;
    for (let left = name.length - 1, at = end - 1; left >= 0; left--, at--)
      if (bytes[at] !== name.charCodeAt(left)) return false;
    return true;
  }
}

const buffers: WorkingBuffer[] = [];
let lastTaken = 0;
const borrower = new WorkingBuffer(0);

/** Takes the next working buffer, and copies a sequence into it. */
export function bufferWith(elements: string): WorkingBuffer {
  lastTaken = (lastTaken + 1) % BUFFER_COUNT;
  const buffer = (buffers[lastTaken] ??= new WorkingBuffer(SEQUENCE_BYTES_MAX));
  buffer.release();
  writeLatin1(buffer.bytes, 0, elements);
  buffer.length = elements.length;
  return buffer;
}

/** Returns a working buffer over the sequence in a cell. Its owner is valid until the next command starts. */
export function borrowCell(bytes: Buffer, start: number, length: number, capacity: number): WorkingBuffer {
  borrower.release();
  borrower.bytes = bytes;
  borrower.start = start;
  borrower.length = length;
  borrower.capacity = capacity;
  return borrower;
}

/** Call before any cell is moved or overwritten. */
export function returnCell(): void {
  borrower.release();
}

/** Call between two commands. Like {@link returnCell}, but copies nothing. */
export function discardBorrower(): void {
  borrower.release(false);
}
