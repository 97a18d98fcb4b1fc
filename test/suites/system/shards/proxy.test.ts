/**
 * Proxies before and after a second shard is added. Each test continues from the state that the previous one
 * left.
 */
import { readdirSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Findings } from '../../../../src/cli/shard/check.ts';
import { type Exit, startKvorum } from '../../../support/processes.ts';
import { call, lines, send } from '../../../support/resp-client.ts';
import { Cluster, type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';

let sharded: Sharded;
let main: NodeProcess;
let second: NodeProcess;

const kvorum = (...args: string[]): Promise<Exit> => startKvorum([...args, '--url', urlOf(main)]).ended;

beforeAll(async () => {
  const clusters = await Promise.all([Cluster.start(1, ['--proxy']), Cluster.start(1, ['--proxy'])]);
  sharded = new Sharded(...clusters);
  [main, second] = [await clusters[0].leader(), await clusters[1].leader()];
  await sharded.disableCrossSlot();
});
afterAll(() => sharded.stop());

test('shard check reports exactly the requests that a multi-shard cluster does not support', async () => {
  await send(
    main,
    ['EVAL', "return redis.call('get', KEYS[1])", '1', 'a'],
    ...lines('KEYS *', 'MGET a b', 'FLUSHDB'),
  );
  expect((await kvorum('shard', 'check')).code).toBe(0);
  await send(
    main,
    ['EVAL', "return redis.call('get', ARGV[1])", '0', 'a'],
    ['EVAL', "return redis.call('keys', '*')", '0'],
    ...lines('SWAPDB 1 2', 'CLIENT TRACKING ON', 'MULTI', 'FLUSHDB', 'CONFIG SET slowlog-max-len 9', 'EXEC'),
    ['SUBSCRIBE', '__keyevent@0__:expired'],
  );
  const { code, out } = await kvorum('shard', 'check', '--json');
  const { unsupported } = JSON.parse(out) as Findings;
  expect(code).toBe(1);
  expect(unsupported.map(({ command, reason }) => `${command} ${reason}`).sort()).toEqual([
    'client|tracking atProxy',
    'config|set inTransaction',
    'flushdb inTransaction',
    'get undeclaredKey',
    'keys inScript',
    'subscribe notifications',
    'swapdb swap',
  ]);
  expect((await kvorum('shard', 'check')).out).toMatch(/^ +1 +flushdb +default .* in a transaction$/m);
});

test('a proxy in a multi-shard cluster rejects SYNC instead of returning an RDB file of its own shard only', async () => {
  await sharded.add('s2', sharded.shards.get('s2')!);
  expect(await send(main, ...lines('REPLCONF capa eof rdb-only 1', 'SYNC'))).toEqual([
    'OK',
    expect.stringContaining('only one of the shards'),
  ]);
});

test('backup, SCAN and DBSIZE succeed while a shard without slots is down', async () => {
  await call(main, 'SET', 'a', '1');
  await sharded.shards.get('s2')!.kill(second);
  expect(await send(main, ...lines('DBSIZE', 'SCAN 0 COUNT 100000'))).toEqual([1, ['0', ['a']]]);
  const directory = `${main.directory}.backup`;

  expect(await kvorum('backup', directory)).toMatchObject({
    code: 0,
    err: expect.stringContaining('skipped the shard s2'),
  });
  expect(readdirSync(directory).sort()).toEqual(['main.backup', 'shards.json']);
});
