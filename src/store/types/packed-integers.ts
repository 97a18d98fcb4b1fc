/**
 * The members of a packed set of integers. Each is stored in two's complement, in as few bytes as it needs.
 */
import { argumentAt } from '../base/arguments.ts';
import { type Integer, integerText } from '../base/integer.ts';
import { PACKED_HEADER_BYTES, PACKED_KIND } from './collection.ts';
import { CHARACTERS_MAX, type ElementCodec, FORMAT_8_LIMITS, type Sequence } from './packed-sequence.ts';

/** The most bytes that `Buffer.writeIntBE` writes. */
const NUMBER_BYTES_MAX = 6;
const BIGINT_BYTES = 8;
const encoded = Buffer.alloc(BIGINT_BYTES);

function widthOf(integer: Integer): number {
  if (typeof integer === 'bigint') return BIGINT_BYTES;
  for (let width = 1, limit = 128; width <= NUMBER_BYTES_MAX; width++, limit *= 256)
    if (integer >= -limit && integer < limit) return width;
  return BIGINT_BYTES;
}

function readInteger(bytes: Buffer, at: number, width: number): Integer {
  if (width !== BIGINT_BYTES) return bytes.readIntBE(at, width);
  const integer = bytes.readBigInt64BE(at);
  return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
}

export const INTEGERS: ElementCodec<Integer> = {
  kind: PACKED_KIND.integers,
  overheadBytes: 1,
  charactersMax: CHARACTERS_MAX,
  value: null,
  parsesName: true,
  // Big-endian, because a search compares the last byte first.
  nameOf(integer) {
    const width = widthOf(integer);
    if (width === BIGINT_BYTES) encoded.writeBigInt64BE(BigInt(integer));
    else encoded.writeIntBE(Number(integer), 0, width);
    return argumentAt(encoded, 0, width);
  },
  read: (_name, bytes, at, width) => readInteger(bytes, at, width),
  compare: (a, b) => (a < b ? -1 : a > b ? 1 : 0),
  keyOf: Number,
  keyAt(buffer, index) {
    const at = buffer.positionOf(index);
    return Number(readInteger(buffer.bytes, at + 1, buffer.bytes[at] as number));
  },
};

/**
 * Returns what a packed set above the limits of log format 8 counts as. Smaller sets count their digits, so
 * this is at least as much: removing a member must never make the data grow.
 */
export function packedIntegerBytes(integers: Sequence<Integer>): number {
  const lowest = integers.at(0) as Integer;
  const highest = integers.at(integers.size - 1) as Integer;
  const width = Math.max(widthOf(lowest), widthOf(highest));
  const digits = Math.max(integerText(lowest).length, integerText(highest).length);
  return PACKED_HEADER_BYTES + Math.max(integers.size * (1 + width), FORMAT_8_LIMITS.elements * (1 + digits));
}
