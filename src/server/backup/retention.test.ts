import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Archive, type WriterStatus } from '../../backup/archive.ts';
import { DirectoryTarget } from '../../backup/directory-target.ts';
import { BackupRetention, type BackupRetentionOptions } from './retention.ts';

test.each([
  ['this node', 'n1', 0],
  ['another node', 'n2', 1],
])('how much of the newest log stays on a full disk if %s writes it', async (_, writer, logsLeft) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-retention-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const archive = new Archive(new DirectoryTarget(directory), null);
  await archive.write({ kind: 'backup', first: 1, last: 1, time: 1000 }, [Buffer.alloc(8192, 'a')]);
  await archive.write({ kind: 'log', first: 2, last: 3, time: 2000 }, [Buffer.alloc(8192, 'a')]);
  vi.spyOn(archive, 'isIntact').mockResolvedValue(true);
  vi.spyOn(archive, 'readWriterStatus').mockResolvedValue({ node: writer } as WriterStatus);
  const room = { spareBytes: -1, reserveBytes: 1, negligibleBytes: 0 };
  const retention = new BackupRetention({
    config: { id: 'n1' },
    archive,
    disk: { room: async () => room, releaseMs: 0 },
    isOwn: async () => true,
    onRemoved() {},
    async onTruncation() {},
    logger: pino({ enabled: false }),
  } as unknown as BackupRetentionOptions);
  await retention.makeRoom({ bytes: 0, mayTruncateLog: true });
  const { backups, logs } = await archive.catalogue();
  expect([backups.length, logs.length]).toEqual([1, logsLeft]);
});
