/**
 * Makes strings of the names of commands. A name that came before gives the same string again: that saves a
 * call into Node, and the hash for the look-up in the command table.
 */
import './latin1.ts';

const NAME_BYTES_MAX = 24;
/** A power of two. A name replaces the one that had its place. */
const PLACES = 1024;

const names: string[] = Array.from({ length: PLACES }, () => '');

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
