/**
 * BITFIELD: integers of any width at any bit offset of a string, most significant bit first. Fields of up to
 * 40 bits are handled as JavaScript numbers, wider fields as BigInts.
 */
import type { DataCommand, Run } from '../command.ts';
import { rejectWith, SYNTAX_ERROR, WRONG_TYPE } from '../errors.ts';
import { replyIntegerOrNull } from '../reply.ts';
import { editString } from './in-place.ts';
import { type Integer, multiplyIntegers, parseInteger } from '../base/integer.ts';
import { keyReference, type KeyReference, keysAt } from '../key-specs.ts';
import type { Bytes } from '../types/bytes.ts';
import { byteAt, isString, MAX_STRING_BYTES, plainOf, type PlainString } from '../types/value.ts';
import { BAD_BIT_OFFSET, BITS_MAX } from './bitmaps.ts';
import { OptionReader } from './option-reader.ts';
import { commandsOf } from './rows.ts';
import { meter, OBJECT_BYTES } from '../base/meter.ts';

const BAD_TYPE =
  'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.';
/**
 * Widest field that is handled as a number. With up to 7 preceding bits in its first byte it spans at most 48
 * bits, which a double represents exactly.
 */
const NUMBER_BITS_MAX = 40;
/**
 * Largest magnitude to which a number of {@link NUMBER_BITS_MAX} bits can be added without losing precision.
 */
const NUMBER_MAX = 2 ** 52;
/** Steps to parse an argument, and its share of the operation. */
const ARGUMENT_STEPS = 150;

/** The powers of two, which `**` takes ten times as long to compute. */
const POWERS: Float64Array = Float64Array.from({ length: NUMBER_BITS_MAX + 1 }, (_, bits) => 2 ** bits);

function power(bits: number): number {
  return POWERS[bits] as number;
}

type Overflow = 'wrap' | 'sat' | 'fail';

interface Field {
  readonly signed: boolean;
  readonly bits: number;
  /** Position of the field's first bit. */
  readonly offset: number;
}

type Operation = { readonly field: Field } & (
  | { readonly kind: 'get' }
  | { readonly kind: 'set' | 'incrby'; readonly operand: Integer; readonly overflow: Overflow }
);

// --- Arguments ---------------------------------------------------------------------------------------------

/** Parses the type and the offset of a field. */
function parseField(type: string, position: string): Field {
  const signed = type.startsWith('i');
  const bits = parseInteger(type.slice(1));
  if ((!signed && !type.startsWith('u')) || bits === undefined || bits < 1 || bits > (signed ? 64 : 63))
    rejectWith(BAD_TYPE);
  const counted = position.startsWith('#');
  const number = parseInteger(counted ? position.slice(1) : position);
  if (number === undefined) rejectWith(BAD_BIT_OFFSET);
  // Uses 64-bit arithmetic, as Redis does, so a product that overflows wraps around.
  const offset = counted
    ? (multiplyIntegers(number, bits) ?? BigInt.asIntN(64, BigInt(number) * BigInt(bits)))
    : number;
  if (offset < 0 || offset >= BITS_MAX) rejectWith(BAD_BIT_OFFSET);
  return { signed, bits: Number(bits), offset: Number(offset) };
}

/** Parses the operations that follow the key. */
function parseOperations(args: readonly string[]): Operation[] {
  meter.require(OBJECT_BYTES * args.length);
  meter.work(ARGUMENT_STEPS * args.length);
  const operations: Operation[] = [];
  let overflow: Overflow = 'wrap';
  const reader = new OptionReader(args, 2);
  while (reader.left > 0) {
    const kind = reader.word();
    if (kind === 'overflow' && reader.left >= 1) {
      const word = reader.word();
      if (word !== 'wrap' && word !== 'sat' && word !== 'fail')
        rejectWith('ERR Invalid OVERFLOW type specified');
      overflow = word;
    } else if ((kind === 'set' || kind === 'incrby') && reader.left >= 3) {
      const field = parseField(reader.value(), reader.value());
      operations.push({ kind, field, operand: reader.integer(), overflow });
      if (endOf(field) > MAX_STRING_BYTES) rejectWith(BAD_BIT_OFFSET);
    } else if (kind === 'get') operations.push({ kind, field: parseField(reader.value(), reader.value()) });
    else rejectWith(SYNTAX_ERROR);
  }
  return operations;
}

/** Minimum length of a string that holds the field, in bytes. */
function endOf({ offset, bits }: Field): number {
  return Math.floor((offset + bits - 1) / 8) + 1;
}

// --- Fields ------------------------------------------------------------------------------------------------

function readField(value: PlainString, { signed, bits, offset }: Field): Integer {
  if (bits <= NUMBER_BITS_MAX) return readNumber(value, offset, bits, signed);
  // Read in two parts: the lower 32 bits, and the remaining upper bits.
  const upper = bits - 32;
  const high = BigInt(readNumber(value, offset, upper, signed));
  return (high << 32n) + BigInt(readNumber(value, offset + upper, 32, false));
}

function readNumber(value: PlainString, offset: number, bits: number, signed: boolean): number {
  let at = Math.floor(offset / 8);
  const leadingBits = offset - 8 * at;
  let number = byteAt(value, at) & (0xff >> leadingBits);
  let read = 8 - leadingBits;
  for (; read < bits; read += 8) number = number * 256 + byteAt(value, ++at);
  number = Math.floor(number / power(read - bits));
  return signed && number >= power(bits - 1) ? number - power(bits) : number;
}

function writeField(bytes: Bytes, { bits, offset }: Field, number: Integer): void {
  if (typeof number === 'bigint') {
    const rest = BigInt.asUintN(bits, number);
    const upper = bits - 32;
    writeNumber(bytes, offset, upper, Number(rest >> 32n));
    writeNumber(bytes, offset + upper, 32, Number(rest & 0xffff_ffffn));
  } else writeNumber(bytes, offset, bits, number < 0 ? number + power(bits) : number);
}

function writeNumber(bytes: Bytes, offset: number, bits: number, number: number): void {
  const last = Math.floor((offset + bits - 1) / 8);
  let rest = number;
  let left = bits;
  let trailingBits = 8 * (last + 1) - offset - bits;
  for (let at = last; left > 0; at--) {
    const count = Math.min(left, 8 - trailingBits);
    const mask = (1 << count) - 1;
    bytes.set(at, (bytes.at(at) & ~(mask << trailingBits)) | ((rest & mask) << trailingBits));
    rest = Math.floor(rest / (1 << count));
    left -= count;
    trailingBits = 0;
  }
}

function isExact(number: Integer): number is number {
  return typeof number === 'number' && Math.abs(number) <= NUMBER_MAX;
}

/**
 * Returns `before + by`, wrapped or saturated to fit the field. Returns null if the sum overflows under
 * OVERFLOW FAIL.
 */
function fitted(field: Field, before: Integer, by: Integer, overflow: Overflow): Integer | null {
  const { signed, bits } = field;
  // For SET, `before` is the client's operand rather than the field's value, so it can be of any size.
  if (bits > NUMBER_BITS_MAX || !isExact(before) || !isExact(by) || (!signed && before < 0)) {
    const result = fittedBig(field, BigInt(before), BigInt(by), overflow);
    return result === null || bits > NUMBER_BITS_MAX ? result : Number(result);
  }
  const size = power(bits);
  const max = signed ? size / 2 - 1 : size - 1;
  const min = signed ? -size / 2 : 0;
  const sum = before + by;
  if (sum >= min && sum <= max) return sum;
  switch (overflow) {
    case 'fail':
      return null;
    case 'sat':
      return sum > max ? max : min;
    case 'wrap': {
      const wrapped = ((sum % size) + size) % size;
      return wrapped > max ? wrapped - size : wrapped;
    }
  }
}

/**
 * Like `fitted`, but with Redis's 64-bit arithmetic, which makes a difference in two cases:
 * - SET on an unsigned field treats its operand as unsigned, so -1 counts as too large.
 * - The distance to the maximum can itself overflow, so the most negative 64-bit numbers also count as too
 *   large for a narrow field.
 */
function fittedBig({ signed, bits }: Field, before: bigint, by: bigint, overflow: Overflow): bigint | null {
  const value = signed ? before : BigInt.asUintN(64, before);
  const max = (1n << BigInt(signed ? bits - 1 : bits)) - 1n;
  const min = signed ? -max - 1n : 0n;
  const up = BigInt.asIntN(64, max - value);
  const down = BigInt.asIntN(64, min - value);
  const narrow = signed && bits < 64;
  const over = value > max || (by > up && (narrow || (by > 0n && value >= 0n)));
  const under = value < min || (by < down && (narrow || (by < 0n && (!signed || value < 0n))));
  if (!over && !under) return value + by;
  switch (overflow) {
    case 'fail':
      return null;
    case 'sat':
      return over ? max : min;
    case 'wrap':
      return signed ? BigInt.asIntN(bits, value + by) : BigInt.asUintN(bits, value + by);
  }
}

/** Returns the field's value after a SET or INCRBY operation; null if the operation fails. */
function resultOf(
  operation: Operation & { readonly kind: 'set' | 'incrby' },
  before: Integer,
): Integer | null {
  const { kind, field, operand, overflow } = operation;
  return kind === 'set' ? fitted(field, operand, 0, overflow) : fitted(field, before, operand, overflow);
}

function differ(one: Integer, other: Integer): boolean {
  return typeof one === typeof other ? one !== other : BigInt(one) !== BigInt(other);
}

// --- The commands ------------------------------------------------------------------------------------------

/** Whether the operations change the value, apart from its length. */
function changes(value: PlainString, operations: readonly Operation[]): boolean {
  return operations.some((operation) => {
    if (operation.kind === 'get') return false;
    const before = readField(value, operation.field);
    const result = resultOf(operation, before);
    return result !== null && differ(result, before);
  });
}

function runBitField(readOnly: boolean): Run {
  return (context, args, reply) => {
    const [, key = ''] = args;
    const operations = parseOperations(args);
    let length = 0;
    for (const operation of operations)
      if (operation.kind !== 'get') length = Math.max(length, endOf(operation.field));
    if (readOnly && length > 0) rejectWith('ERR BITFIELD_RO only supports the GET subcommand');
    const { keyspace, now } = context;
    const entry = readOnly
      ? keyspace.get(key, now)
      : length === 0
        ? keyspace.readInWrite(key, now)
        : keyspace.getForWrite(key, now);
    const held = entry?.value ?? '';
    if (!isString(held)) rejectWith(WRONG_TYPE);
    const value = plainOf(held);
    const grows = length > value.length;
    const replies: (Integer | null)[] = [];
    const run = (current: PlainString, bytes: Bytes | null): number => {
      let written = 0;
      for (const operation of operations) {
        const before = readField(current, operation.field);
        if (operation.kind === 'get') {
          replies.push(before);
          continue;
        }
        const result = resultOf(operation, before);
        replies.push(operation.kind === 'set' && result !== null ? before : result);
        if (result === null) continue;
        if (grows || differ(result, before)) written++;
        if (bytes !== null) writeField(bytes, operation.field, result);
      }
      return written;
    };
    let written = 0;
    if (grows || changes(value, operations)) {
      editString(context, key, entry, length, (bytes) => {
        bytes.grow(length);
        written = run(bytes, bytes);
      });
    } else run(value, null);
    if (written > 0) context.notify('$', 'setbit', key);
    reply.array(replies.length);
    for (const number of replies) replyIntegerOrNull(reply, number);
  };
}

function keysOfBitField(args: readonly string[]): readonly KeyReference[] {
  return [keyReference(1, onlyGets(args) ? 'RO access' : 'RW access update')];
}

/** Whether a BITFIELD only reads. False for malformed arguments. */
function onlyGets(args: readonly string[]): boolean {
  for (let position = 2; position < args.length; position++) {
    const left = args.length - position - 1;
    const word = (args[position] ?? '').toLowerCase();
    if (word === 'get' && left >= 2) position += 2;
    else if (word === 'overflow' && left >= 1) position += 1;
    else return false;
  }
  return true;
}

function paddedLength(args: readonly string[]): number {
  let bits = 0;
  for (let at = 2; at + 3 < args.length; at++) {
    if (!/^(?:set|incrby)$/i.test(args[at] ?? '')) continue;
    const offset = args[at + 2] ?? '';
    const width = Number(args[at + 1]?.slice(1));
    bits = Math.max(bits, offset.startsWith('#') ? width * Number(offset.slice(1)) : Number(offset));
  }
  return bits / 8;
}

export const bitFieldCommands: readonly DataCommand[] = commandsOf('bitmap', [
  {
    name: 'bitfield',
    paddedLength,
    direct: 'short',
    estimate: null,
    arity: -2,
    flags: ['write', 'denyoom'],
    keySpecs: [
      {
        ...keysAt(1, 'RW access update variable_flags'),
        notes: 'This command allows both access and modification of the key',
      },
    ],
    findKeys: keysOfBitField,
    usage:
      '<key> [GET <encoding> <offset>|[OVERFLOW (WRAP|SAT|FAIL)] (SET <encoding> <offset> <value>|INCRBY <encoding> <offset> <increment>) ...]',
    summary: 'Reads, sets and increments integers of a chosen bit width in a string',
    since: '3.2.0',
    complexity: 'O(1) per operation',
    run: runBitField(false),
  },
  {
    name: 'bitfield_ro',
    arity: -2,
    flags: ['readonly', 'fast'],
    usage: '<key> [GET <encoding> <offset> ...]',
    summary: 'Reads integers of a chosen bit width in a string',
    since: '6.0.0',
    complexity: 'O(1) per operation',
    run: runBitField(true),
  },
]);
