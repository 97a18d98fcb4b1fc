/** Commands that work on the bits of strings. Bit 0 is the most significant bit of the first byte. */
import type { DataCommand, Run } from '../command.ts';
import { removeKey } from '../context.ts';
import { rejectWith, SYNTAX_ERROR, WRONG_TYPE } from '../errors.ts';
import { editString, stringOf } from './in-place.ts';
import { integerArgument, clampedArgument } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { clampInteger } from '../base/integer.ts';
import { keysAt } from '../key-specs.ts';
import { allUnderKeys } from '../scripts/costs.ts';
import { Bytes, CHUNK_BYTES } from '../types/bytes.ts';
import { byteAt, isString, MAX_STRING_BYTES, plainOf, type PlainString } from '../types/value.ts';
import { hasNewOptions, followsRedis8 } from '../entry-format.ts';
import { meter } from '../base/meter.ts';
import { growsTo, rebuiltValues, wholeValues } from '../estimate.ts';
import { VISIT_STEPS } from '../base/steps.ts';

export const BAD_BIT_OFFSET = 'ERR bit offset is not an integer or out of range';
/** Steps to fetch a chunk, and to count, search or combine one of its bytes. */
const CHUNK_STEPS = 200;
const BYTE_STEPS = 1;

const BAD_BIT = 'ERR bit is not an integer or out of range';
/**
 * Redis's maximum string length in bits; offsets must be lower. The highest offsets lie beyond kvorum's own
 * maximum string length, and bits there read as 0.
 */
export const BITS_MAX: number = 8 * 512 * 1024 * 1024;

// --- Single bits -------------------------------------------------------------------------------------------

function parseBitOffset(text: string | undefined): number {
  const offset = clampedArgument(text, BAD_BIT_OFFSET);
  return offset < 0 || offset >= BITS_MAX ? rejectWith(BAD_BIT_OFFSET) : offset;
}

function bitAt(value: PlainString, offset: number): number {
  return (byteAt(value, Math.floor(offset / 8)) >> (7 - (offset % 8))) & 1;
}

const runSetBit: Run = (context, args, reply) => {
  const [, key = '', position = '', text = ''] = args;
  const offset = parseBitOffset(position);
  if (offset >= 8 * MAX_STRING_BYTES) rejectWith(BAD_BIT_OFFSET);
  if (text !== '0' && text !== '1') rejectWith(BAD_BIT);
  const entry = context.keyspace.getForWrite(key, context.now);
  const held = entry?.value ?? '';
  if (!isString(held)) rejectWith(WRONG_TYPE);
  const value = plainOf(held);
  const before = bitAt(value, offset);
  const index = Math.floor(offset / 8);
  if (before !== Number(text) || index >= value.length) {
    const flipped = byteAt(value, index) ^ (before === Number(text) ? 0 : 0x80 >> (offset % 8));
    editString(context, key, entry, index + 1, (bytes) => bytes.set(index, flipped));
    context.notify('$', 'setbit', key);
  }
  reply.integer(before);
};

const runGetBit: Run = (context, args, reply) => {
  const offset = parseBitOffset(args[2]);
  const value = context.keyspace.get(args[1] ?? '', context.now)?.value ?? '';
  if (isString(value)) reply.integer(bitAt(plainOf(value), offset));
  else reply.error(WRONG_TYPE);
};

// --- Counting and finding ----------------------------------------------------------------------------------

/** The bits `[from, to)`, counted from the start of the string. */
interface BitRange {
  readonly from: number;
  readonly to: number;
}

/**
 * Converts the inclusive range from `first` to `last`, in units of `bits` bits, to a bit range. Negative
 * positions count from the end.
 */
function bitRange(first: number, last: number, length: number, bits: number): BitRange {
  const units = (8 * length) / bits;
  const from = Math.max(0, first < 0 ? units + first : first);
  const to = Math.min(units, Math.max(0, last < 0 ? units + last : last) + 1);
  return { from: from * bits, to: to * bits };
}

/** Returns the size in bits of the unit BYTE (the default) or BIT. */
function parseUnit(word = 'byte'): 1 | 8 {
  const unit = word.toLowerCase();
  return unit === 'bit' ? 1 : unit === 'byte' ? 8 : rejectWith(SYNTAX_ERROR);
}

const BITS_OF_BYTE: Uint8Array = Uint8Array.from({ length: 256 }, (_, byte) => {
  let count = 0;
  for (let rest = byte; rest > 0; rest >>= 1) count += rest & 1;
  return count;
});

/** Counts the set bits in the bytes `[from, to)` of a chunk. */
function countOnes(chunk: Buffer, from: number, to: number): number {
  let count = 0;
  let at = from;
  for (; at < to && at % 4 !== 0; at++) count += BITS_OF_BYTE[chunk[at] ?? 0] ?? 0;
  const words = wordsOf(chunk);
  for (; at + 4 <= to; at += 4) {
    // Parallel bit count: sums adjacent bits, then pairs, then nibbles, then all four bytes.
    let word = words[at >> 2] ?? 0;
    word -= (word >>> 1) & 0x5555_5555;
    word = (word & 0x3333_3333) + ((word >>> 2) & 0x3333_3333);
    count += Math.imul((word + (word >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
  }
  for (; at < to; at++) count += BITS_OF_BYTE[chunk[at] ?? 0] ?? 0;
  return count;
}

/**
 * Reused buffer for chunks of JavaScript strings. Allocating one per chunk would cost more than all the other
 * work.
 */
const COPY: Buffer = Buffer.alloc(CHUNK_BYTES);

/**
 * Returns a chunk of the string, padded with zeros; `null` if the chunk is all zeros. The buffer is valid
 * until the next call.
 */
function chunkOf(value: PlainString, at: number): Buffer | null {
  meter.progress(CHUNK_BYTES);
  if (typeof value !== 'string') return value.chunk(at);
  const piece = value.slice(at * CHUNK_BYTES, (at + 1) * CHUNK_BYTES);
  if (piece.length === 0) return null;
  COPY.write(piece, 0, 'latin1');
  return COPY.fill(0, piece.length);
}

/**
 * Calls `visit` for each chunk that overlaps the byte range `[from, to)`, until `visit` returns false. Passes
 * the start and end of the overlap within the chunk, and the chunk's offset in the string.
 */
function visitChunks(
  value: PlainString,
  from: number,
  to: number,
  visit: (chunk: Buffer | null, from: number, to: number, start: number) => boolean | void,
): void {
  for (let at = Math.floor(from / CHUNK_BYTES); at * CHUNK_BYTES < to; at++) {
    const start = at * CHUNK_BYTES;
    const [first, last] = [Math.max(0, from - start), Math.min(CHUNK_BYTES, to - start)];
    // Zeros cost the same, because only some nodes may have allocated them.
    meter.work(CHUNK_STEPS + BYTE_STEPS * (last - first));
    if (visit(chunkOf(value, at), first, last, start) === false) return;
  }
}

/** Mask that selects the bits of a byte from position `bit` to the end. */
const maskFrom = (bit: number): number => 0xff >> bit;

function countBits(value: PlainString, { from, to }: BitRange): number {
  if (from >= to) return 0;
  const [first, last] = [Math.floor(from / 8), Math.floor(to / 8)];
  let count = 0;
  visitChunks(value, first, last, (chunk, start, end) => {
    if (chunk !== null) count += countOnes(chunk, start, end);
  });
  // Subtract the bits before the range in its first byte, and add the bits of the range in its last byte.
  count -= BITS_OF_BYTE[byteAt(value, first) & ~maskFrom(from % 8)] ?? 0;
  return count + (BITS_OF_BYTE[byteAt(value, last) & ~maskFrom(to % 8)] ?? 0);
}

const runBitCount: Run = (context, args, reply) => {
  const [, key = '', start, end = hasNewOptions(context) ? '-1' : undefined, unit] = args;
  if (followsRedis8(context) && start !== undefined) {
    if (args.length > 5) rejectWith(SYNTAX_ERROR);
    // Redis 8 validates the range even if the key is missing.
    integerArgument(start);
    integerArgument(end);
    parseUnit(unit);
  }
  const value = context.keyspace.get(key, context.now)?.value;
  if (value === undefined) return reply.integer(0);
  if (!isString(value)) rejectWith(WRONG_TYPE);
  if (start === undefined) return reply.integer(countBits(plainOf(value), { from: 0, to: 8 * value.length }));
  if (end === undefined || args.length > 5) rejectWith(SYNTAX_ERROR);
  const [from, to] = [integerArgument(start), integerArgument(end)];
  if (from < 0 && to < 0 && from > to) return reply.integer(0);
  const range = bitRange(clampInteger(from), clampInteger(to), value.length, parseUnit(unit));
  reply.integer(countBits(plainOf(value), range));
};

/** Returns the first bit of the range that equals `bit`; -1 if there is none. */
function findBit(value: PlainString, bit: number, { from, to }: BitRange): number {
  const skipped = bit === 1 ? 0 : 0xff;
  let found = -1;
  visitChunks(value, Math.floor(from / 8), Math.ceil(to / 8), (chunk, start, end, before) => {
    if (chunk === null && bit === 1) return true;
    const words = chunk === null ? null : wordsOf(chunk);
    for (let at = start; at < end; at++) {
      if (words !== null && at % 4 === 0) while (at + 4 < end && words[at >> 2] === bit - 1) at += 4;
      const byte = chunk === null ? 0 : chunk[at];
      if (byte === skipped) continue;
      let candidates = (byte ?? 0) ^ skipped;
      if (8 * (before + at) < from) candidates &= maskFrom(from % 8);
      if (candidates === 0) continue;
      found = 8 * (before + at) + Math.clz32(candidates) - 24;
      return false;
    }
    return true;
  });
  return found < to ? found : -1;
}

/** Parses the range of BITPOS. */
function parsePositions(args: readonly string[]): { first: number; last: number; bits: number } {
  if (args.length > 6) rejectWith(SYNTAX_ERROR);
  const first = clampedArgument(args[3] ?? '0');
  const bits = parseUnit(args[5]);
  const last = clampedArgument(args[4] ?? '-1');
  return { first, last, bits };
}

const runBitPos: Run = (context, args, reply) => {
  const [, key = '', text = '', , end] = args;
  const bit = integerArgument(text);
  if (bit !== 0 && bit !== 1) rejectWith('ERR The bit argument must be 1 or 0.');
  // Redis 7.0 looks up the key before it parses the range.
  const parsed = followsRedis8(context) ? parsePositions(args) : null;
  const value = context.keyspace.get(key, context.now)?.value;
  if (value === undefined) {
    // A missing key counts as an infinite string of zeros.
    reply.integer(bit === 1 ? -1 : 0);
    return;
  }
  if (!isString(value)) rejectWith(WRONG_TYPE);
  const { first, last, bits } = parsed ?? parsePositions(args);
  const range = bitRange(first, last, value.length, bits);
  if (range.from >= range.to) return reply.integer(-1);
  const found = findBit(plainOf(value), bit, range);
  // If no end was specified, the search includes the implicit zeros after the string.
  reply.integer(found === -1 && bit === 0 && end === undefined ? range.to : found);
};

// --- Whole bitmaps -----------------------------------------------------------------------------------------

type BitOperation = 'and' | 'or' | 'xor' | 'not';

const OPERATIONS: ReadonlySet<string> = new Set<BitOperation>(['and', 'or', 'xor', 'not']);

/** Combines the sources bit by bit. Shorter sources are padded with zeros. */
function combine(operation: BitOperation, sources: readonly PlainString[]): Bytes {
  const result = new Bytes();
  const length = sources.reduce((longest, source) => Math.max(longest, source.length), 0);
  meter.charge(length);
  result.grow(length);
  for (let at = 0; at * CHUNK_BYTES < length; at++) {
    let into: Int32Array | null = null;
    for (const source of sources) {
      const chunk = chunkOf(source, at);
      meter.progress(chunk === null ? VISIT_STEPS : BYTE_STEPS * CHUNK_BYTES);
      if (chunk === null) {
        // A chunk of zeros makes an AND zero, and has no effect on an OR or XOR.
        if (operation === 'or' || operation === 'xor') continue;
        into?.fill(0);
        if (operation === 'and') break;
      }
      if (into === null) {
        into = wordsOf(result.writable(at));
        if (chunk !== null) into.set(wordsOf(chunk));
      } else if (chunk !== null) merge(operation, into, wordsOf(chunk));
    }
    if (operation !== 'not' || into === null) continue;
    for (let index = 0; index < into.length; index++) into[index] = ~(into[index] ?? 0);
    // Bytes after the end of the string must stay zero.
    result.writable(at).fill(0, Math.min(CHUNK_BYTES, length - at * CHUNK_BYTES));
  }
  return result;
}

function merge(operation: BitOperation, into: Int32Array, words: Int32Array): void {
  const { length } = into;
  if (operation === 'and') for (let at = 0; at < length; at++) into[at] = (into[at] ?? 0) & (words[at] ?? 0);
  else if (operation === 'or')
    for (let at = 0; at < length; at++) into[at] = (into[at] ?? 0) | (words[at] ?? 0);
  else for (let at = 0; at < length; at++) into[at] = (into[at] ?? 0) ^ (words[at] ?? 0);
}

function wordsOf(chunk: Buffer): Int32Array {
  return new Int32Array(chunk.buffer, chunk.byteOffset, CHUNK_BYTES / 4);
}

/**
 * Computes 32 bits of the result from three masks: the bits that are set in the first source, in at least one
 * other source, and in at least two other sources.
 */
type Selection = (first: number, any: number, several: number) => number;

const SELECTIONS: ReadonlyMap<string, Selection> = new Map<string, Selection>([
  ['diff', (first, any) => first & ~any],
  ['diff1', (first, any) => ~first & any],
  ['andor', (first, any) => first & any],
  ['one', (first, any, several) => (first ^ any) & ~several],
]);

const ANY = new Int32Array(CHUNK_BYTES / 4);
const SEVERAL = new Int32Array(CHUNK_BYTES / 4);
const ZEROS = new Int32Array(CHUNK_BYTES / 4);

function select(selection: Selection, [first = '', ...others]: readonly PlainString[]): Bytes {
  const result = new Bytes();
  result.grow(others.reduce((longest, source) => Math.max(longest, source.length), first.length));
  meter.charge(result.length);
  for (let at = 0; at * CHUNK_BYTES < result.length; at++) {
    const found = tally(others, at);
    const chunk = chunkOf(first, at);
    if (chunk === null && !found) continue;
    const words = chunk === null ? ZEROS : wordsOf(chunk);
    const into = wordsOf(result.writable(at));
    for (let index = 0; index < into.length; index++)
      into[index] = selection(words[index] ?? 0, ANY[index] ?? 0, SEVERAL[index] ?? 0);
  }
  return result;
}

/**
 * Fills {@link ANY} and {@link SEVERAL} from one chunk of each source. Returns false if no source has that
 * chunk.
 */
function tally(sources: readonly PlainString[], at: number): boolean {
  ANY.fill(0);
  SEVERAL.fill(0);
  let found = false;
  for (const source of sources) {
    const chunk = chunkOf(source, at);
    meter.progress(chunk === null ? VISIT_STEPS : BYTE_STEPS * CHUNK_BYTES);
    if (chunk === null) continue;
    found = true;
    const words = wordsOf(chunk);
    for (let index = 0; index < words.length; index++) {
      const word = words[index] ?? 0;
      const before = ANY[index] ?? 0;
      SEVERAL[index] = (SEVERAL[index] ?? 0) | (before & word);
      ANY[index] = before | word;
    }
  }
  return found;
}

const runBitOp: Run = (context, args, reply) => {
  const [, name = '', to = '', ...keys] = args;
  const operation = name.toLowerCase();
  const selection = hasNewOptions(context) ? SELECTIONS.get(operation) : undefined;
  if (selection === undefined && !OPERATIONS.has(operation)) rejectWith(SYNTAX_ERROR);
  if (selection !== undefined && operation !== 'one' && keys.length < 2)
    rejectWith(`ERR BITOP ${name.toUpperCase()} must be called with at least two source keys.`);
  if (operation === 'not' && keys.length !== 1)
    rejectWith('ERR BITOP NOT must be called with a single source key.');
  const { keyspace, now } = context;
  const sources: PlainString[] = [];
  for (const key of keys) {
    const value = keyspace.readInWrite(key, now)?.value ?? '';
    if (!isString(value)) rejectWith(WRONG_TYPE);
    sources.push(plainOf(value));
  }
  const longest = sources.reduce((most, { length }) => Math.max(most, length), 0);
  const chunks = Math.ceil(longest / CHUNK_BYTES);
  for (const { length } of sources) meter.work(VISIT_STEPS * chunks + BYTE_STEPS * (length + CHUNK_BYTES));
  meter.work(BYTE_STEPS * longest);
  const result =
    selection === undefined ? combine(operation as BitOperation, sources) : select(selection, sources);
  const existed = keyspace.getForWrite(to, now) !== undefined;
  if (result.length > 0) {
    keyspace.set(to, stringOf(result), 0);
    context.notify('$', 'set', to);
  } else if (existed) removeKey(context, to);
  reply.integer(result.length);
};

// --- The table ---------------------------------------------------------------------------------------------

export const bitmapCommands: readonly DataCommand[] = commandsOf('bitmap', [
  {
    name: 'setbit',
    direct: 'checked',
    estimate: growsTo(2, 1 / 512),
    arity: 4,
    flags: ['write', 'denyoom'],
    usage: '<key> <offset> <value>',
    summary: 'Sets or clears the bit at an offset of a string and returns its previous value',
    since: '2.2.0',
    complexity: 'O(1)',
    run: runSetBit,
  },
  {
    name: 'getbit',
    arity: 3,
    flags: ['readonly', 'fast'],
    usage: '<key> <offset>',
    summary: 'Returns the bit at an offset of a string',
    since: '2.2.0',
    complexity: 'O(1)',
    run: runGetBit,
  },
  {
    name: 'bitcount',
    estimate: wholeValues,
    arity: -2,
    flags: ['readonly'],
    scriptSteps: allUnderKeys,
    newOption: (args) => (args.length === 3 ? 'a start and no end' : null),
    usage: '<key> [<start> [<end> [BYTE|BIT]]]',
    summary: 'Counts the set bits of a string or of a part of it',
    since: '2.6.0',
    complexity: 'O(N) where N is the number of bytes',
    run: runBitCount,
  },
  {
    name: 'bitpos',
    estimate: wholeValues,
    arity: -3,
    flags: ['readonly'],
    scriptSteps: allUnderKeys,
    usage: '<key> <bit> [<start> [<end> [BYTE|BIT]]]',
    summary: 'Finds the first set or clear bit of a string or of a part of it',
    since: '2.8.7',
    complexity: 'O(N) where N is the number of bytes',
    run: runBitPos,
  },
  {
    name: 'bitop',
    estimate: rebuiltValues,
    arity: -4,
    flags: ['write', 'denyoom'],
    keys: { first: 2, last: -1, step: 1 },
    keySpecs: [keysAt(2, 'OW update'), keysAt(3, 'RO access', 0)],
    scriptSteps: allUnderKeys,
    newOption: ([, name = '']) => (SELECTIONS.has(name.toLowerCase()) ? name.toUpperCase() : null),
    usage: 'AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE <destkey> <key> [<key> ...]',
    summary: 'Combines strings bit by bit and stores the result in a key',
    since: '2.6.0',
    complexity: 'O(N) where N is the number of bytes of all strings',
    run: runBitOp,
  },
]);
