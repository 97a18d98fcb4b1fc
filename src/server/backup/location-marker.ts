/**
 * Detects a backup location that is not mounted, or was emptied, by a file in it. With
 * `--require-backup-marker`, the operator creates that file. Otherwise a node does so when it first uses the
 * location, and remembers that.
 */
import { Archive } from '../../backup/archive.ts';
import { BackupError } from '../../backup/errors.ts';
import type { BackupTarget } from '../../backup/target.ts';
import type { Wal } from '../../wal/wal.ts';
import type { Config } from '../config/config.ts';
import type { Notes } from '../health/notes.ts';

const MARKER = 'kvorum-backups';

export interface MarkerOptions {
  readonly config: Pick<Config, 'requireBackupMarker'>;
  readonly target: BackupTarget;
  readonly wal: Pick<Wal, 'identity'>;
  readonly notes: Pick<Notes, 'backupLocation'>;
}

/** Rejects if nothing may be written to the location. */
export async function checkMarker({ config, target, wal, notes }: MarkerOptions): Promise<void> {
  const location = target.pathOf('');
  if (!(await hasMarker(target))) {
    // A rule of the bucket, or a job that removes old files, may have removed only the marker.
    const hasBackups = async (): Promise<boolean> =>
      (await new Archive(target, wal.identity.clusterId).catalogue()).backups.length > 0;
    if (config.requireBackupMarker || (notes.backupLocation === location && !(await hasBackups())))
      throw new BackupError(
        `${target.pathOf(MARKER)} is missing, so the location is not mounted or was emptied; mount it, or create that file to start a new archive`,
      );
    // A full location must still be pruned. The other writes of the round report any problem.
    await target.write(MARKER, []).catch(() => {});
    if (!(await hasMarker(target))) return;
  }
  notes.backupLocation = location;
}

/** Reads the file, because listing a bucket costs ten times as much. */
async function hasMarker(target: BackupTarget): Promise<boolean> {
  try {
    const content = await target.read(MARKER);
    for await (const _ of content ?? []) break;
    return content !== null;
  } catch {
    // It may belong to another user, or be in cold storage.
    return (await target.list('')).includes(MARKER);
  }
}
