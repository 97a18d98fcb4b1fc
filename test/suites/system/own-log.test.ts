/** Nodes and the library on small disks, which nothing but their own log and data fill. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { open } from '../../../src/embedded/index.ts';
import { connectTo, emptyCluster } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { urlOf } from '../../support/nodes/cluster.ts';
import { canMount, MiB, onSmallDisk } from '../../support/faults/small-disk.ts';

const VALUE = 'x'.repeat(MiB / 2);
/** Only the lack of space causes snapshots, and slow disks cause no elections. */
const FLAGS = ['--proxy', '--snapshot-bytes', '10gb', '--heartbeat', '300'];

describe.runIf(canMount())('a cluster', () => {
  test.for([[240], [240, 240, 240], [900, 900, 240]].map((sizes) => ({ sizes })))(
    'keeps overwriting 60 MiB of data on disks of $sizes MiB',
    { timeout: 120_000 },
    async ({ sizes }) => {
      const cluster = emptyCluster(FLAGS);
      const nodes = await cluster.addPeers(sizes.length);
      nodes.forEach((node, at) => onTestFinished(onSmallDisk(cluster, node, sizes[at]! * MiB)));
      await cluster.launchAll();
      const redis = await connectTo(await cluster.leader());
      for (let count = 0; count < 600; count += 4) {
        const writes = [0, 1, 2, 3].map((at) => ['SET', `k${(count + at) % 120}`, VALUE]);
        expect(await redis.send(writes)).toEqual(['OK', 'OK', 'OK', 'OK']);
      }
      await cluster.converged();
      for (const node of nodes) expect(cluster.logOf(node)).not.toMatch(/waits for space|no snapshot was/);
    },
  );

  test.for([160, 900])(
    'with too much data accepts deletions on every route, and then other writes (first disk: %i MiB)',
    {
      timeout: 120_000,
    },
    async (size) => {
      const cluster = emptyCluster(FLAGS);
      const nodes = await cluster.addPeers(3);
      for (const node of nodes)
        onTestFinished(onSmallDisk(cluster, node, (node === nodes[0] ? size : 160) * MiB));
      await cluster.launchAll();
      const leader = await cluster.leader();
      const proxy = nodes.find((node) => node !== leader)!;
      const redis = await connectTo(proxy);
      let count = 0;
      await until(
        'the disks of a majority to be full',
        async () => {
          while ((await redis.call('SET', `k${count}`, VALUE)) === 'OK') count++;
          const statuses = await Promise.all(nodes.map((node) => cluster.status(node)));
          return statuses.filter((status) => status?.diskLow).length >= 2;
        },
        60_000,
      );
      expect(await redis.call('DEL', 'k0')).toBe(1);
      for (const path of ['/k1', '?prefix=k20']) {
        const response = await fetch(`${urlOf(proxy)}/v1/kv${path}`, { method: 'DELETE' });
        expect([response.ok, await response.text()]).toEqual([true, expect.anything()]);
      }
      expect(await redis.call('FLUSHALL')).toBe('OK');
      await until('writes to be accepted', async () => (await redis.call('SET', 'a', '1')) === 'OK');
    },
  );
});

describe.runIf(canMount())('the library', () => {
  function smallDirectory(): string {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-small-'));
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64m', 'kvorum-test', directory]);
    onTestFinished(() => {
      execFileSync('umount', [directory]);
      rmdirSync(directory);
    });
    return directory;
  }

  test('keeps overwriting data that takes a quarter of the disk', async () => {
    const directory = smallDirectory();
    {
      await using store = await open(directory);
      for (let count = 0; count < 320; count++) await store.set(`k${count % 32}`, `${count}${VALUE}`);
    }
    await using store = await open(directory);
    expect(store.get('k31')?.slice(0, 4)).toBe('319x');
  });

  test.for([0, 200])('is writable again after clearing a full disk with %i queued writes', async (queued) => {
    const directory = smallDirectory();
    {
      await using store = await open(directory);
      for (let count = 0, left = queued; left >= 0; count++)
        left -= await store.set(`k${count}`, VALUE).then(
          () => 0,
          () => 1,
        );
      if (queued === 0) await expect(store.snapshot()).rejects.toMatchObject({ code: 'DISK' });
      await store.clear();
      for (let count = 0; count < 20; count++) await store.set('a', `${count}${VALUE}`);
    }
    await using store = await open(directory);
    expect([store.get('k0'), store.get('a')?.slice(0, 3)]).toEqual([undefined, '19x']);
  });
});
