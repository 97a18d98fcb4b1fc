/**
 * Redis's compact encodings for small values. Listpacks, and their predecessors, ziplists, are sequences of
 * strings and integers, with lengths that allow traversal from both ends. Intsets are sorted integers. kvorum
 * uses these encodings only in dumps, and represents all elements as strings, with integers in decimal.
 *
 * ```
 * listpack := bytes:u32le  elements:u16le  (encoding  data  length backwards)*  0xff
 *   encoding: 0nnnnnnn number | 10nnnnnn string | 110nnnnn n:u8 number | 1110nnnn n:u8 string
 *             0xf0 n:u32le string | 0xf1 i16le | 0xf2 i24le | 0xf3 i32le | 0xf4 i64le
 * ziplist  := bytes:u32le  tail:u32le  elements:u16le  (previous length  encoding  data)*  0xff
 *   encoding: 00nnnnnn | 01nnnnnn n:u8 | 0x80 n:u32be  string
 *             0xc0 i16le | 0xd0 i32le | 0xe0 i64le | 0xf0 i24le | 0xfe i8 | 1111nnnn n - 1
 * intset   := 2, 4 or 8:u32le  integers:u32le  integer*
 * ```
 *
 * Three lengths of a string in a listpack are *disputed*: those whose back length is the largest that fits in
 * two, three or four bytes. Redis 8.8.0 to 8.10.2 use that many bytes, and all other servers one more. No
 * bytes are valid for both, and a server crashes when a client reads the other form. Later releases convert
 * the short form, but only in the RDB versions 14 and 15. So kvorum reads both forms, and keeps such strings
 * out of listpacks. A stream has no other encoding; see `streams.ts`.
 */
import { ByteReader } from '../base/bytes.ts';
import { type Integer, integerText, parseInteger } from '../base/integer.ts';
import { writeLatin1 } from '../base/latin1.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { DISPUTED_LENGTHS, LISTPACK_BYTES } from '../types/listpack.ts';
import { type DumpReader, readInt64, readSmallInteger } from './primitives.ts';

const END = 0xff;
/** The element count that means "unknown": the reader has to count the elements. */
const UNKNOWN_COUNT = 0xffff;

// --- Listpacks ---------------------------------------------------------------------------------------------

/** Size of the encoding 0xf0, which precedes a long string. */
const LONG_STRING_HEAD_BYTES = 5;
const DISPUTED_HEADS: readonly Buffer[] = DISPUTED_LENGTHS.map((length) => {
  const head = Buffer.alloc(LONG_STRING_HEAD_BYTES, 0xf0);
  head.writeUInt32LE(length, 1);
  return head;
});

/** Searches a listpack without decoding it, so it also finds strings that only contain such bytes. */
export function mayHaveDisputedString(listpack: Buffer): boolean {
  return DISPUTED_HEADS.some((head) => listpack.includes(head));
}

/** Returns the elements of a listpack in a dump. */
export function readListpack(bytes: Buffer, dump: DumpReader): string[] {
  const reader = new ByteReader(bytes);
  const size = reader.view(4, 'the size of a listpack').readUInt32LE();
  const count = reader.view(2, 'the number of elements').readUInt16LE();
  if (size !== bytes.length) reader.fail(`corrupt listpack: expected ${size} bytes, found ${bytes.length}`);
  const elements: string[] = [];
  while (reader.peek() !== END) {
    dump.expectElements(1);
    const start = reader.offset;
    elements.push(readElement(reader));
    const length = reader.offset - start;
    if (length < 0x80) expectLengthByte(reader, length);
    else {
      const isShort = reader.peek() !== 0 && dump.format >= FORMAT_OF.disputedLengths;
      for (const byte of backLength(length, isShort)) expectLengthByte(reader, byte);
    }
  }
  reader.byte('the end of a listpack');
  if (reader.remaining > 0) reader.fail('corrupt listpack: trailing bytes');
  if (count !== UNKNOWN_COUNT && count !== elements.length)
    reader.fail(`corrupt listpack: expected ${count} elements, found ${elements.length}`);
  return elements;
}

function expectLengthByte(reader: ByteReader, byte: number): void {
  if (reader.byte('the length of an element') !== byte)
    reader.fail('corrupt listpack: invalid element length');
}

function readElement(reader: ByteReader): string {
  const what = 'an element of a listpack';
  const first = reader.byte(what);
  if (first < 0x80) return integerText(first);
  if (first < 0xc0) return reader.characters(first & 0x3f, what);
  if (first < 0xe0) {
    const number = ((first & 0x1f) << 8) | reader.byte(what);
    return integerText(number < 0x1000 ? number : number - 0x2000);
  }
  if (first < 0xf0) return reader.characters(((first & 0x0f) << 8) | reader.byte(what), what);
  switch (first) {
    case 0xf0:
      return reader.characters(reader.view(4, what).readUInt32LE(), what);
    case 0xf1:
    case 0xf2:
    case 0xf3:
      return integerText(readSmallInteger(reader, first - 0xef, what));
    case 0xf4:
      return String(reader.view(8, what).readBigInt64LE());
    default:
      return reader.fail(`corrupt listpack: unknown element encoding ${first}`);
  }
}

/**
 * Encodes the length that follows an element: 7 bits per byte, most significant first. All bytes but the
 * first have the high bit set. `isShort`: the form for a disputed string.
 */
function backLength(length: number, isShort: boolean): number[] {
  const bytes = [length & 0x7f];
  for (let rest = Math.floor(length / 128); rest > 0; rest = Math.floor(rest / 128)) {
    bytes[0] = (bytes[0] ?? 0) | 0x80;
    bytes.unshift(rest & 0x7f);
  }
  if (!isShort && DISPUTED_LENGTHS.includes(length - LONG_STRING_HEAD_BYTES)) {
    bytes[0] = (bytes[0] ?? 0) | 0x80;
    bytes.unshift(0);
  }
  return bytes;
}

/** Upper bound of the encoding and the back length of an element, apart from its characters. */
const ELEMENT_OVERHEAD_BYTES_MAX = 10;

/** `isShort`: whether disputed strings get the short form. */
export function listpackOf(elements: readonly string[], isShort = false): Buffer {
  let bytesMax = LISTPACK_BYTES;
  for (const { length } of elements) bytesMax += length + ELEMENT_OVERHEAD_BYTES_MAX;
  const bytes = Buffer.allocUnsafe(bytesMax);
  let at = LISTPACK_BYTES - 1;
  for (const element of elements) {
    const start = at;
    const number = parseInteger(element);
    at = number === undefined ? writeString(bytes, at, element) : writeNumber(bytes, at, number);
    const length = at - start;
    if (length < 0x80) bytes[at++] = length;
    else for (const byte of backLength(length, isShort)) bytes[at++] = byte;
  }
  bytes[at++] = END;
  bytes.writeUInt32LE(at, 0);
  bytes.writeUInt16LE(Math.min(elements.length, UNKNOWN_COUNT), 4);
  return bytes.subarray(0, at);
}

/** Returns the offset after the string. */
function writeString(bytes: Buffer, from: number, text: string): number {
  const { length } = text;
  let at = from;
  if (length < 0x40) bytes[at++] = 0x80 | length;
  else if (length < 0x1000) at = bytes.writeUInt16BE(0xe000 | length, at);
  else {
    bytes[at] = 0xf0;
    at = bytes.writeUInt32LE(length, at + 1);
  }
  writeLatin1(bytes, at, text);
  return at + length;
}

/** Returns the offset after the number. */
function writeNumber(bytes: Buffer, at: number, number: Integer): number {
  if (typeof number === 'bigint' || (number | 0) !== number) {
    bytes[at] = 0xf4;
    return bytes.writeBigInt64LE(BigInt(number), at + 1);
  }
  if (number >= 0 && number < 0x80) {
    bytes[at] = number;
    return at + 1;
  }
  // Includes the sign.
  const bits = 33 - Math.clz32(number < 0 ? ~number : number);
  if (bits <= 13) {
    bytes[at] = 0xc0 | ((number >> 8) & 0x1f);
    bytes[at + 1] = number;
    return at + 2;
  }
  const size = (bits + 7) >> 3;
  bytes[at] = 0xef + size;
  for (let each = 0; each < size; each++) bytes[at + 1 + each] = number >> (8 * each);
  return at + 1 + size;
}

// --- Ziplists ----------------------------------------------------------------------------------------------

export function readZiplist(bytes: Buffer, dump: DumpReader): string[] {
  const reader = new ByteReader(bytes);
  const size = reader.view(4, 'the size of a ziplist').readUInt32LE();
  const tail = reader.view(4, 'the offset of the last element').readUInt32LE();
  const count = reader.view(2, 'the number of elements').readUInt16LE();
  if (size !== bytes.length) reader.fail(`corrupt ziplist: expected ${size} bytes, found ${bytes.length}`);
  const elements: string[] = [];
  let before = 0;
  let last = reader.offset;
  while (reader.peek() !== END) {
    dump.expectElements(1);
    const start = reader.offset;
    const length = reader.byte('the length of the previous element');
    const given =
      length === 0xfe ? reader.view(4, 'the length of the previous element').readUInt32LE() : length;
    if (given !== before) reader.fail('corrupt ziplist: invalid length of the previous element');
    elements.push(readZiplistElement(reader));
    before = reader.offset - start;
    last = start;
  }
  reader.byte('the end of a ziplist');
  if (reader.remaining > 0 || tail !== last)
    reader.fail('corrupt ziplist: trailing bytes or invalid tail offset');
  if (count !== UNKNOWN_COUNT && count !== elements.length)
    reader.fail(`corrupt ziplist: expected ${count} elements, found ${elements.length}`);
  return elements;
}

function readZiplistElement(reader: ByteReader): string {
  const what = 'an element of a ziplist';
  const first = reader.byte(what);
  if (first < 0x40) return reader.characters(first, what);
  if (first < 0x80) return reader.characters(((first & 0x3f) << 8) | reader.byte(what), what);
  if (first > 0xf0 && first < 0xfe) return String((first & 0x0f) - 1);
  switch (first) {
    case 0x80:
      return reader.characters(reader.view(4, what).readUInt32BE(), what);
    case 0xc0:
      return String(reader.view(2, what).readInt16LE());
    case 0xd0:
      return String(reader.view(4, what).readInt32LE());
    case 0xe0:
      return String(reader.view(8, what).readBigInt64LE());
    case 0xf0:
      return String(reader.view(3, what).readIntLE(0, 3));
    case 0xfe:
      return String(reader.view(1, what).readInt8());
    default:
      return reader.fail(`corrupt ziplist: unknown element encoding ${first}`);
  }
}

// --- Intsets -----------------------------------------------------------------------------------------------

export function readIntset(bytes: Buffer, dump: DumpReader): string[] {
  const reader = new ByteReader(bytes);
  const size = reader.view(4, 'the size of an integer').readUInt32LE();
  const count = reader.view(4, 'the number of integers').readUInt32LE();
  if ((size !== 2 && size !== 4 && size !== 8) || reader.remaining !== count * size)
    reader.fail(
      `corrupt intset: ${count} integers of ${size} bytes do not match its length of ${bytes.length}`,
    );
  dump.expectElements(count);
  const what = 'an integer';
  return Array.from({ length: count }, () =>
    integerText(size === 8 ? readInt64(reader, what) : readSmallInteger(reader, size, what)),
  );
}

/** `integers` must be in ascending order. */
export function intsetOf(integers: readonly Integer[]): Buffer {
  const [lowest = 0, highest = 0] = [integers[0], integers.at(-1)];
  const fits = (bits: number): boolean => lowest >= -(2 ** (bits - 1)) && highest < 2 ** (bits - 1);
  const size = fits(16) ? 2 : fits(32) ? 4 : 8;
  const bytes = Buffer.alloc(8 + size * integers.length);
  bytes.writeUInt32LE(size, 0);
  bytes.writeUInt32LE(integers.length, 4);
  for (const [index, integer] of integers.entries()) {
    const at = 8 + size * index;
    if (size === 8) bytes.writeBigInt64LE(BigInt(integer), at);
    else bytes.writeIntLE(Number(integer), at, size);
  }
  return bytes;
}
