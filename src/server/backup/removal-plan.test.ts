import { expect, test } from 'vitest';
import type { ArchiveFile } from '../../backup/catalogue.ts';
import { planRemoval } from './removal-plan.ts';

const filesOf = (kind: ArchiveFile['kind'], ...ends: number[]): ArchiveFile[] =>
  ends.map((last) => ({ kind, first: 1, last, time: last }));
/** Each file has 10 bytes. */
const ARCHIVE = {
  backups: filesOf('backup', 1, 2, 3),
  logs: filesOf('log', 2, 3, 4, 5),
  othersTime: Infinity,
};

test.each([
  ['the reserve is free', { spareBytes: 30 }, true, '', false],
  ['the reserve is short', { spareBytes: 29 }, true, 'b1 l2', false],
  ['the archive leaves as much as it takes', { spareBytes: 70, reserveBytes: 1000 }, true, '', false],
  ['the archive is negligible', { spareBytes: -5, negligibleBytes: 70 }, true, '', false],
  ['one backup leaves the reserve', { spareBytes: -10 }, true, 'b1 l2 b2 l3', false],
  ['the newest log takes the reserve', { spareBytes: -40 }, true, 'b1 l2 b2 l3', true],
  ["the newest log takes the data's space", { spareBytes: -41 }, true, 'b1 l2 b2 l3 l5', true],
  ['only more log wants that space', { spareBytes: -41 }, false, 'b1 l2 b2 l3', true],
  ['the newest log would not be enough', { spareBytes: -61 }, true, 'b1 l2 b2 l3', true],
])('the files to remove if %s', (_, room, mayTruncateLog, removed, isBackupDue) => {
  const full = { reserveBytes: 30, negligibleBytes: 0, ...room };
  const plan = planRemoval(ARCHIVE, () => 10, full, { bytes: 0, mayTruncateLog });
  expect(plan.files.map(({ kind, last }) => `${kind[0]}${last}`).join(' ')).toBe(removed);
  expect(plan.isBackupDue).toBe(isBackupDue);
});

test.each([
  ['have passed the newest backup', 3.5, 0, 'b1 l2 b2 l3'],
  ['have not passed it', 3, 0, 'b1 l2'],
  ['end in the oldest period', 1.5, 0, ''],
  ['end there, but the data needs the space', 1.5, -1, 'b1 l2 b2 l3'],
  ['end before all backups', 0.5, 0, 'b1 l2 b2 l3'],
])('the files to remove if the archives of the other shards %s', (_, othersTime, spareBytes, removed) => {
  const room = { spareBytes, reserveBytes: 30, negligibleBytes: 0 };
  const plan = planRemoval({ ...ARCHIVE, othersTime }, () => 10, room, { bytes: 0, mayTruncateLog: true });
  expect(plan.files.map(({ kind, last }) => `${kind[0]}${last}`).join(' ')).toBe(removed);
});
