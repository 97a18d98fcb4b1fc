/** Scheduled backups of two shards, after the clock of one was a day ahead for a moment. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { foldersIn } from '../../support/archive-folders.ts';
import { Processes } from '../../support/faults/processes.ts';
import { urlOf } from '../../support/nodes/cluster.ts';
import { kvorum } from '../../support/processes.ts';
import { send } from '../../support/resp-client.ts';
import { temporaryDirectory } from '../../support/temporary.ts';
import { until } from '../../support/wait.ts';
import { readRestored } from '../../soak/transactions/restore.ts';
import { scheduleArgs } from '../../soak/transactions/scheduled-backups.ts';
import { archived } from '../../support/backups.ts';

test('later writes are restored and reported, and no key of the other shard expires', async () => {
  const archive = join(temporaryDirectory(), 'archive');
  const args = ['--proxy', ...scheduleArgs(archive)];
  const machines = await Processes.create({ clusters: 2, size: 1, direct: true, preloads: ['clock'], args });
  onTestFinished(() => machines.dispose());
  await machines.bootstrap();
  const [main, second] = [machines.all[0]!, machines.all[1]!];
  await machines.kvorum(main, 'shard', 'move', '15495', 's2');
  await Promise.all(machines.clusters.map(archived));
  const isAhead = async () =>
    Number(((await send(second, ['TIME']))[0] as string[])[0]) > Date.now() / 1000 + 3600;
  machines.skewClock(second, 86_400_000);
  await until('the clock to jump', isAhead);
  await send(main, ['SET', 'a', 'during']);
  machines.skewClock(second, 0);
  await until(
    'the clock to be set back',
    async () =>
      (await machines.clusters[1]!.status(second))?.alarms?.some(({ name }) => name === 'time-ahead') ===
      true,
  );

  // No transaction carries the timestamp from one shard to the other.
  await send(main, ['SET', 'a', 'after']);
  await send(main, ['SET', 'b', 'after', 'EX', '3600']);
  await machines.kvorum(main, 'shard', 'recover', urlOf(main), urlOf(second), '--yes-i-accept-data-loss');
  expect(await send(main, ['GET', 'b'])).toEqual(['after']);
  const writtenAt = Date.now();
  const listed = async () =>
    Date.parse(/together are complete until (\S+)/.exec(await kvorum('backup', 'list', archive))![1]!);
  // With a shard's first clock reading, the reported time falls back to that of its last file for a moment.
  const hasReading = (folder: string) =>
    readdirSync(join(archive, folder)).some((name) => name.endsWith('.clock'));
  await until('both shards to archive a clock reading', () => foldersIn(archive).every(hasReading));
  await until('the archives to catch up', async () => (await listed()) > writtenAt);
  await machines.halt();
  const lostAt = Date.now();

  const { replies, reported } = await readRestored(archive, null, [['MGET', 'a', 'b']]);
  expect(replies).toEqual([['after', 'after']]);
  expect(reported).toBeGreaterThan(writtenAt);
  expect(reported).toBeLessThan(lostAt);
  expect(await kvorum('backup', 'verify', archive)).toContain(`as of ${new Date(reported).toISOString()}`);
});
