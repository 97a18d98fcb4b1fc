/** Live transfers with nodes that present themselves as a single Redis. */
import { expect, test } from 'vitest';
import { serverVersion } from '../../../differential/redis-server.ts';
import { LONG_HEARTBEAT } from '../../../support/nodes/cluster.ts';
import { startRedis } from '../../../support/redis-process.ts';
import { startProcessCluster } from '../../../support/resources.ts';
import { call, lines, send } from '../../../support/resp-client.ts';
import { present } from '../../../support/tools.ts';
import { fill, fullCopies, Transfer } from '../../../support/transfers/commands.ts';

const hasRedis = present('redis-server', serverVersion('redis-server') !== '');

test.runIf(hasRedis)('moves in and back through a follower, and undoes both cutovers', async () => {
  const [redis, cluster] = await Promise.all([
    startRedis(),
    startProcessCluster(3, [...LONG_HEARTBEAT, '--cluster-enabled', 'no']),
  ]);
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const transfer = new Transfer(redis.url, follower);
  await fill(redis, 100);
  expect(await transfer.run('import', '--check')).not.toMatch(/not examined|MOVED/);
  let count = 0;
  for (const [verb, source, target] of [
    ['import', redis, follower],
    ['export', follower, redis],
  ] as const)
    for (const isUndone of [true, false]) {
      const copier = await transfer.follow(verb);
      await send(source, ...lines(`MSET a ${++count} b ${count}`, 'SELECT 3', 'INCR n'));
      expect(await transfer.run('compare')).toContain('103 keys are equal');
      await transfer.run(verb, '--cutover');
      expect(await copier.ended).toMatchObject({ code: 0 });
      expect(await send(target, ...lines('GET b', 'SELECT 3', 'GET n'))).toEqual([
        `${count}`,
        'OK',
        `${count}`,
      ]);
      if (isUndone) await transfer.run(verb, '--undo');
    }
  expect(await call(follower, 'SET', 'a', '0')).toMatch(/^-READONLY/);
  expect(await fullCopies(redis)).toBe(1);
});
