/** What the log, the metrics and `kvorum doctor` say about limits, on the installed cluster. */
import { expect, test } from 'vitest';
import type { Finding } from '../../../src/server/health/finding.ts';
import {
  isReady,
  LONG_HEARTBEAT,
  type NodeProcess,
  request,
  scrape,
  urlOf,
} from '../../support/nodes/cluster.ts';
import { tryKvorum } from '../../support/processes.ts';
import { ioredisOf, RECONNECTING, suiteInstalled } from '../../support/resources.ts';

const MIB = 2 ** 20;
const PATIENTLY = { timeout: 60_000 };
/** As the delayed queues of Laravel and Huey do. */
const MOVE_DUE_JOBS = `
  local jobs = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
  redis.call('ZREMRANGEBYRANK', KEYS[1], 0, #jobs - 1)
  for _, job in ipairs(jobs) do redis.call('RPUSH', KEYS[2], job) end
  return jobs`;

const cluster = suiteInstalled([...LONG_HEARTBEAT, '--memory', '256mb', '--max-request-bytes', `${2 * MIB}`]);

async function doctor(): Promise<(Finding & { node: string })[]> {
  const { caFile, secret } = cluster.credentials;
  const target = ['--url', urlOf(cluster.nodes[0]!), '--tls-ca', caFile, '--cluster-secret', secret];
  const { output } = await tryKvorum('doctor', '--json', ...target);
  const { findings } = JSON.parse(output) as { findings: (Finding & { node: string })[] };
  return findings.filter(({ topic }) => topic === 'limits');
}

function logged(node: NodeProcess): unknown[] {
  return (cluster.logOf(node).match(/^.*"topic":"limit".*$/gm) ?? []).map(
    (line) => JSON.parse(line) as unknown,
  );
}

async function hitsOfAll(): Promise<number> {
  const series = (await Promise.all(cluster.nodes.map((node) => scrape(node)))).flatMap((all) =>
    Object.entries(all),
  );
  return series.reduce((sum, [name, count]) => sum + (name.startsWith('limit_hits_total') ? count : 0), 0);
}

async function crashLeader(): Promise<void> {
  const leader = await cluster.leader();
  await cluster.kill(leader);
  await cluster.launch(leader);
  for (const node of cluster.nodes) await expect.poll(() => isReady(node), PATIENTLY).toBe(true);
}

test('an election under load is not a limit', async () => {
  const client = ioredisOf(await cluster.follower(), RECONNECTING);
  const writing = setInterval(() => void client.incr('counter').catch(() => null), 5);
  await crashLeader().finally(() => clearInterval(writing));
  expect((await doctor()).map(({ level }) => level)).toEqual(['ok', 'ok', 'ok']);
});

test('a script that moves too many jobs is reported once, by the follower of its client', async () => {
  const follower = await cluster.follower();
  const client = ioredisOf(follower, { connectionName: 'scheduler' });
  for (let part = 0; part < 40; part++) {
    const jobs = Array.from({ length: 500 }, (_, at) => [1, `private ${part} ${at}`.padEnd(2000)]);
    await client.zadd('delayed', ...jobs.flat());
  }
  await expect(client.eval(MOVE_DUE_JOBS, 2, 'delayed', 'ready', 1)).rejects.toThrow(/needs more than/);
  const msg = expect.stringMatching(/needs more than.*larger --memory/);
  await expect
    .poll(() => logged(follower))
    .toMatchObject([{ msg, command: 'EVAL', name: 'scheduler', user: 'default' }]);

  await crashLeader();
  expect(await hitsOfAll()).toBe(1);
  expect((await doctor()).filter(({ level }) => level !== 'ok')).toMatchObject([
    {
      node: expect.stringContaining(follower.id),
      message: expect.stringMatching(/needs more than.*: once.*address 127\.0\.0\.1:\d+, name scheduler/),
      remedy: expect.stringContaining('larger --memory'),
    },
  ]);
});

test('a watch that fails as a precaution is reported once, unlike a real conflict', async () => {
  const [client, before] = [ioredisOf(await cluster.follower(), { db: 1 }), await hitsOfAll()];
  for (const count of [1, 5000]) {
    await client.watch('key:0');
    await client.mset(Array.from({ length: count }, (_, at) => [`key:${at}`, '']).flat());
    await client.flushdb();
    expect(await client.multi().set('key:0', '').exec()).toBeNull();
  }
  expect(await hitsOfAll()).toBe(before + 1);
  const leader = await cluster.leader();
  await expect.poll(() => logged(leader).at(-1)).toMatchObject({ limit: 'watch_history', command: 'EXEC' });
});

test("a module's command gets Redis's reply, and doctor gives a remedy without a warning", async () => {
  const [follower, before] = [await cluster.follower(), await hitsOfAll()];
  await expect(ioredisOf(follower).call('FT.INFO', 'private')).rejects.toMatchObject({
    message: "ERR unknown command 'FT.INFO', with args beginning with: 'private' ",
  });
  expect(await hitsOfAll()).toBe(before + 1);
  await expect.poll(() => logged(follower).at(-1)).toMatchObject({ limit: 'missing_module' });
  expect((await doctor()).filter(({ message }) => message.includes('FT.INFO'))).toMatchObject([
    { level: 'ok', remedy: expect.stringContaining('keep that data in Redis') },
  ]);
});

const FORBIDDEN_CALL = ['EVAL', "redis.call('SUBSCRIBE', 'private')", '0'];

test.each([
  ['request_size', 'PUT /v1/kv/private', 'x'.repeat(2 * MIB)],
  ['reply_size', 'GET /v1/kv/delayed', undefined],
  ['unsupported', 'POST /v1/command', ['SCRIPT', 'DEBUG', 'YES']],
  ['missing_module', 'POST /v1/command', ['FT.SEARCH', 'private', '*']],
  ['missing_module', 'POST /v1/transaction', { then: [['TS.GET', 'private']] }],
  [
    'not_in_script',
    'POST /v1/transaction',
    { else: [FORBIDDEN_CALL, FORBIDDEN_CALL], if: [{ key: 'none', exists: true }] },
  ],
  ['fixed_limit', 'POST /v1/transaction', { else: Array.from({ length: 10_001 }, () => ['GET', 'private']) }],
])('%s over HTTP is reported once, without keys or passwords', async (limit, line, body) => {
  const [follower, before] = [await cluster.follower(), await hitsOfAll()];
  const { password } = cluster.credentials;
  // The node may close the connection while a body that is too large is still being sent.
  const response = await request(follower, line, body, { secret: password }).then(
    (each) => each.text(),
    String,
  );
  expect(await hitsOfAll(), response).toBe(before + 1);
  await expect.poll(() => logged(follower).at(-1)).toMatchObject({ limit, user: 'default' });
  for (const secret of ['private', password]) expect(cluster.logOf(follower)).not.toContain(secret);
});
