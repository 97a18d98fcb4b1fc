/** The `kvorum doctor` check of whether the configured retention fits on the data's disk. */
import { sizeText } from '../../files/size-text.ts';
import { type Finding, finding } from '../health/finding.ts';
import type { ArchiveSpace } from './retention.ts';

export function judgeArchiveSpace(
  { usedBytes, projectedBytes, isNew, room }: ArchiveSpace,
  keep: number,
): Finding {
  const missing = projectedBytes + Math.min(room.reserveBytes, projectedBytes) - usedBytes - room.spareBytes;
  const needed = isNew
    ? `at least ${sizeText(projectedBytes)}; run this again after the second backup, under the usual load`
    : `about ${sizeText(projectedBytes)}`;
  return finding(
    'backups',
    `backups take ${sizeText(usedBytes)} of the data's disk, and ${keep} with their log need ${needed}`,
    missing > 0,
    `the oldest will be removed early: set --backup-to to other storage, add ${sizeText(Math.max(0, missing))} to the disk, or lower --backup-keep`,
  );
}
