/** Helpers for decoding the arguments of a command with few allocations. */
import './latin1.ts';

const NAME_BYTES_MAX = 24;
/** Size of the direct-mapped cache of command names. Must be a power of two. */
const CACHE_SIZE = 1024;

const SHORT_BYTES_MAX = 20;
const codesByLength: readonly number[][] = Array.from({ length: SHORT_BYTES_MAX + 1 }, (_, length) =>
  Array.from({ length }, () => 0),
);

const names: string[] = Array.from({ length: CACHE_SIZE }, () => '');

/**
 * Returns the command name as an interned string. A cache hit saves a native call, and hashing the string
 * again.
 */
export function commandName(bytes: Buffer, start: number, end: number): string {
  const length = end - start;
  if (length > NAME_BYTES_MAX) return bytes.latin1Slice(start, end);
  let place = 0;
  for (let at = start; at < end; at++) place = (place * 31 + (bytes[at] ?? 0)) & (CACHE_SIZE - 1);
  const known = names[place] ?? '';
  let same = known.length === length;
  for (let at = 0; same && at < length; at++) same = known.charCodeAt(at) === bytes[start + at];
  return same ? known : (names[place] = bytes.latin1Slice(start, end));
}

/** Returns the bytes as a string. For a short one, a native call would take up to twice as long. */
export function argumentAt(bytes: Buffer, start: number, end: number): string {
  if (end - start > SHORT_BYTES_MAX) return bytes.latin1Slice(start, end);
  const codes = codesByLength[end - start] as number[];
  for (let at = 0; at < codes.length; at++) codes[at] = bytes[start + at] ?? 0;
  return String.fromCharCode.apply(null, codes);
}

/**
 * Returns a preallocated array for `count` arguments. V8 would grow an empty one to a capacity of 17 on the
 * first write, and would copy a literal of constants, so the elements are a variable.
 */
export function arrayFor(count: number, filler = ''): string[] {
  if (count === 2) return [filler, filler];
  if (count === 3) return [filler, filler, filler];
  return count === 4 ? [filler, filler, filler, filler] : [filler];
}
