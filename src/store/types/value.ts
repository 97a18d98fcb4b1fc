import type { Collection, CollectionType } from './collection.ts';
import { invariant } from '../base/invariant.ts';
import { AppendedString } from './appended-string.ts';
import { Bytes } from './bytes.ts';
import { CompressedString } from './compressed-string.ts';

export { MAX_STRING_BYTES } from '../base/bytes.ts';
import { FORMAT_OF } from '../entry-format.ts';

/**
 * The value of a key. Strings are byte strings with one latin1 character per byte, V8's most compact form of
 * bytes (1M random SETs: 1.7 µs and 558 MB, against 2.3 µs and 767 MB with pooled Buffers). Bitmaps and
 * HyperLogLogs are strings, too.
 */
export type Value = StringValue | Collection;

/**
 * Values that string commands can use. A long string becomes mutable (`Bytes`) when a command first writes
 * into the middle of it (see `in-place.ts`), and stays so until it is overwritten. In the embedded library a
 * string may be compressed. All have `length` and `slice`.
 */
export type StringValue = PlainString | AppendedString | CompressedString;

/** A string with access to single bytes. */
export type PlainString = string | Bytes;

/** The type name that TYPE and SCAN's TYPE option use. */
export function typeOf(value: string | Pick<Collection, 'type'>): CollectionType {
  return typeof value === 'string' ? 'string' : value.type;
}

/** Whether string commands may use the value. Otherwise they reject it with WRONGTYPE. */
export function isString(value: Value): value is StringValue {
  return (
    typeof value === 'string' ||
    value instanceof Bytes ||
    value instanceof AppendedString ||
    value instanceof CompressedString
  );
}

/** Joins or decompresses a string. May take O(length) each time, so a command should call this once. */
export function plainOf(value: StringValue): PlainString {
  return typeof value === 'string' || value instanceof Bytes ? value : value.toString();
}

/** The whole string. O(length) for mutable and compressed strings. */
export function textOf(value: StringValue): string {
  return typeof value === 'string' ? value : value.toString();
}

/** The byte of a string at `index`. 0 after its end. */
export function byteAt(value: PlainString, index: number): number {
  if (typeof value !== 'string') return value.at(index);
  return index < value.length ? value.charCodeAt(index) : 0;
}

/** Approximate overhead of a key: its entry, its slot in the table, the headers of strings. */
export const KEY_OVERHEAD_BYTES = 128;

/**
 * Approximate memory of a key and its value in bytes, as `MEMORY USAGE` returns it. The same on every node.
 * A packed key occupies only about 55 bytes of {@link KEY_OVERHEAD_BYTES}.
 *
 * A collection is unpacked when it outgrows the limits for packing, and is packed again when it shrinks. It
 * counts as the length of its elements, including the names of fields, plus this overhead:
 *
 * ```
 *                             packed   not packed
 * the collection itself            8          256
 * an element of a list or set      1           64
 * a field of a hash                2           64
 * a field with a TTL                           96
 * a member of a sorted set        10          104
 * a name in a JSON document        2           80
 * a JSON value                     2           40
 * a JSON object or array           6          128
 * an entry of a stream       about 4          136
 * a value in such an entry         1           28
 * ```
 *
 * - The members of a packed set of integers count as at most 8 bytes each.
 * - A JSON document of 200 bytes counts as about 340 bytes with its key. A packed float counts as 10 bytes.
 *   `JSON.DEBUG MEMORY` returns the unpacked size instead.
 * - A stream is packed in blocks of up to 100 entries or 4 KiB. Each block adds about 600 bytes. Entries of a
 *   block that have the same field names share them.
 * - A consumer group counts as 800 bytes, a consumer as 400, and a pending entry as 104.
 * - A lock counts as 896 bytes plus its name, and each holder or waiter as 320 plus its value. A lease counts
 *   as 192 bytes in every shard, plus its owner's name.
 */
export function bytesOf(key: string, value: Value): number {
  return KEY_OVERHEAD_BYTES + key.length + (typeof value === 'string' ? value.length : value.bytes);
}

/** See `Collection.savedBytes`. */
export function savedBytesOf(value: string | Collection): number {
  return typeof value === 'string' ? 0 : (value.savedBytes ?? 0);
}

/** See `Collection.uncountedBytes`. */
export function uncountedBytesOf(value: string | Collection): number {
  return typeof value === 'string' ? 0 : (value.uncountedBytes ?? 0);
}

/** See `Collection.packedSince`. */
export function packedSinceOf(value: string | Collection): number {
  return (typeof value === 'string' ? undefined : value.packedSince) ?? FORMAT_OF.packedSizes;
}

/** Longer strings are never packed. */
export const PACKED_STRING_BYTES_MAX = 4096;

/** Returns a copy of the current value that later changes to the key do not affect. O(1). */
export function forkOf(value: Value): Value {
  if (typeof value === 'string') return value;
  return value instanceof AppendedString ? value.toString() : value.fork();
}

/** From this length on, a suffix is worth the memory of a rope node in V8. */
const SMALL_PIECE_BYTES = 256;
/** Minimum growth after which a rope of short pieces is flattened. */
const GROWTH_BYTES_MIN = 4096;
/** Larger values are flattened whenever they have grown by 1/64 of their length. Must be a power of two. */
const GROWTH_FRACTION = 64;

/**
 * Returns `value + suffix` without wasting memory on short pieces. V8 represents a concatenation as a rope,
 * with 32 bytes per piece, until the string is read (2M appends of 2 bytes: a value of 4 MB took 122 MB of
 * heap, and 14 MB with this function). Reading one character makes V8 flatten the rope. This is done each
 * time the value has grown by 1/64, which has no measurable cost.
 */
export function append(value: string, suffix: string): string {
  const joined = value + suffix;
  if (suffix.length >= SMALL_PIECE_BYTES) return joined;
  const magnitude = 2 ** (31 - Math.clz32(joined.length));
  const step = Math.max(GROWTH_BYTES_MIN, magnitude / GROWTH_FRACTION);
  if (Math.floor(value.length / step) !== Math.floor(joined.length / step)) {
    // Reading a character flattens the rope. The check only exists so that the compiler does not drop that
    // read.
    invariant(joined.charCodeAt(0) < 256, 'a value is not a byte string');
  }
  return joined;
}
