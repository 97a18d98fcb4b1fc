/**
 * Lengths and strings in Redis's dumps.
 *
 * ```
 * length := 00nnnnnn | 01nnnnnn n:u8 | 10000000 n:u32be | 10000001 n:u64be
 * string := length  bytes
 *         | 11000000 n:i8 | 11000001 n:i16le | 11000010 n:i32le        the decimal digits of an integer
 *         | 11000011 length length bytes                               compressed, see `lzf.ts`
 * ```
 */
import { ByteReader, type ByteWriter, MAX_STRING_BYTES } from '../base/bytes.ts';
import { type Integer, integerText, parseInteger } from '../base/integer.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { compress, decompress } from './lzf.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import { APPEND_STEPS } from '../base/steps.ts';

export const ENCODED = 0xc0;
export const COMPRESSED = 0xc3;
const LENGTH_32 = 0x80;
const LENGTH_64 = 0x81;
/** A longer string cannot be a 32-bit integer, the largest that this encoding supports. */
const INTEGER_CHARACTERS_MAX = 11;
/**
 * As in Redis, a string is not compressed if it is at most this long, or if compression would save fewer than
 * `SAVED_BYTES_MIN` bytes.
 */
const UNCOMPRESSED_BYTES_MAX = 20;
const SAVED_BYTES_MIN = 4;
/** Steps to compress one byte. */
const COMPRESSION_STEPS = 20;
/**
 * Unlike Redis, kvorum does not compress longer strings, because compression blocks the node for up to 25 ms
 * per megabyte.
 */
const COMPRESSED_BYTES_MAX = 1024 * 1024;

/**
 * Limits per dump on the decompressed bytes and on the elements. The element limit is the number that fits
 * uncompressed in 32 MB.
 */
const EXPANDED_BYTES_MAX = MAX_STRING_BYTES;
const ELEMENTS_MAX = 2 ** 24;

/**
 * Reads a dump and enforces these limits, so that a small input cannot exhaust memory. Compressed data can
 * expand 88 times, or to a value with a million elements.
 */
export class DumpReader extends ByteReader {
  #expandedLeft = EXPANDED_BYTES_MAX;
  #elementsLeft = ELEMENTS_MAX;
  /** Format of the log entry whose rules apply. */
  format: number = FORMAT_MAX;
  /** Whether streams keep their idempotent producers. RESTORE discards them, and an import does not. */
  readonly keepsProducers: boolean = false;

  /**
   * Call for irregular content that Redis loads. It is accepted from log format 6 on, and fails in older
   * entries.
   */
  tolerate(what: string): void {
    if (this.format < FORMAT_OF.newerCommands) this.fail(`${what} is not supported before log format 6`);
  }

  /**
   * Call for an empty collection or a duplicate element. Fails, except in the subclass that reads RDB files.
   */
  flaw(what: 'no elements' | 'a repeated member' | 'a repeated field'): void {
    this.fail(`corrupt dump: a collection has ${what}`);
  }

  /** Call before creating `count` elements. Fails above the limit. */
  expectElements(count: number): void {
    this.#elementsLeft -= count;
    if (this.#elementsLeft < 0) this.fail(`the dump has more than ${ELEMENTS_MAX} elements`);
    meter.charge((OBJECT_BYTES + SLOT_BYTES) * count);
    meter.work(4 * APPEND_STEPS * count);
  }

  /** Call before decompressing a string to `count` bytes. Fails above the limit. */
  expectBytes(count: Integer): void {
    this.#expandedLeft -= Number(count);
    if (this.#expandedLeft < 0) this.fail(`the dump decompresses to more than ${EXPANDED_BYTES_MAX} bytes`);
    // The bytes are held twice: as a buffer and as strings.
    meter.charge(2 * Number(count));
    meter.work(2 * Number(count));
  }
}

/** Reads an unsigned 64-bit integer in the length encoding. */
export function readUnsigned(reader: ByteReader, what: string): Integer {
  const first = reader.byte(what);
  if (first < 0x40) return first;
  if (first < 0x80) return ((first & 0x3f) << 8) | reader.byte(what);
  if (first === LENGTH_32) return reader.view(4, what).readUInt32BE();
  if (first === LENGTH_64) return narrow(reader.view(8, what).readBigUInt64BE());
  return reader.fail(`corrupt dump: invalid number encoding for ${what}`);
}

/** Like {@link readUnsigned}, but interprets the bits as a signed integer. */
export function readSigned(reader: ByteReader, what: string): Integer {
  const number = readUnsigned(reader, what);
  return typeof number === 'number' ? number : narrow(BigInt.asIntN(64, number));
}

/**
 * Reads a count of items that each take at least `itemBytes` bytes. Fails if the remaining data is too short
 * for them.
 */
export function readCount(reader: ByteReader, what: string, itemBytes: number): number {
  const count = readUnsigned(reader, what);
  if (typeof count !== 'number' || count * itemBytes > reader.remaining)
    return reader.fail(`${what} (${count}) exceeds the remaining data`);
  return count;
}

export function readText(reader: DumpReader, what: string): string {
  const length = reader.peek() ?? 0x40;
  if (length >= ENCODED && length <= (ENCODED | 2)) return readIntegerText(reader, what);
  if (length >= 0x40 || length >= reader.remaining) return readString(reader, what).latin1Slice();
  return reader.characters(reader.byte(what), what);
}

/** Reads a string. May return a view of the reader's bytes. */
export function readString(reader: DumpReader, what: string): Buffer {
  const kind = reader.peek() ?? 0;
  if (kind < ENCODED) return reader.view(readCount(reader, `the length of ${what}`, 1), what);
  if (kind <= (ENCODED | 2)) return Buffer.from(readIntegerText(reader, what));
  if (reader.byte(what) !== COMPRESSED) reader.fail(`corrupt dump: unknown string encoding for ${what}`);
  const size = readCount(reader, `the compressed length of ${what}`, 1);
  const length = readUnsigned(reader, `the length of ${what}`);
  reader.expectBytes(length);
  return (
    decompress(reader.view(size, what), Number(length)) ??
    reader.fail(`corrupt dump: cannot decompress ${what}`)
  );
}

/** Reads a string that is encoded as an integer of 1, 2 or 4 bytes. */
function readIntegerText(reader: ByteReader, what: string): string {
  return integerText(readSmallInteger(reader, 1 << (reader.byte(what) - ENCODED), what));
}

/** Reads a signed little-endian integer of up to four bytes. */
export function readSmallInteger(reader: ByteReader, size: number, what: string): number {
  let word = 0;
  for (let at = 4 - size; at < 4; at++) word |= reader.byte(what) << (8 * at);
  return word >> (8 * (4 - size));
}

/** Reads a signed little-endian 64-bit integer. */
export function readInt64(reader: ByteReader, what: string): Integer {
  return narrow(reader.view(8, what).readBigInt64LE());
}

function narrow(number: bigint): Integer {
  return number >= Number.MIN_SAFE_INTEGER && number <= Number.MAX_SAFE_INTEGER ? Number(number) : number;
}

/** Writes an integer from -2^63 to 2^64 - 1 as an unsigned 64-bit integer in the length encoding. */
export function writeInteger(writer: ByteWriter, number: Integer): void {
  if (number >= 0 && number < 0x40) writer.byte(Number(number));
  else if (number >= 0 && number < 0x4000) {
    writer.byte(0x40 | (Number(number) >> 8));
    writer.byte(Number(number) & 0xff);
  } else if (number >= 0 && number <= 0xffff_ffff) {
    writer.byte(LENGTH_32);
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(Number(number));
    writer.bytes(bytes);
  } else {
    writer.byte(LENGTH_64);
    const bytes = Buffer.allocUnsafe(8);
    bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(number)));
    writer.bytes(bytes);
  }
}

export function writeText(writer: ByteWriter, text: string): void {
  meter.progress(APPEND_STEPS);
  const number = text.length <= INTEGER_CHARACTERS_MAX ? parseInteger(text) : undefined;
  if (typeof number === 'number' && number >= -0x8000_0000 && number <= 0x7fff_ffff) {
    writeNumber(writer, number);
  } else if (isCompressible(text)) {
    writeBlob(writer, Buffer.from(text, 'latin1'));
  } else {
    writeInteger(writer, text.length);
    writer.characters(text);
  }
}

/** Writes a 32-bit integer in the string encoding. */
function writeNumber(writer: ByteWriter, number: number): void {
  const size = number >= -0x80 && number <= 0x7f ? 0 : number >= -0x8000 && number <= 0x7fff ? 1 : 2;
  writer.byte(ENCODED | size);
  for (let at = 0; at < 1 << size; at++) writer.byte((number >> (8 * at)) & 0xff);
}

/** Writes a string that is not the decimal form of an integer. */
export function writeBlob(writer: ByteWriter, bytes: Buffer): void {
  const compressed = isCompressible(bytes) ? compress(bytes, bytes.length - SAVED_BYTES_MIN) : null;
  // Long matches take little time, and leave little output.
  const charged = meter.ignoresLayout ? (compressed ?? bytes) : bytes;
  if (isCompressible(bytes)) meter.work(COMPRESSION_STEPS * charged.length);
  if (compressed !== null) {
    writer.byte(COMPRESSED);
    writeInteger(writer, compressed.length);
  }
  writeInteger(writer, bytes.length);
  writer.bytes(compressed ?? bytes);
}

function isCompressible({ length }: { readonly length: number }): boolean {
  return length > UNCOMPRESSED_BYTES_MAX && length <= COMPRESSED_BYTES_MAX;
}

export function writeInt64(writer: ByteWriter, number: Integer): void {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigInt64LE(BigInt(number));
  writer.bytes(bytes);
}
