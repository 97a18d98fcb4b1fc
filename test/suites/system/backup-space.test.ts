/** Scheduled backups on the same small disk as the data. */
import { randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { archived, restored } from '../../support/backups.ts';
import { canMount, fill, MiB, onSmallDisk } from '../../support/faults/small-disk.ts';
import { request } from '../../support/nodes/cluster.ts';
import { emptyCluster } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

async function setUp(diskBytes: number) {
  const flags = ['--backup-log-every', '1s'];
  const cluster = emptyCluster(flags);
  const node = await cluster.add('n1');
  const backups = join(node.directory, 'backups');
  onTestFinished(onSmallDisk(cluster, node, diskBytes));
  await cluster.launch(node);
  await cluster.leader();
  // A new data directory must be empty, so the backups begin with the second start.
  flags.push('--backup-to', backups);
  await cluster.restart(node);
  await cluster.leader();
  await archived(cluster);
  return {
    cluster,
    node,
    alarms: async () => JSON.stringify((await cluster.status(node))?.alarms),
    /** Each round adds about 12 MiB to the archive. */
    overwrite: async (rounds: number) => {
      for (let round = 0; round < rounds; round++) {
        for (let key = 0; key < 16; key++)
          expect(await call(node, 'SET', `${key}`, randomBytes(0.75 * MiB).toString('base64'))).toBe('OK');
        await archived(cluster);
      }
    },
    expectRestorable: async () => {
      await until('a write', async () => (await call(node, 'SET', 'last', '1')) === 'OK');
      await archived(cluster);
      const copy = await (await restored(backups)).cluster.leader();
      expect(await call(copy, 'MGET', 'last', '15')).toEqual(await call(node, 'MGET', 'last', '15'));
    },
  };
}

test.runIf(canMount())(
  'writes and backups continue when the log of one period exceeds the disk',
  async () => {
    const { node, overwrite, alarms, expectRestorable } = await setUp(256 * MiB);
    await overwrite(22);
    expect(await alarms()).toContain('backup-retention');
    expect(await (await request(node, 'GET /v1/doctor')).text()).toContain('will be removed early');
    await expectRestorable();
  },
);

test.runIf(canMount())('a node that starts without a free byte takes the space of its archive', async () => {
  const { cluster, node, overwrite, alarms, expectRestorable } = await setUp(640 * MiB);
  await overwrite(12);
  await cluster.kill(node);
  await fill(node, 0);
  await cluster.launch(node);
  await expect.poll(alarms).toContain('backup-retention');
  await expectRestorable();
});

test.runIf(canMount())(
  'the alarm for a full disk lists what fills it, and backups resume later',
  async () => {
    const { node, overwrite, alarms, expectRestorable } = await setUp(256 * MiB);
    await overwrite(1);
    await fill(node, 20 * MiB);
    await expect.poll(alarms).toMatch(/in use: .* for the data, 12\.\d MiB for backups in /);
    rmSync(join(node.directory, 'filler'));
    await expectRestorable();
  },
);
