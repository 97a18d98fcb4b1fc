/** `REDIS_SERVERS` lists the programs to test, separated like PATH; the default is `redis-server`. */
import { delimiter, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { serverVersion } from '../../../differential/redis-server.ts';
import { present } from '../../../support/tools.ts';
import { type Exit, startKvorum } from '../../../support/processes.ts';
import { startRedis } from '../../../support/redis-process.ts';
import { folder, startProcessCluster } from '../../../support/resources.ts';
import { type Address, call } from '../../../support/resp-client.ts';

const BOTH = { REDISCLI_AUTH: 'of-redis', KVORUM_PASSWORD: 'of-kvorum' };

function exportFrom({ port }: Address, env: Record<string, string>, ...flags: string[]): Promise<Exit> {
  const args = ['export', join(folder(), 'dump.rdb'), '--from', `redis://127.0.0.1:${port}`, ...flags];
  return startKvorum(args, { env: { ...process.env, ...env } }).ended;
}

describe.each((process.env['REDIS_SERVERS'] ?? 'redis-server').split(delimiter))('%s', (program) => {
  test.runIf(present(program, serverVersion(program) !== ''))('gets its own password', async () => {
    const redis = await startRedis({ program });
    await call(redis, 'CONFIG', 'SET', 'requirepass', 'of-redis');
    expect(await exportFrom(redis, BOTH)).toMatchObject({ code: 0 });
    expect(await exportFrom(redis, { KVORUM_PASSWORD: 'of-redis' })).toMatchObject({ code: 0 });
    const swapped = { REDISCLI_AUTH: 'x', KVORUM_PASSWORD: 'of-redis' };
    expect((await exportFrom(redis, swapped)).err).toContain('came from REDISCLI_AUTH');
    expect((await exportFrom(redis, BOTH, '--password', 'x')).err).toContain('came from --password');
  });
});

test('a node does not get the password of Redis', async () => {
  const node = await (await startProcessCluster(1, ['--password', 'of-kvorum'])).leader();
  expect(await exportFrom(node, BOTH)).toMatchObject({ code: 0 });
  const swapped = { REDISCLI_AUTH: 'of-kvorum', KVORUM_PASSWORD: 'x' };
  expect((await exportFrom(node, swapped)).err).toContain('came from KVORUM_PASSWORD');
});
