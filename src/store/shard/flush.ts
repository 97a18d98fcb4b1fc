/**
 * Handles FLUSHDB and FLUSHALL during a migration. A flush replaces the whole table of a database, so the
 * source must record the removed keys as changes, and the target must put back the keys that it has copied.
 */
import { meter } from '../base/meter.ts';
import type { Entry } from '../keyspace/entry.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import type { KeyTable } from '../keyspace/key-table.ts';
import { PLAIN } from '../keyspace/usage.ts';
import { forkOf } from '../types/value.ts';
import { flagsOf, type Ranges } from '../slots/ranges.ts';
import { keySlot } from '../slots/slot.ts';
import { addTo, type IncomingMigration, type ShardState } from '../slots/state.ts';
import type { FlushedKeyspace } from '../keyspace/ownership.ts';

/**
 * Largest flush that a migration survives. Recording the keys on the source and putting them back on the
 * target both visit every flushed key within one log entry, so a larger flush restarts the copy instead. The
 * limit affects how entries are applied, so it must be the same on all nodes.
 */
export const FLUSHED_KEYS_MAX = 100_000;
const FLUSHED = 'keys were flushed during the copy';

/** The part of `Shard` that a flush changes. */
interface Migrations {
  readonly state: ShardState | null;
  readonly receiving: IncomingMigration | null;
  invalidateCopy(reason: string): void;
  recordKeyChange(database: number, key: string): void;
  drop(ending: NonNullable<IncomingMigration['ending']>): void;
}

/**
 * Updates the migrations in progress after a database was flushed. `old`: the key table before the flush,
 * which held `size` keys.
 */
export function afterFlush(shard: Migrations, keyspace: FlushedKeyspace, old: KeyTable, size: number): void {
  const { state, receiving: arrival } = shard;
  if (state === null) return;
  // Turn off the request's memory budget, because the flush can no longer be aborted.
  meter.turnOff();
  const { database } = keyspace;
  const { departure } = state;
  const isSmall = size <= FLUSHED_KEYS_MAX;
  if (departure?.format === undefined || !isSmall) shard.invalidateCopy(FLUSHED);
  else {
    // Sort the keys, because their order in the hash table differs between nodes.
    const keys = entriesIn(old, departure.move.slots).map(({ key }) => key);
    for (const key of keys.sort()) shard.recordKeyChange(database, key);
  }
  if (arrival !== null && restarts(arrival, database, isSmall))
    shard.drop({ outcome: 'again', reason: FLUSHED });
  else if (arrival !== null && (arrival.keys[database] ?? 0) > 0)
    for (const entry of entriesIn(old, arrival.move.slots))
      keyspace.adopt(entry.key, forkOf(entry.value), entry, entry.usage & ~PLAIN);
  for (const counts of [state.sweep?.keys, state.sweep?.expiring])
    if (counts !== undefined) addTo(counts, database, -Infinity);
}

/**
 * Whether a flush restarts the incoming migration. A cluster client flushes the shards one by one, and misses
 * slots that change owner between two of its flushes. So a flush aborts an imminent cutover, but only once:
 * otherwise frequent flushes would make the migration fail.
 */
function restarts(
  { format, keys, phase, retries }: IncomingMigration,
  database: number,
  isSmall: boolean,
): boolean {
  if (format === undefined) return true;
  return (keys[database] ?? 0) > 0 && (!isSmall || (phase === 'closing' && retries === 0));
}

function entriesIn(table: KeyTable, slots: Ranges): Entry[] {
  const isWanted = flagsOf(slots);
  const entries: Entry[] = [];
  for (let bucket = 0; bucket < BUCKET_COUNT; bucket++)
    for (const entry of table.entriesOf(bucket)) if (isWanted[keySlot(entry.key)] === 1) entries.push(entry);
  return entries;
}
