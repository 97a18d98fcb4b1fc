import { FORMAT_OF } from '../entry-format.ts';
import type { Collection } from '../types/collection.ts';
import {
  isString,
  PACKED_STRING_BYTES_MAX,
  packedSinceOf,
  savedBytesOf,
  type Value,
} from '../types/value.ts';

/** Log format 8 charges for every collection up to this size, whether or not a node packs it. */
const CHARGED_BYTES_MAX: number = 20 * 1024;
/** Memory of the objects through which a command uses a packed collection. */
const WRAPPER_BYTES = 192;

/**
 * Returns the memory that reading the value takes if it is stored off-heap. Charge this wherever a request
 * holds the values of many keys. It is the same on every node, wherever the value is stored. While a
 * collection counts at its size as objects, that size covers the copy.
 */
export function readCopyBytes(value: Value | undefined, format: number): number {
  if (value === undefined) return 0;
  return isString(value) ? stringCopyBytes(value.length) : collectionCopyBytes(value, format);
}

export function stringCopyBytes(length: number): number {
  return length <= PACKED_STRING_BYTES_MAX ? length : 0;
}

function collectionCopyBytes(value: Collection, format: number): number {
  if (value.pack === undefined) return 0;
  const { bytes } = value;
  const saved = Math.max(format, FORMAT_OF.packedSizes) >= packedSinceOf(value) ? savedBytesOf(value) : 0;
  if (value.type === 'ReJSON-RL') return saved === 0 ? 0 : bytes - saved;
  return saved === 0 && bytes > CHARGED_BYTES_MAX ? 0 : WRAPPER_BYTES + bytes - saved;
}
