/**
 * Computes the size of Redis's listpacks. kvorum stores nothing in listpacks, but divides streams into nodes
 * where Redis does, which depends on this size. Clients can see the nodes: trimming with `~` removes whole
 * ones.
 */
import { parseInteger } from '../base/integer.ts';

/** Size of the header and the end mark. */
export const LISTPACK_BYTES = 7;

/** The lengths of strings on whose encoding servers disagree: see `rdb/packed.ts`. */
export const DISPUTED_BYTES_MIN = 16_378;
export const DISPUTED_LENGTHS: readonly number[] = [DISPUTED_BYTES_MIN, 2_097_146, 268_435_450];

export function hasDisputedLength({ length }: string): boolean {
  return length >= DISPUTED_BYTES_MIN && DISPUTED_LENGTHS.includes(length);
}

/** Longest text of a 64-bit integer. */
const INTEGER_CHARACTERS_MAX = 20;

/** Size of a string as an element. Canonical integers are stored as numbers. */
export function stringBytes(text: string): number {
  const { length } = text;
  if (length > 0 && length <= INTEGER_CHARACTERS_MAX) {
    const code = text.charCodeAt(0);
    // An integer begins with a digit or a sign. Most strings are ruled out here.
    if ((code >= 0x30 && code <= 0x39) || code === 0x2d) {
      const value = parseInteger(text);
      if (value !== undefined) return integerBytes(Number(value));
    }
  }
  return withBackLength(length < 64 ? 1 + length : length < 4096 ? 2 + length : 5 + length);
}

/** Size of an integer as an element. Depends only on its magnitude. */
export function integerBytes(value: number): number {
  if (value >= 0 && value <= 127) return 2;
  if (value >= -4096 && value < 4096) return 3;
  if (value >= -0x8000 && value < 0x8000) return 4;
  if (value >= -0x80_0000 && value < 0x80_0000) return 5;
  if (value >= -0x8000_0000 && value < 0x8000_0000) return 6;
  return 10;
}

/** Adds the element's own length at its end, with which Redis reads a listpack backwards. */
function withBackLength(bytes: number): number {
  if (bytes <= 127) return bytes + 1;
  if (bytes < 16_383) return bytes + 2;
  if (bytes < 2_097_151) return bytes + 3;
  return bytes < 268_435_455 ? bytes + 4 : bytes + 5;
}
