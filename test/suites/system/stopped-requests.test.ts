/** What an operator sees of a request that is stopped at a step limit, whichever route it came on. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connectTo } from '../../support/resources.ts';
import { lines, type ReplyError, type RespClient } from '../../support/resp-client.ts';
import {
  type Cluster,
  LONG_HEARTBEAT,
  type NodeProcess,
  request,
  scrape,
} from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { LOG_EVERY_MS } from '../../../src/server/logging/log-throttle.ts';

/** `{a}` is in a slot of `s2`, and `{b}` in a slot of `main`. */
const LIST = '{a}list';
const SCANS = lines('MULTI', ...Array<string>(300).fill(`LREM ${LIST} 1 none`), 'EXEC');
const LOOP = 'while true do end';

let sharded: Sharded;
let shard: Cluster;
let leader: NodeProcess;

beforeAll(async () => {
  sharded = await Sharded.start(2, 2, [...LONG_HEARTBEAT, '--proxy']);
  await sharded.move('8192-16383', 's2');
  shard = sharded.shards.get('s2')!;
  leader = await shard.leader();
  for (const name of ['main', 's2']) {
    const settings = ['CONFIG', 'SET', 'request-step-limit', '1000000', 'script-step-limit', '1000000'];
    await request(await sharded.leader(name), 'POST /v1/command', settings);
  }
  for (let part = 0; part < 50; part++)
    await request(leader, 'POST /v1/command', ['RPUSH', LIST, ...Array<string>(1000).fill('element')]);
});
afterAll(() => sharded.stop());

/** Returns how often each node has reported a step limit, the client's `node` first. */
function hitsFrom(node: NodeProcess): Promise<number[]> {
  const nodes = new Set([node, ...[...sharded.shards.values()].flatMap((each) => each.nodes)]);
  return Promise.all(
    [...nodes].map(async (each) => {
      const found = await scrape(each);
      return (
        found['limit_hits_total{cause="request_steps"}']! + found['limit_hits_total{cause="script_steps"}']!
      );
    }),
  );
}

async function expectReport(
  node: NodeProcess,
  send: () => Promise<unknown>,
  command: string,
  name: string,
): Promise<void> {
  const stopped = async () => (await scrape(leader))['stopped_requests_total']!;
  const [before, hits] = [await stopped(), await hitsFrom(node)];
  const operator = await connectTo(leader);
  await operator.call('SLOWLOG', 'RESET');
  expect(await send()).toMatch(/stopped after 1000000 steps.*-step-limit/);
  expect(await stopped()).toBe(before + 1);

  // Any other command is in the slow log too if the system has preempted it.
  const slowLog = await operator.call<unknown[][]>('SLOWLOG', 'GET');
  const [, , , , address, loggedName] =
    slowLog.find(([, , , args]) => (args as string[]).join(' ').toUpperCase().includes(command)) ?? [];
  expect([address, loggedName]).toEqual([expect.stringMatching(/^127\.0\.0\.1:\d+$/), name]);

  expect(await hitsFrom(node)).toEqual(hits.with(0, hits[0]! + 1));
  const rejections = async () => {
    const timeline = await (await request(node, 'POST /v1/console/timeline', {})).json();
    const { items } = timeline as { items: { kind: string; details: string }[] };
    return items.flatMap(({ kind, details }) => (kind === 'refusal' ? details : [])).join();
  };
  await expect
    .poll(rejections, { timeout: 3 * LOG_EVERY_MS })
    .toMatch(new RegExp(`address=127\\S+ ${name === '' ? '' : `name=${name} `}user=default`));
}

async function named(node: NodeProcess): Promise<RespClient> {
  const client = await connectTo(node);
  await client.call('CLIENT', 'SETNAME', 'reports');
  return client;
}

const lastError = async (client: RespClient, requests: readonly (readonly string[])[]) =>
  ((await client.send(requests)).at(-1) as ReplyError).text;

const ROUTES: Record<string, () => Promise<NodeProcess>> = {
  'the leader': () => shard.leader(),
  'a follower': () => shard.follower(),
  'another shard': () => sharded.leader('main'),
};

test.each(Object.entries(ROUTES))(
  'a stopped transaction is reported with its client at %s',
  async (_, node) => {
    const client = await named(await node());
    await expectReport(await node(), () => lastError(client, SCANS), 'EXEC (300 LREM)', 'reports');
  },
);

test('a stopped transaction across shards is reported with its client', async () => {
  const client = await named(await sharded.leader('main'));
  const requests = SCANS.toSpliced(1, 0, ['SET', '{b}key', '1']);
  await expectReport(
    await sharded.leader('main'),
    () => lastError(client, requests),
    'EXEC (300 LREM, 1 KVORUM.PREPARE)',
    'reports',
  );
  expect(await client.call('GET', '{b}key')).toBeNull();
});

test.each([
  ['EVAL', ['EVAL', LOOP, '1', LIST]],
  ['EVAL_RO', ['EVAL_RO', LOOP, '1', LIST]],
  ['SORT_RO', ['SORT_RO', LIST, 'ALPHA']],
])('a stopped %s is reported', async (command, args) => {
  const client = await named(await shard.follower());
  await expectReport(await shard.follower(), () => lastError(client, [args]), command, 'reports');
});

test('a stopped request over HTTP is reported with its address', async () => {
  const proxy = await sharded.leader('main');
  const send = async () => (await request(proxy, 'POST /v1/command', ['SORT_RO', LIST, 'ALPHA'])).text();
  await expectReport(proxy, send, 'SORT_RO', '');
});

test('a stopped read of a key over HTTP is reported with its user', async () => {
  const send = async () => (await request(leader, `GET /v1/kv/${encodeURIComponent(LIST)}`)).text();
  await expectReport(leader, send, 'LRANGE', '');
});
