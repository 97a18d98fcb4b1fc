/**
 * Notices an archive of another history. A cluster that went back in time, as after a start from old copies
 * of its directories, keeps its id and gives its indexes to other entries. To continue its archive would mix
 * both histories into a state that never existed.
 */
import type { Archive } from '../../backup/archive.ts';
import type { Catalogue, Listed } from '../../backup/catalogue.ts';
import { readEntries, timeOfEntries } from '../../backup/log-file.ts';
import { asIndex, type Entry, EntryType } from '../../raft/types.ts';
import type { Wal } from '../../wal/wal.ts';
import type { Driver } from '../engine/driver.ts';

/** Entries that are compared at the end of a file. Batches carry their time, so one is enough to differ. */
const COMPARED_ENTRIES = 8;

interface Own {
  readonly driver: Pick<Driver, 'appliedIndex' | 'durableIndex'>;
  readonly wal: Pick<Wal, 'firstIndex' | 'read'>;
}

/**
 * Whether the newest files contradict this node's log. Needs a read round after the listing. Entries that are
 * compacted can't be compared; the archive then goes on with a backup, behind a gap.
 */
export async function isOtherHistory(archive: Archive, catalogue: Catalogue, own: Own): Promise<boolean> {
  const [backup, log] = [catalogue.backups.at(-1), catalogue.logs.at(-1)];
  if (Math.max(catalogue.last, backup?.last ?? 0) > own.driver.appliedIndex) return true;
  if (backup !== undefined && timeOfEntries(await ownEnd(backup, own)) > backup.time) return true;
  if (log === undefined) return false;
  const ours = await ownEnd(log, own);
  const pieces: Uint8Array[] = [];
  for await (const piece of await archive.read(log)) pieces.push(piece);
  // A damaged file proves nothing, and must not keep new backups from being written.
  const file = await readEntries(archive.pathOf(log), pieces).catch(() => null);
  if (file === null) return false;
  return ours.some(({ index, type, payload }) => {
    const batch = file.batches[index - log.first] ?? null;
    return batch === null ? type === EntryType.batch : !batch.equals(payload);
  });
}

/** Returns this node's entries at the end of a file, as far as its disk has them. */
async function ownEnd({ first, last }: Listed, { driver, wal }: Own): Promise<readonly Entry[]> {
  const entries: Entry[] = [];
  const from = Math.max(first, wal.firstIndex, last - COMPARED_ENTRIES + 1);
  // From the end, and only up to the first batch: entries can be large.
  for (
    let at = Math.min(last, driver.durableIndex);
    at >= from && entries[0]?.type !== EntryType.batch;
    at -= 1
  )
    entries.unshift(...(await wal.read(asIndex(at), asIndex(at), Infinity)));
  return entries;
}
