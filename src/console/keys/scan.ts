/** Scans the keys of all shards, one range of buckets after the other: see the server's `key-tree.ts`. */
import type { Views } from '../../server/console/views.ts';
import { type KeyFilter, type KeyRow, scanRanges } from '../../server/reports/key-tree.ts';
import { view } from '../base/api.ts';
import { hasCode } from '../base/errors.ts';

/** What the user is looking for, and where. */
export interface Scope extends KeyFilter {
  readonly database: number;
  /** The number of buckets of the key table. */
  readonly buckets: number;
}

/**
 * A search is a prefix, or a pattern if it contains `*`. The other wildcards of SCAN are common in names, so
 * they apply only with `isGlob`.
 */
export function filterOf(match: string, isGlob: boolean): Pick<KeyFilter, 'prefix' | 'pattern'> {
  if (!isGlob && !match.includes('*')) return { prefix: match, pattern: '' };
  const pattern = isGlob ? match : match.replaceAll(/[?[\]\\]/g, '\\$&');
  return { prefix: prefixOf(pattern), pattern };
}

/** Returns the text before the first wildcard of a pattern. */
export function prefixOf(pattern: string): string {
  return (/^(?:\\.|[^*?[\\])*/s.exec(pattern)?.[0] ?? '').replaceAll(/\\(.)/gs, '$1');
}

/** Yields the parts of each range, and the share of the scan that is done. */
export function scan<Name extends 'tree' | 'names' | 'memory'>(
  name: Name,
  { database, buckets, ...filter }: Scope,
  fields: object,
  signal: AbortSignal,
): AsyncGenerator<[parts: Views[Name]['parts'], done: number]> {
  return scanRanges<Views[Name]['parts']>(buckets, async (from, to) => {
    const response = await view(name, { ...filter, ...fields, from, to }, database).catch(
      (error: unknown) => {
        if (hasCode(error, 'TOOLONG') && to - from > 1) return null;
        throw error;
      },
    );
    signal.throwIfAborted();
    return response?.parts ?? null;
  });
}

/** Returns the name of a key whose row may have only its beginning. */
export async function wholeName({
  name,
  bucket,
  version,
}: Pick<KeyRow, 'name' | 'bucket' | 'version'>): Promise<string> {
  if (bucket === null) return name;
  const query = {
    prefix: name,
    pattern: '',
    type: '',
    lease: 0,
    from: bucket,
    to: bucket + 1,
    purpose: 'read',
  };
  const keys = (await view('names', query)).parts.flatMap((part) => part.keys);
  const [whole] = keys.find((key) => keys.length === 1 || key[1] === version) ?? [];
  if (whole === undefined) throw new Error('This key has changed or is gone. Reload the list.');
  return whole;
}
