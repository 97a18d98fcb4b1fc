/**
 * `kvorum status`, `doctor` and `cluster alarms` in a cluster of three shards. Each test continues from the
 * state that the previous one left.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ClusterSummary } from '../../../../src/server/shards/admin/status-types.ts';
import { type Exit, startKvorum } from '../../../support/processes.ts';
import { call, send } from '../../../support/resp-client.ts';
import { until, waitFor } from '../../../support/wait.ts';
import { type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';

let sharded: Sharded;
let main: NodeProcess;
let s2: NodeProcess;
let s3: NodeProcess;

const kvorum = (line: string, node: NodeProcess): Promise<Exit> =>
  startKvorum([...line.split(' '), '--url', urlOf(node)]).ended;
const json = async <Result>(line: string, node: NodeProcess): Promise<Result> =>
  JSON.parse((await kvorum(`${line} --json`, node)).out) as Result;

// The slots of the tags a, b and c are 15495, 3300 and 7365.
beforeAll(async () => {
  sharded = await Sharded.start(3, 1, ['--proxy']);
  [main, s2, s3] = [await sharded.leader('main'), await sharded.leader('s2'), await sharded.leader('s3')];
  await sharded.move('8192-12287', 's2');
  await sharded.move('12288-16383', 's3');
  await call(main, 'SET', '{a}', '1');
  await call(
    main,
    'EVAL',
    "for i = 1, 300 do redis.call('SET', '{c}' .. i, string.rep('x', 10000)) end",
    '1',
    '{c}',
  );
});
afterAll(() => sharded.stop());

test('a node of any shard reports all shards, and --shard limits the output to one', async () => {
  const { code, out } = await kvorum('status --check', s3);
  expect(out).toMatch(/^3 shards, 3 of 3 nodes up; 301 keys, .*\nall slots are available\n/);
  expect(out).toMatch(/^s2 +\.{32}#{16}\.{16} +8192-12287$/m);
  expect(out).toMatch(/^main +n1 +leader .* ok\ns2 +n1 +leader .* ok\ns3 +n1 +leader .* ok$/m);
  expect(code).toBe(0);
  expect(await json('status', s2)).toMatchObject({
    nodes: [{ url: urlOf(s2) }],
    shards: [main, s2, s3].map((node) => ({ nodes: [{ url: urlOf(node) }] })),
  });
  expect((await kvorum('status --shard s2', main)).out).toMatch(
    new RegExp(`^NODE .*\nn1 +leader .*:${s2.port} +ok\n$`),
  );
  expect(await kvorum('status --check --shard s9', main)).toMatchObject({
    code: 3,
    err: expect.stringContaining('there is no shard s9; the shards are main, s2, s3'),
  });
});

test('commands that a proxy forwards count only in the shard that runs them', async () => {
  const shards = await waitFor('the writes to show in the rates', async () => {
    await send(s2, ...Array.from({ length: 20 }, () => ['INCR', '{a}']));
    const { shards } = await json<ClusterSummary>('status', main);
    return (shards[2]?.rates?.writes ?? 0) > 1 && shards;
  });
  expect(shards[1]?.rates).toEqual({ reads: 0, writes: 0, rejected: 0 });
});

test('status and doctor show a migration with its progress', async () => {
  await sharded.ask('POST', '/move', { slots: '7365', to: 's2', bytesPerSecond: 16_384 });
  await until('keys to arrive', async () => ((await sharded.lastMove())?.keys ?? 0) > 0);
  const progress = /1 slot from main to s2: copying \d+ %, \d+ key/;
  const { out } = await kvorum('status', s3);
  expect(out).toMatch(progress);
  expect(out).toMatch(/^s2 +\.{28}>\.{3}#{16}/m);
  const doctor = (await kvorum('doctor', s3)).out;
  expect(doctor).toMatch(progress);
  for (const name of sharded.shards.keys()) expect(doctor).toMatch(new RegExp(` ${name}/n1 +disk `));
  expect(doctor).toMatch(/ all +memory +main\/n1, s2\/n1, s3\/n1 may use /);
  await sharded.ask('POST', '/cancel', {});
});

test('the slots of a stopped shard are reported as unavailable, even if it is the first shard', async () => {
  await sharded.shards.get('main')!.kill(main);
  for (const verb of ['status --check', 'doctor', 'cluster alarms'])
    expect(await kvorum(verb, s3), verb).toMatchObject({
      code: 2,
      out: expect.stringContaining(
        '8192 slots (0-8191) are unavailable: the shard main has no reachable leader',
      ),
    });
  expect(await json('status', s2)).toMatchObject({
    totals: { nodesUp: 2, keys: 1, withoutKeys: ['main'], unavailableSlots: 8192 },
  });
  expect(await kvorum('status --check --shard main', s2)).toMatchObject({ code: 2 });
});
