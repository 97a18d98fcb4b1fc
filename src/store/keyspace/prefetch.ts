/**
 * Brings the keys of the next commands into the processor's cache. A look-up waits for memory three times in
 * a row. In a tight loop over many keys these waits overlap.
 */
import { fnv1a } from '../base/fnv.ts';
import type { Keyspace } from './keyspace.ts';

/** Commands whose keys are fetched together. */
export const PREFETCHED_MAX = 32;
/** Fewer keys stay in the cache, and longer ones are not worth a second hash. */
const KEYS_MIN = 4096;
const KEY_BYTES_MAX = 128;

const hashes = new Int32Array(PREFETCHED_MAX);

/** Prefetches for the items from `from` on. `keyOf` may guess: a wrong key only costs time. */
export function prefetch<Item>(
  { size, table }: Keyspace,
  items: readonly Item[],
  from: number,
  keyOf: (item: Item) => string | undefined,
): void {
  const end = Math.min(items.length, from + PREFETCHED_MAX);
  if (size < KEYS_MIN || table.packed === null || end - from === 1) return;
  let count = 0;
  for (let at = from; at < end; at++) {
    const key = keyOf(items[at] as Item);
    if (key !== undefined && key.length <= KEY_BYTES_MAX) hashes[count++] = fnv1a(key);
  }
  table.packed.prefetch(hashes, count);
}
