/** Sentinel ports can be added in the same rolling restart that upgrades a cluster. */
import { expect } from 'vitest';
import { LONG_HEARTBEAT } from '../../support/nodes/cluster.ts';
import { addSentinel, sentinelOf } from '../../support/nodes/sentinels.ts';
import { MAIN } from '../../support/build.ts';
import { ioredisOf, startProcessCluster } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { testReleases } from './each-release.ts';
import { restart } from '../../soak/upgrade/run.ts';

testReleases('Sentinel names no leader that would later redirect its clients', async (before) => {
  const cluster = await startProcessCluster(3, LONG_HEARTBEAT, before.main);
  const [old, followers] = [await cluster.leader(), await cluster.followers()];
  const expectNamed = async ({ port }: typeof old): Promise<void> => {
    for (const node of followers)
      await expect
        .poll(() => call(sentinelOf(node), 'SENTINEL', 'get-master-addr-by-name', 'mymaster'))
        .toEqual(['127.0.0.1', `${port}`]);
  };
  for (const node of followers) {
    await addSentinel(node);
    await restart(cluster, node, MAIN);
    await cluster.connected();
  }
  await expectNamed(followers[0]!);
  const redis = ioredisOf(old, { sentinels: followers.map(sentinelOf), name: 'mymaster' });
  expect(await redis.incr('counter')).toBe(1);

  await addSentinel(old);
  await restart(cluster, old, MAIN);
  await expectNamed(await cluster.leader());
  expect(await redis.incr('counter')).toBe(2);
});
