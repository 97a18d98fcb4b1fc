/** A rolling upgrade from release 0.4.0, with slots migrating between nodes of both releases. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { FORMAT_MAX, FORMAT_OF } from '../../src/store/entry-format.ts';
import { Cluster, type NodeProcess, urlOf } from '../integration/cluster.ts';
import { Sharded } from '../integration/sharded.ts';
import { MAIN } from '../support/build.ts';
import { kvorum } from '../support/processes.ts';
import { folder } from '../support/resources.ts';
import { call, send } from '../support/resp-client.ts';
import { until } from '../support/wait.ts';
import { PreviousRelease } from './release.ts';
import { finalize, restart } from './run.ts';

const KEYS = 10_000;

test('shards of release 0.4.0 migrate slots during a rolling upgrade, and keep all keys', async () => {
  const before = await PreviousRelease.checkOut('0.4.0');
  onTestFinished(() => before.remove());
  const [first, second] = (await Promise.all(
    [3, 1].map((size) => Cluster.start(size, ['--proxy'], before.main)),
  )) as [Cluster, Cluster];
  const sharded = new Sharded(first, second);
  onTestFinished(() => sharded.stop());
  await sharded.addAll();
  await send(await first.leader(), ...Array.from({ length: KEYS }, (_, at) => ['SET', `key${at}`, 'v']));

  // An upgraded leader is the source of a migration. Its followers and the target run the old release.
  const upgraded = await first.follower();
  await restart(first, upgraded, MAIN);
  await until(`${upgraded.id} to lead`, async () => {
    await call(await first.leader(), 'FAILOVER', 'TO', '127.0.0.1', `${upgraded.port}`);
    return (await first.leader()) === upgraded;
  });
  expect(await sharded.move('0-8191', 's2')).toMatchObject([{ phase: 'done' }]);
  await expect.poll(() => call(upgraded, 'DBSIZE')).toBe(KEYS);

  // Until all shards are finalized, a backup takes no lock.
  const backUp = async (node: NodeProcess): Promise<string> => {
    const path = join(folder(), 'backup');
    await kvorum('backup', path, '--url', urlOf(node));
    return kvorum('backup', 'verify', path);
  };
  expect(await backUp(second.nodes[0]!)).toContain(`${KEYS} keys in the shards`);

  const finalizeAll = (): Promise<string> => kvorum('cluster', 'finalize', '--url', urlOf(upgraded));
  for (const cluster of [first, second]) {
    await expect(finalizeAll()).rejects.toThrow(/no shard is finalized.*s2: it runs an older release/s);
    for (const node of cluster.nodes.filter(({ main }) => main !== MAIN)) {
      await restart(cluster, node, MAIN);
      await cluster.converged();
    }
  }
  const versions = (): Promise<unknown[]> =>
    Promise.all(
      [first, second].map(async (each) => (await each.status(await each.leader()))?.clusterVersion),
    );

  // Migrations work before the upgrade is finalized, between shards of both versions, and afterwards.
  expect(await sharded.move('0-1023', 'main')).toMatchObject([{ phase: 'done' }]);
  expect(await versions()).toEqual([FORMAT_OF.shards, FORMAT_OF.shards]);
  await finalize(first);
  expect(await sharded.move('1024-2047', 'main')).toMatchObject([{ phase: 'done' }]);
  expect(await sharded.move('8192-9215', 's2')).toMatchObject([{ phase: 'done' }]);
  expect(await versions()).toEqual([FORMAT_MAX, FORMAT_OF.shards]);
  expect(await backUp(upgraded)).toContain(`${KEYS} keys in the shards`);
  expect(await finalizeAll()).toMatch(/shard main has version 9.*shard s2 has version 9/s);
  expect(await sharded.move('2048-4095', 'main')).toMatchObject([{ phase: 'done' }]);
  expect(await versions()).toEqual([FORMAT_MAX, FORMAT_MAX]);
  await expect
    .poll(async () => (await sharded.status()).shards.reduce((sum, { keys }) => sum + keys, 0))
    .toBe(KEYS);
});
