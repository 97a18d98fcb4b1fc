/** SHA-1 digests, which identify scripts and IDMPAUTO stream messages. */
import { createHash } from 'node:crypto';
import { LruTable } from '../base/lru-table.ts';

/** Limits of the cache of digests: the number of scripts, and the length of one. */
const CACHED_SCRIPTS_MAX = 256;
const CACHED_SCRIPT_BYTES_MAX = 4096;

const digests = new LruTable<string, string>(CACHED_SCRIPTS_MAX, Infinity);

/** SHA-1 of a byte string in hexadecimal. */
export function sha1(text: string): string {
  return createHash('sha1').update(text, 'latin1').digest('hex');
}

/** As `sha1`, with a cache. Computing a digest takes longer than running a short script. */
export function sha1OfScript(body: string): string {
  if (body.length > CACHED_SCRIPT_BYTES_MAX) return sha1(body);
  let digest = digests.use(body);
  if (digest === undefined) digests.add(body, (digest = sha1(body)), body.length);
  return digest;
}

/** Binary SHA-1 digest of a list of byte strings, each prefixed with its length. */
export function sha1OfAll(texts: readonly string[]): string {
  const hash = createHash('sha1');
  for (const text of texts) hash.update(`${text.length}:`).update(text, 'latin1');
  return hash.digest().toString('latin1');
}
