/** Names of scripts, and of messages in streams. */
import { createHash } from 'node:crypto';

/** SHA-1 of a byte string in hexadecimal. */
export function sha1(text: string): string {
  return createHash('sha1').update(text, 'latin1').digest('hex');
}

/** SHA-1 of a list of byte strings, each with its length, as a byte string. */
export function sha1OfAll(texts: readonly string[]): string {
  const hash = createHash('sha1');
  for (const text of texts) hash.update(`${text.length}:`).update(text, 'latin1');
  return hash.digest().toString('latin1');
}
