/**
 * Lengths and strings in Redis's dumps.
 *
 * ```
 * length := 00nnnnnn | 01nnnnnn n:u8 | 10000000 n:u32be | 10000001 n:u64be
 * string := length  bytes
 *         | 11000000 n:i8 | 11000001 n:i16le | 11000010 n:i32le        a whole number, spelt
 *         | 11000011 length length bytes                               compressed, see `lzf.ts`
 * ```
 */
import { ByteReader, type ByteWriter, MAX_STRING_BYTES } from '../base/bytes.ts';
import { type Integer, parseInteger } from '../base/integer.ts';
import { FORMAT_MAX, FORMAT_WITH_DATABASES } from '../entry-format.ts';
import { compress, decompress } from './lzf.ts';
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';

const ENCODED = 0xc0;
export const COMPRESSED = 0xc3;
const LENGTH_32 = 0x80;
const LENGTH_64 = 0x81;
/** Longer texts are not tried as integers, which have 32 bits here. */
const INTEGER_CHARACTERS_MAX = 11;
/** As in Redis, strings up to this length are not compressed, nor those that would save fewer bytes. */
const UNCOMPRESSED_BYTES_MAX = 20;
const SAVED_BYTES_MIN = 4;
/** Longer strings are not compressed, unlike in Redis: that blocks the node (up to 25 ms for a megabyte). */
const COMPRESSED_BYTES_MAX = 1024 * 1024;

/** Limits for expanded strings and elements of one dump: as many elements as fit uncompressed into 32 MB. */
const EXPANDED_BYTES_MAX = MAX_STRING_BYTES;
const ELEMENTS_MAX = 2 ** 24;

/**
 * Reads a dump within these limits. A few bytes must not claim all memory: compressed, they can stand for 88
 * times as many bytes, or for a value of a million elements.
 */
export class DumpReader extends ByteReader {
  #expandedLeft = EXPANDED_BYTES_MAX;
  #elementsLeft = ELEMENTS_MAX;
  /** Format of the log entry whose rules apply. */
  format: number = FORMAT_MAX;

  /** Call for content that Redis loads, and that entries before format 6 refuse. */
  tolerate(what: string): void {
    if (this.format < FORMAT_WITH_DATABASES) this.fail(`${what} before`);
  }

  /** Call for a collection without elements, or a repeated element. Only the reader of files goes on. */
  flaw(what: 'no elements' | 'a repeated member' | 'a repeated field'): void {
    this.fail(`${what} before`);
  }

  /** Call for content that has no meaning here. The reader of files reports it. */
  drop(_what: string): void {}

  /** Call before creating `count` elements. Fails above the limit. */
  expectElements(count: number): void {
    this.#elementsLeft -= count;
    if (this.#elementsLeft < 0) this.fail(`more than ${ELEMENTS_MAX} elements`);
    meter.charge((OBJECT_BYTES + SLOT_BYTES) * count);
  }

  /** Call before expanding a string to `count` bytes. Fails above the limit. */
  expectBytes(count: Integer): void {
    this.#expandedLeft -= Number(count);
    if (this.#expandedLeft < 0) this.fail(`more than ${EXPANDED_BYTES_MAX} bytes`);
    // Once as a buffer, and once as strings.
    meter.charge(2 * Number(count));
  }
}

/** Reads an unsigned integer of 64 bits. */
export function readUnsigned(reader: ByteReader, what: string): Integer {
  const first = reader.byte(what);
  if (first < 0x40) return first;
  if (first < 0x80) return ((first & 0x3f) << 8) | reader.byte(what);
  if (first === LENGTH_32) return reader.view(4, what).readUInt32BE();
  if (first === LENGTH_64) return narrow(reader.view(8, what).readBigUInt64BE());
  return reader.fail(`${what} that is no number before`);
}

/** Reads the same bits as a signed integer. */
export function readSigned(reader: ByteReader, what: string): Integer {
  const number = readUnsigned(reader, what);
  return typeof number === 'number' ? number : narrow(BigInt.asIntN(64, number));
}

/** Reads how many items of at least `itemBytes` bytes follow. Fails if the remaining bytes are too few. */
export function readCount(reader: ByteReader, what: string, itemBytes: number): number {
  const count = readUnsigned(reader, what);
  if (typeof count !== 'number' || count * itemBytes > reader.remaining)
    return reader.fail(`${what} says ${count}, more than the bytes hold,`);
  return count;
}

export function readText(reader: DumpReader, what: string): string {
  return readString(reader, what).toString('latin1');
}

/** Reads a string. May return a view of the reader's bytes. */
export function readString(reader: DumpReader, what: string): Buffer {
  const kind = reader.peek() ?? 0;
  if (kind < ENCODED) return reader.view(readCount(reader, `the length of ${what}`, 1), what);
  reader.byte(what);
  switch (kind) {
    case ENCODED:
      return Buffer.from(String(reader.view(1, what).readInt8()));
    case ENCODED | 1:
      return Buffer.from(String(reader.view(2, what).readInt16LE()));
    case ENCODED | 2:
      return Buffer.from(String(reader.view(4, what).readInt32LE()));
    case COMPRESSED: {
      const size = readCount(reader, `the compressed length of ${what}`, 1);
      const length = readUnsigned(reader, `the length of ${what}`);
      reader.expectBytes(length);
      return (
        decompress(reader.view(size, what), Number(length)) ??
        reader.fail(`${what} that can't be expanded before`)
      );
    }
    default:
      return reader.fail(`${what} of an unknown kind before`);
  }
}

/** Reads a signed integer of 64 bits, the lowest byte first. */
export function readInt64(reader: ByteReader, what: string): Integer {
  return narrow(reader.view(8, what).readBigInt64LE());
}

function narrow(number: bigint): Integer {
  return number >= Number.MIN_SAFE_INTEGER && number <= Number.MAX_SAFE_INTEGER ? Number(number) : number;
}

/** Writes an integer from -2^63 to 2^64 - 1 as an unsigned one of 64 bits. */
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

/** Writes an integer of 32 bits as a string. */
function writeNumber(writer: ByteWriter, number: number): void {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeInt32LE(number);
  const size = number >= -0x80 && number <= 0x7f ? 0 : number >= -0x8000 && number <= 0x7fff ? 1 : 2;
  writer.byte(ENCODED | size);
  writer.bytes(bytes.subarray(0, 1 << size));
}

/** Writes a string that does not spell an integer. */
export function writeBlob(writer: ByteWriter, bytes: Buffer): void {
  const compressed = isCompressible(bytes) ? compress(bytes, bytes.length - SAVED_BYTES_MIN) : null;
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
