/** WATCH of missing keys on real nodes, while other keys are removed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { Sharded } from '../../support/nodes/sharded.ts';
import { connectTo, startInstalled } from '../../support/resources.ts';
import type { RespClient } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const CLIENTS = 200;
const CREATIONS = 100_000;
const REMOVALS_PER_MS = 5;
let serial = 0;

/** Creates `count` keys. Deletes half of them, and lets the others expire. */
async function removeOthers(client: RespClient, count: number): Promise<void> {
  const keys = Array.from({ length: count }, (_, at) => `{${at < count / 2 ? 'a' : 'b'}}:${serial++}`);
  const replies = await client.send([
    ...keys.map((key) => ['SET', key, '', 'PX', '50']),
    ...keys.slice(count / 2).map((key) => ['DEL', key]),
  ]);
  expect(replies.slice(0, count).filter((reply) => reply !== 'OK')).toEqual([]);
}

async function create(client: RespClient, ...keys: string[]): Promise<unknown> {
  return (await client.send([['MULTI'], ['MSET', ...keys.flatMap((key) => [key, 'job'])], ['EXEC']])).at(-1);
}

test.each(['leader', 'follower'])('all creations succeed at the %s', { timeout: 400_000 }, async (place) => {
  const cluster = await startInstalled(['--heartbeat', '500']);
  const leader = await cluster.leader();
  const node = place === 'leader' ? leader : (await cluster.followers())[0]!;
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => connectTo(node)));
  const remover = await connectTo(leader);
  const counts = { started: 0, created: 0, removed: 0 };
  const produce = async (client: RespClient): Promise<void> => {
    while (counts.started < CREATIONS) {
      const key = `job:${counts.started++}`;
      await client.call('WATCH', key);
      if (String(await create(client, key)) === 'OK') counts.created++;
    }
  };
  const remove = async (): Promise<void> => {
    for (const start = performance.now(); counts.started < CREATIONS; await sleep(5)) {
      const due = Math.max(1, Math.ceil(REMOVALS_PER_MS * (performance.now() - start)) - counts.removed);
      await removeOthers(remover, due);
      counts.removed += due;
    }
  };
  await Promise.all([remove(), ...clients.map(produce)]);
  expect(counts.created).toBe(CREATIONS);
});

/** Watches two sets of keys, and creates and deletes one key of the second, among many other removals. */
async function expectExact(
  node: Parameters<typeof connectTo>[0],
  event?: () => Promise<void>,
): Promise<void> {
  const [untouched, touched, other] = await Promise.all([connectTo(node), connectTo(node), connectTo(node)]);
  await untouched.call('WATCH', 'a', 'b');
  await touched.call('WATCH', 'c', 'd');
  await other.call('SET', 'd', '');
  await other.call('DEL', 'd');
  await removeOthers(other, 30_000);
  await event?.();
  expect([await create(untouched, 'a', 'b'), await create(touched, 'c', 'd')]).toEqual([['OK'], null]);
}

test('a watch stays exact after a failover, and a node that starts from a snapshot agrees', async () => {
  const cluster = await startInstalled(['--heartbeat', '500']);
  const leader = await cluster.leader();
  const [proxy, restarted] = await cluster.followers();
  await expectExact(proxy!, async () => {
    await cluster.converged();
    await (await connectTo(restarted!)).call('SAVE');
    await cluster.restart(restarted!);
    await cluster.kill(leader);
    await cluster.leader();
  });
  await until('equal digests', async () => {
    const [one, other] = await Promise.all(cluster.running.map((node) => cluster.digest(node, 15_000)));
    return one?.digest !== undefined && one.digest === other?.digest;
  });
});

test('a watch across shards is exact', async () => {
  const sharded = await Sharded.start(2, 1, ['--proxy']);
  onTestFinished(() => sharded.stop());
  await sharded.move('8192-16383', [...sharded.shards.keys()][1]!);
  await expectExact(sharded.nodes[0]!);
});
