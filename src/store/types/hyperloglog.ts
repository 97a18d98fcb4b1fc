/**
 * HyperLogLogs count distinct elements to within 0.81 %, in 12 KB at most. They are strings, with the same
 * bytes as in Redis, so GET, SET and RESTORE can move them between Redis and kvorum.
 *
 * The lower 14 bits of an element's hash choose one of 16384 registers. A register keeps the length of the
 * longest run of zeros with which the upper 50 bits of its elements began, plus one. Adding an element again
 * changes nothing.
 *
 * ```
 * sketch  := "HYLL"  encoding:u8  0 0 0  cardinality:u64le  registers   cardinality's top bit: out of date
 * dense   (encoding 0) := 16384 registers of 6 bits, the lowest bits of a byte first
 * sparse  (encoding 1) := (00nnnnnn | 01nnnnnn nnnnnnnn | 1vvvvvnn)*   n + 1 registers of 0, of 0, of v + 1
 * ```
 *
 * A sparse sketch becomes dense when it would exceed {@link SPARSE_BYTES_MAX}, or when a value doesn't fit.
 * The order of the opcodes depends on how the registers were raised, so registers are raised in exactly the
 * steps of Redis, to give the same bytes.
 *
 * Only the 8 bytes of the cardinality can differ. In Redis, PFCOUNT stores the cardinality there. Here a read
 * changes nothing: PFCOUNT uses a stored number that is up to date (from a sketch made by Redis), and
 * otherwise computes the cardinality (0.2 ms).
 */
import { Murmur64 } from '../base/murmur.ts';
import { Bytes } from './bytes.ts';
import { byteAt, type PlainString, textOf } from './value.ts';
import { meter } from '../base/meter.ts';

export const REGISTERS = 16_384;
const HEAD_BYTES = 16;
/**
 * Steps for an element, for a byte of an element or of a sparse sketch, and for a pass over all registers.
 */
const ELEMENT_STEPS = 100;
const BYTE_STEPS = 4;
export const REGISTERS_STEPS: number = 8 * REGISTERS;
const DENSE_BYTES: number = HEAD_BYTES + (REGISTERS * 6) / 8;
/** Redis's `hll-sparse-max-bytes`. */
const SPARSE_BYTES_MAX = 3000;
/**
 * Byte offset and mask of the flag that marks the stored cardinality as out of date: the highest bit of its
 * last byte.
 */
const STALE_AT = 15;
const STALE = 0x80;
/** Bits of the hash that don't choose the register. */
const RUN_BITS = 50;
const SEED = 0xadc8_3b19;

const VALUE_MAX = 32;
const VALUE_RUN_MAX = 4;
const ZEROS_SHORT_MAX = 64;

/** An empty sketch: one run of 16384 zeros. */
export const EMPTY_SKETCH: string = `HYLL\x01${'\0'.repeat(HEAD_BYTES - 5)}\x7f\xff`;

/** Whether the string looks like a sketch. The registers are not checked. */
export function isSketch(value: PlainString): boolean {
  if (value.length < HEAD_BYTES || value.slice(0, 4) !== 'HYLL') return false;
  return isDense(value) ? value.length === DENSE_BYTES : byteAt(value, 4) === 1;
}

export function isDense(value: PlainString): boolean {
  return byteAt(value, 4) === 0;
}

// --- Elements ----------------------------------------------------------------------------------------------

/** A register and the value that an element raises it to: `register << 6 | value`. */
export type Mark = number;

const murmur = new Murmur64();

/** The register of an element and the length of the run of zeros in its hash, plus one. */
export function markOf(element: string): Mark {
  meter.work(ELEMENT_STEPS + BYTE_STEPS * element.length);
  murmur.hash(element, 0, SEED);
  const { high, low } = murmur;
  // Checks the remaining 18 bits of the lower half, then the 32 bits of the upper half.
  const lower = low >>> 14;
  const zeros = lower !== 0 ? lowestBit(lower) : high !== 0 ? 18 + lowestBit(high) : RUN_BITS;
  return ((low & (REGISTERS - 1)) << 6) | (zeros + 1);
}

function lowestBit(word: number): number {
  return 31 - Math.clz32(word & -word);
}

// --- Dense -------------------------------------------------------------------------------------------------

export function denseRegister(sketch: PlainString, register: number): number {
  const at = HEAD_BYTES + ((register * 6) >> 3);
  const shift = (register * 6) & 7;
  return ((byteAt(sketch, at) | (byteAt(sketch, at + 1) << 8)) >> shift) & 63;
}

/** Raises registers of a dense sketch and marks its cardinality as out of date. */
export function raiseDense(sketch: Bytes, marks: readonly Mark[]): void {
  meter.work(ELEMENT_STEPS * marks.length);
  for (const mark of marks) {
    const [register, value] = [mark >> 6, mark & 63];
    if (denseRegister(sketch, register) >= value) continue;
    const at = HEAD_BYTES + ((register * 6) >> 3);
    const shift = (register * 6) & 7;
    const word = (sketch.at(at) | (sketch.at(at + 1) << 8)) & ~(63 << shift);
    sketch.set(at, (word | (value << shift)) & 0xff);
    if (shift > 2) sketch.set(at + 1, (word | (value << shift)) >> 8);
  }
  sketch.set(STALE_AT, sketch.at(STALE_AT) | STALE);
}

// --- Sparse ------------------------------------------------------------------------------------------------

const isValue = (opcode: number): boolean => opcode >= 0x80;
const isLong = (opcode: number): boolean => (opcode & 0xc0) === 0x40;
const valueOf = (opcode: number): number => ((opcode >> 2) & 31) + 1;
const valueOpcode = (value: number, run: number): number => 0x80 | ((value - 1) << 2) | (run - 1);

/** Opcode for a run of zeros, one or two bytes. */
function zeroOpcode(run: number): number[] {
  return run > ZEROS_SHORT_MAX ? [0x40 | ((run - 1) >> 8), (run - 1) & 0xff] : [run - 1];
}

/** Number of registers that the opcode at `at` describes. */
function runAt(bytes: Uint8Array, at: number): number {
  const opcode = bytes[at] ?? 0;
  if (isValue(opcode)) return (opcode & 3) + 1;
  return (isLong(opcode) ? ((opcode & 63) << 8) | (bytes[at + 1] ?? 0) : opcode) + 1;
}

/** Calls `visit` for every opcode with its registers' value. False if the number of registers is wrong. */
function visitRuns(bytes: Uint8Array, visit: (first: number, run: number, value: number) => void): boolean {
  meter.work(2 * BYTE_STEPS * bytes.length);
  let first = 0;
  for (let at = HEAD_BYTES; at < bytes.length; ) {
    const opcode = bytes[at] ?? 0;
    const run = runAt(bytes, at);
    if (isValue(opcode)) {
      if (first + run > REGISTERS) return false;
      visit(first, run, valueOf(opcode));
    } else visit(first, run, 0);
    first += run;
    at += isLong(opcode) ? 2 : 1;
  }
  return first === REGISTERS;
}

/** Reusable scratch buffer for modifying sketches of the usual size. */
const SCRATCH = Buffer.alloc(2 * SPARSE_BYTES_MAX);

/**
 * A sparse sketch that is being modified. Only one may exist at a time, because they share a scratch buffer.
 */
export class SparseSketch {
  readonly #bytes: Buffer;
  #length: number;

  constructor(text: string) {
    // Leave spare bytes: adding an element grows the sketch by at most three bytes, and never beyond
    // `SPARSE_BYTES_MAX`.
    meter.work(text.length);
    this.#bytes = text.length + 8 <= SCRATCH.length ? SCRATCH : Buffer.alloc(text.length + 8);
    this.#length = this.#bytes.write(text, 'latin1');
  }

  toString(): string {
    return this.#bytes.toString('latin1', 0, this.#length);
  }

  /** Converts to a dense sketch whose cardinality is out of date. Null if this one is corrupt. */
  toDense(): Bytes | null {
    const bytes = this.#bytes.subarray(0, this.#length);
    const dense = new Bytes();
    dense.write(0, `HYLL\0${bytes.toString('latin1', 5, HEAD_BYTES)}`);
    dense.grow(DENSE_BYTES);
    const marks: Mark[] = [];
    const valid = visitRuns(bytes, (first, run, value) => {
      if (value === 0) return;
      for (let register = first; register < first + run; register++) marks.push((register << 6) | value);
    });
    if (!valid) return null;
    raiseDense(dense, marks);
    return dense;
  }

  /** Raises one register. Returns `full` if a sparse sketch can't hold the new value. */
  raise(mark: Mark): 'raised' | 'same' | 'full' | 'corrupt' {
    const [register, value] = [mark >> 6, mark & 63];
    if (value > VALUE_MAX) return 'full';
    const bytes = this.#bytes;
    // The opcode of the register, the opcode before it, and the first register of the opcode.
    let [at, before, first, run] = [HEAD_BYTES, -1, 0, 0];
    // The scratch buffer is reused, so clear the byte after the end, which an earlier sketch may have left.
    bytes[this.#length] = 0;
    for (; at < this.#length; first += run) {
      run = runAt(bytes, at);
      if (register < first + run) break;
      before = at;
      at += isLong(bytes[at] ?? 0) ? 2 : 1;
    }
    meter.work(BYTE_STEPS * at);
    if (run === 0 || at >= this.#length) return 'corrupt';
    const opcode = bytes[at] ?? 0;
    const there = isValue(opcode) ? valueOf(opcode) : 0;
    if (there >= value) return 'same';
    if (run === 1 && !isLong(opcode)) bytes[at] = valueOpcode(value, 1);
    else {
      const [left, right] = [register - first, first + run - 1 - register];
      const split = (registers: number): number[] =>
        registers === 0 ? [] : there > 0 ? [valueOpcode(there, registers)] : zeroOpcode(registers);
      const opcodes = [...split(left), valueOpcode(value, 1), ...split(right)];
      const old = isLong(opcode) ? 2 : 1;
      const growth = opcodes.length - old;
      if (growth > 0 && this.#length + growth > SPARSE_BYTES_MAX) return 'full';
      bytes.copyWithin(at + opcodes.length, at + old, this.#length);
      bytes.set(opcodes, at);
      this.#length += growth;
    }
    this.#join(before === -1 ? HEAD_BYTES : before);
    this.makeStale();
    return 'raised';
  }

  /** Marks the cardinality as out of date. */
  makeStale(): void {
    this.#bytes[STALE_AT] = (this.#bytes[STALE_AT] ?? 0) | STALE;
  }

  /** Merges adjacent runs with the same value among the next five opcodes. */
  #join(from: number): void {
    const bytes = this.#bytes;
    let at = from;
    for (let left = 5; left > 0 && at < this.#length; left--) {
      const opcode = bytes[at] ?? 0;
      const next = bytes[at + 1] ?? 0;
      if (isValue(opcode) && at + 1 < this.#length && isValue(next) && valueOf(opcode) === valueOf(next)) {
        const run = runAt(bytes, at) + runAt(bytes, at + 1);
        if (run <= VALUE_RUN_MAX) {
          bytes[at + 1] = valueOpcode(valueOf(opcode), run);
          bytes.copyWithin(at, at + 1, this.#length);
          this.#length--;
          continue;
        }
      }
      at += isLong(opcode) ? 2 : 1;
    }
  }
}

// --- Counting ----------------------------------------------------------------------------------------------

/** Raises `registers` to the values in the sketch. Returns false if the sketch is corrupt. */
export function mergeInto(registers: Uint8Array, sketch: PlainString): boolean {
  const bytes = Buffer.from(textOf(sketch), 'latin1');
  if (isDense(sketch)) {
    meter.work(REGISTERS_STEPS);
    for (let register = 0, at = HEAD_BYTES; register < REGISTERS; register += 4, at += 3) {
      // Four registers take three bytes.
      const word = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16);
      for (let index = 0; index < 4; index++) {
        const value = (word >> (6 * index)) & 63;
        if (value > (registers[register + index] ?? 0)) registers[register + index] = value;
      }
    }
    return true;
  }
  return visitRuns(bytes, (first, run, value) => {
    if (value === 0) return;
    for (let register = first; register < first + run; register++)
      if (value > (registers[register] ?? 0)) registers[register] = value;
  });
}

/** The stored cardinality. Null if it is out of date. */
export function cachedCardinality(sketch: PlainString): bigint | null {
  if ((byteAt(sketch, STALE_AT) & STALE) !== 0) return null;
  return Buffer.from(sketch.slice(8, HEAD_BYTES), 'latin1').readBigUInt64LE();
}

/** Approximate number of distinct elements. Null if the sketch is corrupt. */
export function cardinalityOf(sketch: PlainString): number | bigint | null {
  const counts = new Uint32Array(64);
  if (isDense(sketch)) {
    const registers = new Uint8Array(REGISTERS);
    mergeInto(registers, sketch);
    return cardinality(registers);
  }
  const valid = visitRuns(Buffer.from(textOf(sketch), 'latin1'), (_, run, value) => {
    counts[value] = (counts[value] ?? 0) + run;
  });
  return valid ? estimate(counts) : null;
}

export function cardinality(registers: Uint8Array): number | bigint {
  meter.work(REGISTERS_STEPS);
  const counts = new Uint32Array(64);
  for (const value of registers) counts[value] = (counts[value] ?? 0) + 1;
  return estimate(counts);
}

/** 0.5 / ln 2. */
const ALPHA = 0.7213475204444817;
/** Redis's result when the registers give an estimate that does not fit into a signed 64-bit integer. */
const NO_ESTIMATE = -(2n ** 63n);

/**
 * Estimates the cardinality from the number of registers with each value. See Otmar Ertl, "New cardinality
 * estimation algorithms for HyperLogLog sketches", arXiv:1702.01284, algorithm 6.
 */
function estimate(counts: Uint32Array): number | bigint {
  const of = (value: number): number => counts[value] ?? 0;
  let z = REGISTERS * tau((REGISTERS - of(RUN_BITS + 1)) / REGISTERS);
  for (let value = RUN_BITS; value >= 1; value--) z = (z + of(value)) * 0.5;
  z += REGISTERS * sigma(of(0) / REGISTERS);
  const result = Math.round((ALPHA * REGISTERS * REGISTERS) / z);
  if (result >= 2 ** 63) return NO_ESTIMATE;
  return Number.isSafeInteger(result) ? result : BigInt(result);
}

function sigma(of: number): number {
  if (of === 1) return Infinity;
  let [x, y, z, last] = [of, 1, of, -1];
  while (last !== z) {
    x *= x;
    last = z;
    z += x * y;
    y += y;
  }
  return z;
}

function tau(of: number): number {
  if (of === 0 || of === 1) return 0;
  let [x, y, z, last] = [of, 1, 1 - of, -1];
  while (last !== z) {
    x = Math.sqrt(x);
    last = z;
    y *= 0.5;
    z -= (1 - x) * (1 - x) * y;
  }
  return z / 3;
}
