/**
 * Finds the keys that take the most memory. The page requests the keyspace one part at a time, so
 * the node keeps no state, and a scan ends when its page is closed.
 */
import { BUCKET_COUNT } from '../../store/keyspace/entry-table.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import type { Slice, Turns } from '../http/turns.ts';
import type { LargeKey, LargestKeys } from './views.ts';

export const LARGEST_KEYS_MAX = 50;
const NAME_BYTES_MAX = 1024;
/** The most time slices per response. */
const SLICES_MAX = 50;

/** `from`: 0, or `next` of the previous part. `now`: ms since 1970. */
export async function largestKeys(
  turns: Turns,
  store: StateMachine,
  database: number,
  from: number,
  now: number,
  permitted: (key: string) => boolean,
): Promise<LargestKeys> {
  const keys: LargeKey[] = [];
  let next = from;
  const slice: Slice<boolean> = (hasTime) => {
    const keyspace = store.databases.at(database);
    for (; next < BUCKET_COUNT && hasTime(); next += 1) {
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
    return next < BUCKET_COUNT;
  };
  for (let slices = 0, hasMore = true; hasMore && slices < SLICES_MAX; slices += 1)
    hasMore = await turns.runSlice(slice);
  return { keys, next, end: BUCKET_COUNT };
}
