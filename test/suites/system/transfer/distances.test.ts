/** Of thousands of distances, the C library of Redis rounds a few differently than the cluster does. */
import { expect, test } from 'vitest';
import { serverVersion } from '../../../differential/redis-server.ts';
import { type Address, call, lines, send } from '../../../support/resp-client.ts';
import { present } from '../../../support/tools.ts';
import { holds, pair, Transfer } from '../../../support/transfers/commands.ts';
import { startGate } from '../../../support/transfers/gate.ts';

const hasRedis = present('redis-server', serverVersion('redis-server') !== '');
const PLACES = "for i = 1, 5000 do redis.call('GEOADD', 'places', i * 0.0331, i * 0.0157, i) end";
const SEARCH = 'places FROMLONLAT 1 2 BYRADIUS 20000 km STOREDIST';

async function expectEqualScores(
  redis: Address,
  node: Address,
  database: number,
  key: string,
): Promise<void> {
  const [expected, found] = await Promise.all(
    [redis, node].map(async (server) => {
      const [, scored] = await send(
        server,
        ['SELECT', `${database}`],
        ['ZRANGE', key, '0', '-1', 'WITHSCORES'],
      );
      return (scored as string[]).map(Number);
    }),
  );
  expect(expected).toHaveLength(10_000);
  expect(found, key).toEqual(expected);
}

test.runIf(hasRedis)(
  'an import has the exact distances, also in keys that are derived from them',
  async () => {
    const [redis, node, transfer] = await pair();
    await call(redis, 'EVAL', PLACES, '0');
    await transfer.follow('import');
    await send(
      redis,
      ...lines(
        `GEOSEARCHSTORE changed ${SEARCH}`,
        'ZINCRBY changed 5 1',
        'MULTI',
        'GEORADIUS places 3 4 20000 km STOREDIST temporary',
        'ZUNIONSTORE sum 2 temporary changed',
        'DEL temporary',
        'GEORADIUSBYMEMBER places 7 20000 km STOREDIST first',
        'RENAME first moved',
        'COPY moved copied DB 2',
        'MOVE moved 1',
        'SWAPDB 2 3',
        'GEOSEARCHSTORE replaced places FROMLONLAT 1 2 BYRADIUS 100 km STOREDIST',
        'SET replaced text',
        'EXEC',
      ),
    );
    await transfer.run('import', '--cutover');
    for (const [database, key] of [
      [0, 'changed'],
      [0, 'sum'],
      [1, 'moved'],
      [3, 'copied'],
    ] as const)
      await expectEqualScores(redis, node, database, key);
  },
);

test.runIf(hasRedis)(
  'an import that is killed before it has corrected distances does so afterwards',
  async () => {
    const [redis, node, transfer] = await pair();
    await call(redis, 'EVAL', PLACES, '0');
    // The copier must have sent the whole batch when it is killed.
    const gate = await startGate(node, /halfway.*\r\nEXEC\r\n/s, async () => copier.child.kill('SIGKILL'));
    const copier = await new Transfer(redis.url, gate).follow('import');
    const writes = Array.from({ length: 4000 }, () => 'INCR counter');
    // Redis is then ahead of the stream by several batches.
    copier.child.kill('SIGSTOP');
    await send(redis, ...lines(`GEOSEARCHSTORE near:\xff% ${SEARCH}`, ...writes, 'SET halfway 1', ...writes));
    copier.child.kill('SIGCONT');
    await holds(node, 'halfway', '1');
    await transfer.follow('import');
    await transfer.run('import', '--cutover');
    await expectEqualScores(redis, node, 0, 'near:\xff%');
  },
);
