/** A node that uses direct writes, on a real file system that is slow, hangs or loses power. */
import { writeFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import { connectTo, emptyCluster } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { request } from '../../support/nodes/cluster.ts';
import { canMountExt4, Ext4Disk } from '../../support/faults/ext4-disk.ts';
import { MiB } from '../../support/faults/small-disk.ts';

async function start() {
  const cluster = emptyCluster(['--memory', '512mb']);
  const node = await cluster.add('n1');
  const slowFile = `${node.directory}.slow`;
  node.nodeArgs = [
    `--import=${new URL(`../../support/faults/slow-disk.ts?${slowFile}`, import.meta.url).href}`,
  ];
  const disk = new Ext4Disk(cluster, node, 256 * MiB);
  onTestFinished(() => disk.unmount());
  await cluster.launch(node);
  await cluster.leader();
  const redis = await connectTo(node);
  await disk.untilDirect(redis);
  return { cluster, node, disk, redis, slowFile };
}

describe.runIf(canMountExt4())('a node with direct writes', () => {
  test('counts them in INFO', async () => {
    const { redis } = await start();
    await redis.call('SET', 'a', '1');
    expect(await redis.call('INFO', 'persistence')).toMatch(/^log_direct_writes:[1-9]/m);
  });

  test('exits when its disk loses power, and keeps every acknowledged write', async () => {
    const { cluster, node, disk } = await start();
    const acknowledged = new Map<string, string>();
    const writers = [0, 1, 2, 3].map(async (writer) => {
      const client = await connectTo(node);
      for (let count = 0; ; count += 1) {
        // The large values go through the page cache, and share pages with the direct writes around them.
        const bytes = writer === 0 && count % 25 === 10 ? MiB + count : 1 + ((count * 397) % 3000);
        const [key, value] = [`${writer}:${count}`, ''.padEnd(bytes, `${count};`)];
        if ((await client.call('SET', key, value).catch(() => null)) !== 'OK') return;
        acknowledged.set(key, value);
      }
    });
    await until('enough writes', () => acknowledged.has('0:145'), 60_000);
    disk.losePower();
    await Promise.all(writers);
    expect(await cluster.ended(node)).toBeGreaterThan(0);
    expect(cluster.logOf(node)).toContain('EIO');

    await disk.unmount();
    disk.mount();
    await cluster.launch(node);
    await cluster.leader();
    const redis = await connectTo(node);
    const lost: string[] = [];
    for (const [key, value] of acknowledged) if ((await redis.call('GET', key)) !== value) lost.push(key);
    expect(lost).toEqual([]);
  });

  test('responds while its disk hangs, acknowledges the write afterwards, and stops in order', async () => {
    const { cluster, node, disk, redis } = await start();
    const other = await connectTo(node);
    const replies: unknown[] = [];
    await disk.untilDirect(redis);
    await disk.whileFrozen(async () => {
      void redis.call('SET', 'a', '1').then((reply) => replies.push(reply));
      for (let count = 0; count < 100; count += 1) expect(await other.call('PING')).toBe('PONG');
      expect(await cluster.status(node)).toMatchObject({ role: 'leader' });
      expect(replies).toEqual([]);
    });
    await expect.poll(() => replies).toEqual(['OK']);
    await disk.untilDirect(redis);
    expect(await cluster.kill(node, 'SIGTERM')).toBe(0);
  });

  test('reports the duration of slow writes', async () => {
    const { node, disk, redis, slowFile } = await start();
    const secondsSoFar = async (): Promise<number> => {
      const metrics = await (await request(node, 'GET /metrics')).text();
      return Number(/^kvorum_fsync_duration_seconds_sum\S* (\S+)/m.exec(metrics)?.[1]);
    };
    const before = await secondsSoFar();
    writeFileSync(slowFile, '');
    // At least 20 writes, each of which is delayed by 150 ms.
    await disk.untilDirect(redis);
    expect((await secondsSoFar()) - before).toBeGreaterThan(2.9);
  });
});
