/** Writing into the middle of strings. */
import type { Context } from '../context.ts';
import type { Entry } from '../keyspace/entry.ts';
import { Bytes, CHUNK_BYTES } from '../types/bytes.ts';
import { isString, type PlainString, textOf } from '../types/value.ts';
import { meter } from '../base/meter.ts';

/**
 * Strings up to this length stay JavaScript strings. Copying one twice (about 1 µs) costs less than the
 * memory of bytes that are written in place, and every read is faster.
 */
const TEXT_BYTES_MAX = CHUNK_BYTES;

/** Buffer for changing short strings. A new one for each costs ten times as much as all the rest. */
let desk = new Bytes();

/**
 * Calls `edit` to write into the string under the key. `entry`: what the key holds, which must be a string. A
 * missing key gets an empty string first. Call only if the string will change. `end`: the position behind the
 * last byte that `edit` writes.
 */
export function editString(
  context: Context,
  key: string,
  entry: Entry | undefined,
  end: number,
  edit: (bytes: Bytes) => void,
): void {
  const { keyspace } = context;
  const length = entry !== undefined && isString(entry.value) ? entry.value.length : 0;
  if (end > length) context.databases.reserve(end - length);
  if (entry?.value instanceof Bytes) {
    keyspace.change(key, entry);
    edit(entry.value);
    return;
  }
  const text = entry !== undefined && isString(entry.value) ? textOf(entry.value) : '';
  if (length > TEXT_BYTES_MAX) meter.charge(length);
  const bytes = text.length <= TEXT_BYTES_MAX ? desk : new Bytes();
  bytes.renew(text);
  edit(bytes);
  const value = stringOf(bytes);
  if (value === desk) desk = new Bytes();
  putString(context, key, entry, value);
}

/** Replaces the string of a key, which holds `entry`, and keeps the deadline. */
export function putString(context: Context, key: string, entry: Entry | undefined, value: PlainString): void {
  if (entry !== undefined) context.keyspace.replace(key, entry, value);
  else context.keyspace.set(key, value, 0);
}

/** Returns the bytes in the form in which a key should hold them. */
export function stringOf(bytes: Bytes): PlainString {
  return bytes.length <= TEXT_BYTES_MAX ? bytes.toString() : bytes;
}
