/** Makes the arguments of a command from bytes, with few allocations. */
import './latin1.ts';

const NAME_BYTES_MAX = 24;
/** A power of two. A name replaces the one that had its place. */
const PLACES = 1024;

const names: string[] = Array.from({ length: PLACES }, () => '');

/** A name that came before gives the same string again, which saves a call into Node and a hash. */
export function commandName(bytes: Buffer, start: number, end: number): string {
  const length = end - start;
  if (length > NAME_BYTES_MAX) return bytes.latin1Slice(start, end);
  let place = 0;
  for (let at = start; at < end; at++) place = (place * 31 + (bytes[at] ?? 0)) & (PLACES - 1);
  const known = names[place] ?? '';
  let same = known.length === length;
  for (let at = 0; same && at < length; at++) same = known.charCodeAt(at) === bytes[start + at];
  return same ? known : (names[place] = bytes.latin1Slice(start, end));
}

/** Returns an array to be filled. An empty one would grow to 17 places with the first argument. */
export function arrayFor(count: number): string[] {
  if (count === 2) return ['', ''];
  if (count === 3) return ['', '', ''];
  return count === 4 ? ['', '', '', ''] : [''];
}
