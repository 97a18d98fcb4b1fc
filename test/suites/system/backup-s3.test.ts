/** Backups in S3, against `rclone serve s3` on loopback, which checks signatures. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { describe, expect, test, vi } from 'vitest';
import { load, withTarget } from '../../../src/backup/load.ts';
import { PART_BYTES } from '../../../src/backup/s3/s3-target.ts';
import { HAS_S3_SERVER, s3 } from '../../support/s3-server.ts';
import { kvorum } from '../../support/processes.ts';
import { ioredisOf } from '../../support/resources.ts';
import { retryTransient, until } from '../../support/wait.ts';
import { archived, restored, started } from '../../support/backups.ts';

vi.setConfig({ testTimeout: 300_000 });

async function* breaking(first: Buffer): AsyncGenerator<Buffer> {
  yield first;
  throw new Error('broken');
}

describe.runIf(HAS_S3_SERVER)('S3', () => {
  test('uploads large files in parts, paginates long listings, and reports invalid settings', async () => {
    const { bucket, start } = await s3();
    mkdirSync(join(bucket, 'many'));
    for (let at = 0; at < 1100; at++) writeFileSync(join(bucket, 'many', `${at}`), '');
    await start();
    await withTarget('s3://bucket', async (target) => {
      expect(new Set(await target.list('many/')).size).toBe(1100);
      const content = randomBytes(2 * PART_BYTES + 5);
      await target.write('large', [content]);
      expect(
        Buffer.concat(await Readable.from((await target.read('large'))!).toArray()).equals(content),
      ).toBe(true);
      await target.remove('large');
      await expect(target.write('large', breaking(content))).rejects.toThrow('broken');
      expect(await target.read('large')).toBeNull();
    });
    await expect(load('s3://other', null)).rejects.toThrow('NoSuchBucket');
    vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'wrong');
    await expect(load('s3://bucket', null)).rejects.toThrow('SignatureDoesNotMatch');
  });

  test('an undo reads the archive from a bucket', async () => {
    await (await s3()).start();
    const target = 's3://bucket/shop';
    const node = await archived(await started(1, ['--backup-to', target, '--backup-log-every', '1s']));
    const client = ioredisOf(node);
    await client.set('key', 'old');
    await client.flushall();
    await kvorum('undo', target, '--url', `127.0.0.1:${node.port}`, '--command', 'FLUSHALL', '--yes');
    expect(await client.get('key')).toBe('old');
  });

  test('a node keeps serving during an S3 outage, raises an alarm, and leaves no gap in the archive even if it restarts', async () => {
    const { start } = await s3();
    const server = await start();
    const target = 's3://bucket/shop one/ä';
    const cluster = await started(1, [
      '--backup-to',
      target,
      '--backup-log-every',
      '1s',
      '--snapshot-bytes',
      '4mb',
    ]);
    const node = await archived(cluster);
    const failing = async (): Promise<boolean | undefined> =>
      (await cluster.status(node))?.alarms?.some(({ name }) => name === 'backup-failing');
    await server.stop();
    await until('the alarm', async () => (await failing()) === true);
    const client = ioredisOf(node);
    // Write more than one log segment, so that compaction would normally remove one.
    for (let at = 0; at < 30; at++) await client.set('filler', Buffer.alloc(1_000_000));
    await client.set('key', 'in the outage');
    await cluster.restart(node);
    await start();
    await archived(cluster);
    await until('the alarm to clear', async () => (await failing()) === false);
    await client.append('key', ', and at the end');
    expect(await cluster.kill(node, 'SIGTERM')).toBe(0);

    const listing = await kvorum('backup', 'list', target);
    const backups = listing.match(/\S+\.backup/g)!;
    expect(backups).toHaveLength(1);
    expect((await load(listing.split('\n')[0] + backups[0], null)).store.size).toBe(0);
    const next = await restored(target);
    expect(await retryTransient(() => ioredisOf(next.node).get('key'))).toBe('in the outage, and at the end');
  });
});
