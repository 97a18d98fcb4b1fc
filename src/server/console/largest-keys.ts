/**
 * Finds the keys that take the most memory. The page requests the keyspace one part at a time, so
 * the node keeps no state, and a scan ends when its page is closed.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { BUCKET_COUNT } from '../../store/keyspace/entry-table.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { LargeKey, LargestKeys } from './views.ts';

export const LARGEST_KEYS_MAX = 50;
const NAME_BYTES_MAX = 1024;
/**
 * Length of a time slice, after which the scan yields to the event loop, and the maximum slices per response.
 */
const SLICE_MS = 2;
const SLICES_MAX = 50;

/** `from`: 0, or `next` of the previous part. `now`: ms since 1970. */
export async function largestKeys(
  store: StateMachine,
  database: number,
  from: number,
  now: number,
  permitted: (key: string) => boolean,
): Promise<LargestKeys> {
  const keys: LargeKey[] = [];
  let next = from;
  for (let slices = 0; slices < SLICES_MAX && next < BUCKET_COUNT; slices += 1) {
    const keyspace = store.databases.at(database);
    const until = performance.now() + SLICE_MS;
    for (; next < BUCKET_COUNT && performance.now() < until; next += 1) {
      for (const entry of store.entriesOf(next, database)) {
        const { key, type } = entry;
        const size = keyspace.bytesOf(entry);
        if (size <= (keys[LARGEST_KEYS_MAX - 1]?.size ?? 0)) continue;
        if (store.isExpired(entry, () => now) || store.shard.hides(key) || !permitted(key)) continue;
        const cut = key.length > NAME_BYTES_MAX;
        keys.push({
          key: key.slice(0, NAME_BYTES_MAX),
          cut,
          bucket: next,
          version: keyspace.versionOf(entry),
          type,
          size,
        });
        keys.sort((one, other) => other.size - one.size).splice(LARGEST_KEYS_MAX);
      }
    }
    await nextTurn();
  }
  return { keys, next, end: BUCKET_COUNT };
}
