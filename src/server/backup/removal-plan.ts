/**
 * Decides which files leave an archive that shares the data's file system.
 *
 * 1. The archive leaves a reserve free, so that the data seldom has to wait for a removal. A small archive
 *    leaves only as much as it takes, because its history is worth more than its space.
 * 2. The oldest backup goes first, with the log up to the next one. The newest backup always stays.
 * 3. If the log after that backup is what takes the space, a new backup replaces it.
 * 4. That log is truncated only if this lets the data, or the new backup, be written.
 * 5. Shards are restored to a time that all their archives have. The backup for the latest such time is not
 *    given up for the reserve.
 */
import type { ArchiveFile, Catalogue } from '../../backup/catalogue.ts';

export interface ArchiveFacts extends Pick<Catalogue, 'backups' | 'logs'> {
  /** The timestamp up to which all other shards have archived their logs. */
  readonly othersTime: number;
}

export interface Room {
  /** The free space that the data does not need now. May be negative. */
  readonly spareBytes: number;
  readonly reserveBytes: number;
  /** An archive of this size is too small to be worth shortening. */
  readonly negligibleBytes: number;
}

export interface Demand {
  /** The spare space that a write needs. */
  readonly bytes: number;
  readonly mayTruncateLog: boolean;
}

export interface RemovalPlan {
  /** In the order of removal, in which a crash leaves no gap. */
  readonly files: readonly ArchiveFile[];
  readonly truncatesLog: boolean;
  readonly isBackupDue: boolean;
}

export type FileSize = (file: ArchiveFile) => number;

export function totalBytes(files: readonly ArchiveFile[], bytesOf: FileSize): number {
  return files.reduce((sum, file) => sum + bytesOf(file), 0);
}

export function planRemoval(
  { backups, logs, othersTime }: ArchiveFacts,
  bytesOf: FileSize,
  { spareBytes, reserveBytes, negligibleBytes }: Room,
  demand: Demand,
): RemovalPlan {
  const files: ArchiveFile[] = [];
  const newest = backups.at(-1);
  if (newest === undefined) return { files, truncatesLog: false, isBackupDue: true };
  let [kept, spare] = [totalBytes([...backups, ...logs], bytesOf), spareBytes - demand.bytes];
  const isShort = (): boolean => kept > negligibleBytes && spare < Math.min(reserveBytes, kept);
  const remove = (file: ArchiveFile | undefined): void => {
    if (file === undefined) return;
    files.push(file);
    kept -= bytesOf(file);
    spare += bytesOf(file);
  };
  const newestFirst = logs.toSorted((one, other) => other.last - one.last);
  const commonAt = backups.findLastIndex(({ time }) => time < othersTime);
  for (const [at, oldestKept] of backups.entries()) {
    const keepsCommon = at > 0 && at - 1 === commonAt && spare >= 0;
    if (!isShort() || keepsCommon) return { files, truncatesLog: false, isBackupDue: false };
    remove(backups[at - 1]);
    while ((newestFirst.at(-1)?.last ?? Infinity) <= oldestKept.last) remove(newestFirst.pop());
  }
  const logBytes = totalBytes(newestFirst, bytesOf);
  const isBackupDue = isShort() && logBytes > bytesOf(newest);
  const truncatesLog = demand.mayTruncateLog && isShort() && spare < 0 && spare + logBytes >= 0;
  if (truncatesLog) for (const log of newestFirst) if (spare < 0) remove(log);
  return { files, truncatesLog, isBackupDue: isBackupDue || truncatesLog };
}
