/** Old copies of a shard, shards of other clusters, and migrations under difficult conditions. */
import { cpSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { kvorum } from '../../../support/processes.ts';
import { folder } from '../../../support/resources.ts';
import { call, lines, send } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';
import { into } from '../../../support/backups.ts';
import { Cluster, type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';

/** `LOW` is in slot 3300, which stays with `main`. `HIGH` is in slot 15495. */
const [LOW, HIGH] = ['{b}key', '{a}key'];
const UPPER = '8192-16383';
const STOPPED = /^-CLUSTERDOWN .*shard recover/;

/** Starts two single-node clusters. The second has not been added as a shard yet. */
async function start(...args: readonly (readonly string[])[]) {
  const [first, second] = await Promise.all([Cluster.start(1, args[0]), Cluster.start(1, args[1])]);
  const sharded = new Sharded(first, second);
  onTestFinished(() => sharded.stop());
  const [main, s2] = sharded.nodes as [NodeProcess, NodeProcess];

  return { sharded, first, second, main, s2 };
}

/** Copies the node's directory. Returns a function that restarts the node from that copy. */
async function copyOf(cluster: Cluster, node: NodeProcess): Promise<() => Promise<void>> {
  const copy = join(folder(), 'copy');
  await cluster.kill(node, 'SIGTERM');
  cpSync(node.directory, copy, { recursive: true });
  await cluster.launch(node);
  await cluster.leader();
  return async () => {
    await cluster.kill(node);
    rmSync(node.directory, { recursive: true });
    cpSync(copy, node.directory, { recursive: true });
    await cluster.launch(node);
  };
}

/** Backs up the node. Returns a function that restarts the node from that backup. */
async function backupOf(
  cluster: Cluster,
  node: NodeProcess,
  ...flags: string[]
): Promise<() => Promise<void>> {
  const file = join(folder(), 'backup');
  await kvorum('backup', file, '--url', urlOf(node), ...flags);
  return async () => {
    await cluster.kill(node);
    rmSync(node.directory, { recursive: true });
    await kvorum('restore', file, ...into(node));
    node.entry = [];
    await cluster.launch(node);
    await cluster.leader();
  };
}

test('a migration source restarted from an old directory rejects even its first request, and recovery keeps the newer keys', async () => {
  const { sharded, first, main, s2 } = await start();
  await sharded.addAll();
  await send(main, ['SET', LOW, 'old'], ['SET', HIGH, 'old']);
  const rollBack = await copyOf(first, main);
  await sharded.move(UPPER, 's2');
  await call(s2, 'SET', HIGH, 'new');
  await rollBack();
  expect(await call(main, 'SET', HIGH, 'lost')).toMatch(/^-CLUSTERDOWN/);
  await expect.poll(() => call(main, 'GET', LOW)).toMatch(STOPPED);
  await sharded.recover(main, s2);
  expect([await call(main, 'GET', LOW), await call(s2, 'GET', HIGH)]).toEqual(['old', 'new']);
});

test.each(['restored', 'omitted'])(
  'recovery unlocks the slots of a transaction whose lost coordinator is %s',
  async (fate) => {
    const { sharded, first, main, s2 } = await start();
    await sharded.addAll();
    await sharded.move(UPPER, 's2');
    const rollBack = await backupOf(first, main, '--shard', 'main');
    // The coordinator of this lock is the owner of slot 0, and its manager dies with it.
    const lock = await fetch(`${urlOf(main)}/v1/snapshot/lock`, { method: 'POST' });
    await first.kill(main);
    await lock.text().catch(() => {});
    expect(await call(s2, 'SET', HIGH, 'new')).toMatch(/^-TRYAGAIN .*main/);
    if (fate === 'restored') await rollBack();
    await sharded.recover(...(fate === 'restored' ? [main, s2] : [s2]));
    await expect.poll(() => call(s2, 'SET', HIGH, 'new')).toBe('OK');
  },
);

test('a migration target restarted from an old directory stops serving, and accepts slots again after recovery', async () => {
  const { sharded, second, main, s2 } = await start();
  await sharded.addAll();
  const rollBack = await copyOf(second, s2);
  await sharded.move(UPPER, 's2');
  await rollBack();
  await expect
    .poll(async () => (await sharded.status()).shards.map(({ state }) => state))
    .toEqual(['ok', 'restored']);
  expect(await sharded.recover(main, s2)).toMatchObject({ lost: UPPER });
  expect(await sharded.move('0-99', 's2')).toMatchObject([{ phase: 'done' }]);
});

test.each([
  ['backup', backupOf],
  ['directory', copyOf],
])(
  'a node restored from a %s that predates the second shard stops serving, even after a restart',
  async (_title, save) => {
    const { sharded, first, second, main, s2 } = await start();
    await send(main, ['SET', LOW, 'old'], ['SET', HIGH, 'old']);
    const rollBack = await save(first, main);
    await sharded.addAll();
    await sharded.move(UPPER, 's2');
    await call(s2, 'SET', HIGH, 'new');
    await rollBack();
    await until('the copy to list both shards', async () => (await sharded.status()).shards.length === 2);
    await expect(sharded.recover(main)).rejects.toThrow('s2 is running');
    await second.kill(s2);
    await first.restart(main);
    await expect.poll(() => call(main, 'GET', HIGH)).toMatch(STOPPED);
    expect((await first.status(main))?.alarms).toMatchObject([{ name: 'shard-restored' }]);
    await second.launch(s2);
    await second.leader();
    await sharded.recover(main, s2);
    expect([await call(main, 'GET', LOW), await call(s2, 'GET', HIGH)]).toEqual(['old', 'new']);
  },
);

test('a shard stops serving if a restored shard was recovered without it', async () => {
  const { sharded, first, second, main, s2 } = await start();
  await sharded.addAll();
  await sharded.move(UPPER, 's2');
  const rollBack = await backupOf(first, main, '--shard', 'main');
  await rollBack();
  await expect(sharded.recover(main)).rejects.toThrow('s2 is running');
  await second.kill(s2);
  await sharded.recover(main);
  await second.launch(s2);
  await expect.poll(() => call(s2, 'GET', HIGH)).toMatch(STOPPED);
  expect(await call(main, 'SET', HIGH, '1')).toBe('OK');
});

test('an unrelated cluster at the address of a lost shard keeps serving, and cannot be included in a recovery', async () => {
  const { sharded, first, main, s2 } = await start();
  await sharded.addAll();
  await sharded.move(UPPER, 's2');
  await first.kill(main);
  rmSync(main.directory, { recursive: true });
  await first.launch(main);
  await first.leader();
  await until('s2 to detect the unrelated cluster', async () => {
    const status = await (await fetch(`${urlOf(s2)}/v1/shards`)).text();
    return status.includes('another group');
  });
  expect(await call(main, 'SET', HIGH, '1')).toBe('OK');
  await expect(sharded.recover(main, s2)).rejects.toThrow('another cluster');
  expect(await call(main, 'GET', HIGH)).toBe('1');
});

test("a migration to a shard that is down can be cancelled, and the status still shows that shard's slots", async () => {
  const { sharded, second, main, s2 } = await start();
  await send(main, ...Array.from({ length: 100 }, (_, at) => ['SET', `${HIGH}${at}`, 'x'.repeat(10_000)]));
  await sharded.addAll();
  await sharded.move('0-99', 's2');
  await sharded.ask('POST', '/move', { slots: UPPER, to: 's2', bytesPerSecond: 16_384 });

  await until('the copy to start', async () => ((await sharded.lastMove())?.keys ?? 0) > 0);
  await second.kill(s2);
  expect(await kvorum('shard', 'cancel', '--url', urlOf(main))).toMatch(/^1 migration cancelled/);
  expect(await kvorum('shard', 'status', '--url', urlOf(main))).toMatch(
    /^s2 +unreachable +- +100 +- +- +0-99 /m,
  );
  expect(await sharded.lastMove()).toMatchObject({ phase: 'cancelled' });
  await second.launch(s2);
  await second.leader();
  await expect.poll(() => sharded.lastMove()).toMatchObject({ phase: 'cancelled', slots: UPPER });
  expect(await sharded.move(UPPER, 's2')).toMatchObject([{ phase: 'done', keys: 100 }]);
});

test('after the cluster password has been changed, a shard started with the new password can be added', async () => {
  const secret = ['--cluster-secret', 'a-secret-of-the-test'];
  const { main, s2 } = await start([...secret, '--password', 'revoked'], [...secret, '--password', 'valid']);
  const setUp = ['AUTH revoked', 'ACL SETUSER default >valid <revoked', 'CONFIG SET cross-slot-requests no'];
  expect(await send(main, ...lines(...setUp))).toEqual(['OK', 'OK', 'OK']);
  expect(await kvorum('shard', 'add', 's2', urlOf(s2), '--url', urlOf(main), ...secret)).toMatch(
    'is a shard',
  );
});

test('a list that is written continuously can be migrated with the default flags', async () => {
  const { sharded, main, s2 } = await start();
  await call(main, 'RPUSH', HIGH, ...Array.from({ length: 5000 }, () => 'x'.repeat(1000)));
  await sharded.addAll();
  const rotating = until('the queue to be migrated', async () =>
    (await call<string>(main, 'LMOVE', HIGH, HIGH, 'LEFT', 'RIGHT')).startsWith('-'),
  );
  expect(await sharded.move(UPPER, 's2')).toMatchObject([{ phase: 'done' }]);
  await rotating;
  expect(await call(s2, 'LLEN', HIGH)).toBe(5000);
});

test('a shard at its memory limit that evicts keys accepts migrated keys from another such shard', async () => {
  const { sharded, main, s2 } = await start();
  await sharded.addAll();
  await sharded.move(UPPER, 's2');
  await call(main, 'CONFIG', 'SET', 'maxmemory', '2mb', 'maxmemory-policy', 'allkeys-lru');
  const writes = (prefix: string): string[][] =>
    Array.from({ length: 5000 }, (_, at) => ['SET', `${prefix}${at}`, 'x'.repeat(500)]);
  await Promise.all([send(main, ...writes(LOW)), send(s2, ...writes(HIGH))]);
  expect(await sharded.move(UPPER, 'main')).toMatchObject([{ phase: 'done', retries: 0 }]);
  expect(await call(s2, 'DBSIZE')).toBe(0);
  await expect.poll(async () => (await sharded.status()).shards[0]?.bytes).toBeLessThanOrEqual(2 * 2 ** 20);
});

test('INFO excludes keys that are still being migrated in, and a cutover sends a tracking client one invalidation', async () => {
  const { sharded, main, s2 } = await start();
  const keys = Array.from({ length: 100 }, (_, at) => `${HIGH}${at}`);
  await send(main, ...keys.map((key) => ['SET', key, 'x'.repeat(10_000), 'EX', '3600']));
  await sharded.addAll();
  await sharded.move('3300', 's2');
  await call(s2, 'SET', LOW, '1');
  await sharded.ask('POST', '/move', { slots: UPPER, to: 's2', bytesPerSecond: 16_384 });
  await until('the copy to start', async () => ((await sharded.lastMove())?.keys ?? 0) > 0);
  expect(await call(s2, 'INFO', 'keyspace')).toMatch('db0:keys=1,expires=0');
  await sharded.ask('POST', '/cancel', {});

  const socket = connect(main.port, '127.0.0.1').setEncoding('latin1');
  onTestFinished(() => void socket.destroy());
  let received = '';
  socket.on('data', (text: string) => (received += text)).write('HELLO 3\r\nCLIENT TRACKING ON\r\n');
  await until('tracking to start', () => received.endsWith('+OK\r\n'));
  await sharded.move(UPPER, 's2');
  socket.write('PING\r\n');
  await until('the reply', () => received.includes('+PONG'));
  expect(received.match(/invalidate/g)).toHaveLength(1);
});
