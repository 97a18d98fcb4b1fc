/**
 * Notices an archive of another history. A cluster that went back in time, as after a start from old copies
 * of its directories, keeps its id and gives its indexes to other entries. To continue its archive would mix
 * both histories into a state that never existed.
 */
import type { Archive } from '../../backup/archive.ts';
import type { Catalogue, Listed } from '../../backup/catalogue.ts';
import { messageOf, OutageError } from '../../backup/errors.ts';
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

/** `unreadable`: the newest log file can't be compared, and a restore would fail at it. */
export type History = 'same' | 'other' | { readonly unreadable: string };

/**
 * Compares the newest files with this node's log. Needs a ReadIndex round after the listing. Compacted
 * entries can't be compared; the archive then continues with a backup, after a gap.
 */
export async function compareHistory(archive: Archive, catalogue: Catalogue, own: Own): Promise<History> {
  const [backup, log] = [catalogue.backups.at(-1), catalogue.logs.at(-1)];
  if (Math.max(catalogue.last, backup?.last ?? 0) > own.driver.appliedIndex) return 'other';
  if (backup !== undefined && timeOfEntries(await ownEnd(backup, own)) > backup.time) return 'other';
  if (log === undefined) return 'same';
  const ours = await ownEnd(log, own);
  try {
    const { batches } = await readEntries(archive.pathOf(log), await archive.read(log));
    const differs = ours.some(({ index, type, payload }) => {
      const batch = batches[index - log.first] ?? null;
      return batch === null ? type === EntryType.batch : !batch.equals(payload);
    });
    return differs ? 'other' : 'same';
  } catch (error) {
    if (error instanceof OutageError) throw error;
    // A file that is corrupt or unreadable proves nothing, and must not prevent new backups.
    return log.last > (backup?.last ?? 0) ? { unreadable: messageOf(error) } : 'same';
  }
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
