/** Finds how far the archives of a cluster's shards reach together, from their listings alone. */
import type { Catalogue } from './catalogue.ts';

/**
 * Returns the time before which a restore of the latest state has every acknowledged write, in ms since
 * 1970; `null` if the archives have no point in time in common.
 */
export function completeTimeOf(catalogues: readonly Catalogue[]): number | null {
  const times = catalogues.map((catalogue) => catalogue.chainTo(null)?.time ?? -1);
  // A backup can be newer than its last entry, and a restore of several shards stops before that entry.
  if (catalogues.length > 1) times.push(...catalogues.map(({ logTime }) => logTime || Infinity));
  const cut = Math.min(...times);
  if (catalogues.length === 0 || catalogues.some((catalogue) => catalogue.chainTo(cut) === null)) return null;
  return Math.min(...catalogues.map((catalogue) => catalogue.completeUntil(cut)));
}
