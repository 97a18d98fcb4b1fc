/** Transfers between servers whose clocks or limits differ. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { serverVersion } from '../../../differential/redis-server.ts';
import { tryKvorum } from '../../../support/processes.ts';
import { startRedis } from '../../../support/redis-process.ts';
import { emptyCluster, folder, startProcessCluster } from '../../../support/resources.ts';
import { call, lines, send } from '../../../support/resp-client.ts';
import { present } from '../../../support/tools.ts';
import { Transfer } from '../../../support/transfers/commands.ts';
import { until } from '../../../support/wait.ts';

const PRELOAD = new URL('../../../support/faults/wrong-clock.ts', import.meta.url).href;
const HOUR_MS = 3_600_000;
const REDIS_8 = process.env['REDIS_8'];
const CLUSTER_AHEAD = /clock of the cluster \(.*Z\) is \S+ s ahead of that of Redis at .*Z\).*NTP/;

async function skewedPair(offsetMs: number, options: Parameters<typeof startRedis>[0] = {}) {
  const [cluster, file] = [emptyCluster(), join(folder(), 'clock')];
  writeFileSync(file, String(offsetMs));
  for (const node of await cluster.addPeers(1))
    node.nodeArgs = ['--import', `${PRELOAD}?${encodeURIComponent(file)}`];
  await cluster.launchAll();
  const [node, redis] = [await cluster.leader(), await startRedis(options)];
  const jumpAhead = async (): Promise<void> => {
    writeFileSync(file, String(HOUR_MS));
    await until(
      'the jump',
      async () => 1000 * Number((await call<string[]>(node, 'TIME'))[0]) > Date.now() + HOUR_MS / 2,
    );
  };
  return { node, redis, transfer: new Transfer(redis.url, node), jumpAhead };
}

describe.runIf(present('redis-server', serverVersion('redis-server') !== ''))('a transfer', () => {
  test('does not start or cut over to a cluster that is ahead, even without TIME', async () => {
    const { redis, transfer, jumpAhead } = await skewedPair(0, { config: ['rename-command TIME ""'] });
    await call(redis, 'SET', 'token', 'v', 'EX', '1000');
    expect((await transfer.follow('import')).err).not.toContain('clock');
    await jumpAhead();
    for (const flags of [['--check'], ['--follow'], ['--cutover', '--no-compare']])
      expect(await transfer.fail('import', ...flags)).toMatch(CLUSTER_AHEAD);
    expect(await transfer.fail('compare')).toContain('is missing in the cluster');
    expect(await call(redis, 'SET', 'still', 'writable')).toBe('OK');
    expect(await transfer.run('import', '--cutover', '--no-compare', '--lossy')).toContain('has the rest');
  });

  test.runIf(REDIS_8)('accepts skew only while no hash field has a TTL', async () => {
    const { redis, transfer } = await skewedPair(HOUR_MS, { program: REDIS_8! });
    await call(redis, 'HSET', 'hash', 'short', 'v', 'kept', 'v');
    expect((await transfer.follow('import')).err).toMatch(CLUSTER_AHEAD);
    await send(redis, ...lines('HEXPIRE hash 1000 FIELDS 1 short'));
    expect(await transfer.fail('compare')).toContain('has different values');
    expect(await transfer.fail('import', '--cutover')).toMatch(CLUSTER_AHEAD);
    await send(redis, ...lines('DEL hash', 'SET plain v'));
    expect(await transfer.run('import', '--cutover')).toContain('has all of them');
  });

  test('does not export to a Redis that is ahead, and warns of skew with files', async () => {
    const { node, redis, transfer } = await skewedPair(-HOUR_MS);
    await call(node, 'SET', 'token', 'v', 'EX', '1000');
    await call(redis, 'SET', 'own', 'v');
    expect(await transfer.fail('export', '--follow', '--replace')).toMatch(
      /clock of Redis.* ahead of that of the cluster/,
    );
    expect(await call(redis, 'GET', 'own')).toBe('v');
    expect(await transfer.run('import', '--check')).toContain('that much later');
    const file = join(folder(), 'keys.rdb');
    for (const verb of ['export', 'import'])
      expect(await tryKvorum(verb, file, '--url', `127.0.0.1:${node.port}`)).toMatchObject({
        code: 0,
        output: expect.stringContaining('ahead of that of the server'),
      });
  });

  test('warns of values above max-request-bytes, but not of large collections', async () => {
    const [redis, cluster] = [
      await startRedis(),
      await startProcessCluster(1, ['--max-request-bytes', '1mb']),
    ];
    const transfer = new Transfer(redis.url, await cluster.leader());
    const text = 'x'.repeat(1_000_000);
    await send(redis, ['SET', 'fits', text], ['RPUSH', 'list', text, text, text]);
    expect(await transfer.run('import', '--check')).not.toContain('max-request-bytes');
    await send(
      redis,
      ['HSET', 'hash', 'field', text.repeat(2)],
      ['SELECT', '2'],
      ['SET', 'page', text.repeat(3)],
    );
    expect(await transfer.run('import', '--check')).toMatch(
      /warning: 2 keys .* max-request-bytes .*page.* database 2/,
    );
  });
});
