/** In-place modification of string values. */
import type { Context } from '../context.ts';
import type { Entry } from '../keyspace/entry.ts';
import { Bytes, CHUNK_BYTES } from '../types/bytes.ts';
import { isString, type PlainString, textOf } from '../types/value.ts';
import { meter } from '../base/meter.ts';

/**
 * Strings up to this length stay JavaScript strings. Copying one twice per modification takes about 1 µs,
 * which is a better trade than the memory overhead of a mutable `Bytes`, and makes every read faster.
 */
const TEXT_BYTES_MAX = CHUNK_BYTES;

/**
 * Reused buffer for modifying short strings. Allocating one per call would cost ten times as much as all the
 * other work.
 */
let scratch = new Bytes();

/**
 * Calls `edit` to modify the string under the key. Call this only if the string will change. `entry` is the
 * key's current entry, which must hold a string; a missing key starts as an empty string. `end` is the
 * position after the last byte that `edit` writes.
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
  const bytes = text.length <= TEXT_BYTES_MAX ? scratch : new Bytes();
  bytes.renew(text);
  edit(bytes);
  const value = stringOf(bytes);
  if (value === scratch) scratch = new Bytes();
  putString(context, key, entry, value);
}

/** Replaces the string under a key and keeps its expiry time. `entry` is the key's current entry. */
export function putString(context: Context, key: string, entry: Entry | undefined, value: PlainString): void {
  if (entry !== undefined) context.keyspace.replace(key, entry, value);
  else context.keyspace.set(key, value, 0);
}

/**
 * Returns the representation to store: a JavaScript string if the value is short, otherwise the `Bytes`
 * itself.
 */
export function stringOf(bytes: Bytes): PlainString {
  if (bytes.length > TEXT_BYTES_MAX) return bytes;
  if (bytes !== scratch) bytes.retire();
  return bytes.toString();
}
