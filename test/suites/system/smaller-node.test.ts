/** Tests a full cache with one node that has less memory than the others. */
import { expect, test } from 'vitest';
import { LONG_HEARTBEAT, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { emptyCluster, ioredisOf } from '../../support/resources.ts';
import { retryTransient, until } from '../../support/wait.ts';

const VALUE = 'x'.repeat(10_000);
const [USUAL, SIMILAR, SMALL] = [
  ['--memory', '256mb'],
  ['--memory', '252mb'],
  ['--memory', '224mb'],
];
const ADVICE = /has memory for \d+ MiB of data, .* --memory 256mb or more/;

test('a smaller node shrinks a full cache only after maxmemory was lowered', async () => {
  const cluster = emptyCluster([...LONG_HEARTBEAT, '--fsync', 'never', '--cluster-enabled', 'no']);
  for (const node of await cluster.addPeers(3)) node.entry = [...node.entry, ...USUAL];
  await cluster.launchAll();
  const large = await cluster.leader();
  const [small, other] = (await cluster.followers()) as [NodeProcess, NodeProcess];
  const redis = ioredisOf(large).on('error', () => {});
  const write = () => retryTransient(() => redis.set('next', 1)).catch((error: Error) => error.message);
  const alarms = async (node: NodeProcess) => JSON.stringify((await cluster.status(node))?.alarms);
  await redis.config('SET', 'maxmemory-policy', 'allkeys-lru');
  for (let from = 0; from < 11_000; from += 50)
    await Promise.all(Array.from({ length: 50 }, (_, at) => redis.set(`key:${from + at}`, VALUE)));
  const full = await redis.dbsize();
  expect(full).toBeLessThan(11_000);
  // The limit of a full cache moves a little with each measurement of the heap.
  const expectKept = async () =>
    expect(await retryTransient(() => redis.dbsize())).toBeGreaterThan(0.9 * full);

  small.entry = SMALL;
  await cluster.restart(small);
  await cluster.converged();
  expect(await write()).toBe('OK');
  await expectKept();
  for (const node of [large, small]) await until('the alarm', async () => ADVICE.test(await alarms(node)));
  expect(await alarms(small)).not.toContain('memory-full');

  const added = await cluster.add('n4', ['--join', urlOf(large), ...SMALL]);
  await expect(cluster.launch(added)).rejects.toThrow(ADVICE);
  await cluster.discard(added);

  // The smaller node has the longest log, so it wins the election after all nodes have stopped.
  await cluster.kill(large);
  await retryTransient(() => ioredisOf(other).del('next'));
  await until('growth to stop', async () => (await alarms(other)).includes('memory-full'));
  await cluster.killAll();
  await cluster.launchAll([small, large]);
  await until('the larger node to take over', async () => (await cluster.leader()) === large);
  expect(await write()).toMatch(/^OOM /);
  await expectKept();

  await cluster.join('n5', large, ['--replace', other.id, ...SIMILAR]);
  await until('writes to resume', async () => (await write()) === 'OK');
  await expectKept();

  await cluster.join('n6', large, ['--learner', ...SMALL]);
  await cluster.converged();
  const promote = () => cluster.request(large, 'POST /v1/cluster/members/n6/promote');
  expect(await (await promote()).text()).toMatch(ADVICE);
  await redis.config('SET', 'maxmemory', '60mb');
  await until('the promotion', async () => (await promote()).ok);
  await until('the alarm to end', async () => !ADVICE.test(await alarms(large)));
});

test('after the data has shrunk, much smaller nodes restart and join without loading the deleted keys', {
  timeout: 300_000,
}, async () => {
  const cluster = emptyCluster([...LONG_HEARTBEAT, '--fsync', 'never', '--cluster-enabled', 'no']);
  for (const node of await cluster.addPeers(2)) node.entry = [...node.entry, '--memory', '512mb'];
  await cluster.launchAll();
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  const redis = ioredisOf(leader).on('error', () => {});
  const keys = Array.from({ length: 4000 }, (_, at) => `key:${at}`);
  for (let from = 0; from < keys.length; from += 20)
    await Promise.all(keys.slice(from, from + 20).map((key) => redis.set(key, VALUE.repeat(5))));
  await cluster.converged();
  // The first SAVE may only wait for an earlier snapshot.
  for (const node of [leader, follower, leader, follower])
    await ioredisOf(node)
      .on('error', () => {})
      .save();
  await redis.del(keys.slice(100));

  await cluster.join('n3', leader, SMALL);
  await cluster.converged();
  follower.entry = SMALL;
  await cluster.restart(follower, 'SIGTERM');
  await cluster.converged();
  cluster.checkNoExit();
  expect(await retryTransient(() => ioredisOf(follower).dbsize())).toBe(100);
});
