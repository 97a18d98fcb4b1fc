/**
 * Judges scheduled backups by their results: the age of the newest backup, and of the newest point in time
 * that can be restored. So a failure that raises no error is noticed, too.
 */
import type { Config } from '../config.ts';

/** The archive may lag by these rounds, which cover a change of the writer, plus a time for retries. */
const LAG_ROUNDS_MAX = 10;
const LAG_EXTRA_MS = 60_000;
/** A backup is dated by its start, so it may take this share of `--backup-every` to finish. */
const DURATION_SHARE_MAX = 0.5;

/** All in ms since 1970; 0 for never. */
export interface BackupTimes {
  readonly now: number;
  readonly startedAt: number;
  readonly backupAt: number;
  readonly archiveAt: number;
}

/** Returns what is overdue, or `null`. */
export function overdueOf(
  { now, startedAt, backupAt, archiveAt }: BackupTimes,
  { backupEveryMs, backupLogEveryMs }: Pick<Config, 'backupEveryMs' | 'backupLogEveryMs'>,
): string | null {
  const lagMsMax = LAG_ROUNDS_MAX * backupLogEveryMs + LAG_EXTRA_MS;
  // A cluster that was stopped needs time to catch up.
  if (now - startedAt <= lagMsMax) return null;
  const age = (time: number): string => `${Math.round((now - time) / 1000)} s`;
  if (backupAt === 0) return `no backup is known ${age(startedAt)} after the start of this node`;
  if (now - backupAt > backupEveryMs * (1 + DURATION_SHARE_MAX) + lagMsMax)
    return `the newest backup is ${age(backupAt)} old, and --backup-every is ${backupEveryMs / 1000} s`;
  const restorable = Math.max(archiveAt, backupAt);
  if (now - restorable > lagMsMax) return `the writes of the last ${age(restorable)} are not archived`;
  return null;
}
