/** Restores all shards of a backup with real processes, at new addresses. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Cluster, type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';
import { kvorum } from '../../../support/processes.ts';
import { emptyCluster, folder } from '../../../support/resources.ts';
import { call, send } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';
import { archived, into, restored, restoredShards } from '../../../support/backups.ts';

const root = folder(afterAll);
const [MONDAY, ARCHIVE] = [join(root, 'monday'), join(root, 'archive')];
const KEYS = Array.from({ length: 60 }, (_, at) => `key:${at}`);
let sharded: Sharded;
let proxy: NodeProcess;

const setAll = (node: NodeProcess, value: string): Promise<unknown> =>
  send(node, ...KEYS.map((key) => ['SET', key, value]));
/** Returns the distinct values of all keys. */
const valuesAt = async (node: NodeProcess): Promise<unknown[]> => [
  ...new Set(await send(node, ...KEYS.map((key) => ['GET', key]))),
];

beforeAll(async () => {
  sharded = await Sharded.start(3, 1, ['--proxy', '--backup-to', ARCHIVE, '--backup-log-every', '1s']);
  await sharded.move('5500-10999', 's2');
  await sharded.move('11000-16383', 's3');
  proxy = await sharded.leader('main');
  await setAll(proxy, 'monday');
  await call(proxy, 'ACL', 'SETUSER', 'app', 'on', '>word', '+@all', '~*');
  await kvorum('backup', MONDAY, '--url', urlOf(proxy));
  await setAll(proxy, 'tuesday');
});
afterAll(() => sharded.stop());

test('verify accepts the directory of a backup, and restore asks how to restore it', async () => {
  expect(await kvorum('backup', 'verify', MONDAY)).toContain('60 keys in the shards main, s2, s3');
  const flags = into(await emptyCluster().add('n1'));
  await expect(kvorum('restore', MONDAY, ...flags)).rejects.toThrow(/--shard <name>.*--merge/);
  await expect(kvorum('restore', MONDAY, '--shard', 's2', ...flags)).rejects.toThrow('needs --main-url');
  await expect(kvorum('restore', MONDAY, '--shard', 's9', ...flags)).rejects.toThrow('only main, s2, s3');
});

test('restored shards become a working cluster beside the original, without a recovery', async () => {
  const copy = await restoredShards(['main', 's2', 's3'], MONDAY);
  const [main, second] = copy.nodes as [NodeProcess, NodeProcess];
  expect(await valuesAt(second)).toEqual(['monday']);
  expect(await call(second, 'AUTH', 'app', 'word')).toBe('OK');
  await copy.shards.get('s2')!.join('n2', second);
  expect(await copy.move('5000-12000', 's2')).toMatchObject([{ phase: 'done' }, { phase: 'done' }]);
  await copy.shards.get('main')!.restart(main);
  await expect.poll(() => valuesAt(main)).toEqual(['monday']);
  expect(await valuesAt(proxy)).toEqual(['tuesday']);
});

test('the archives of all shards are restored to one point in time', async () => {
  const time = new Date().toISOString();
  await until('the clock to advance', () => Date.now() > Date.parse(time));
  await setAll(proxy, 'wednesday');
  await Promise.all([...sharded.shards.values()].map(archived));
  const copy = await restoredShards(['main', 's2', 's3'], ARCHIVE, '--until', time);
  expect(await valuesAt(copy.nodes[0]!)).toEqual(['tuesday']);
  expect(await valuesAt((await restored(ARCHIVE, '--merge')).node)).toEqual(['wednesday']);
});

test('a merged backup is an ordinary cluster, which can get a second shard', async () => {
  const { cluster, node } = await restored(MONDAY, '--merge');
  await cluster.leader();
  expect([await call(node, 'DBSIZE'), await call(node, 'AUTH', 'app', 'word')]).toEqual([60, 'OK']);
  const grown = new Sharded(cluster, await Cluster.start(1, ['--proxy']));
  onTestFinished(() => grown.stop());
  await grown.addAll();
  await grown.move('0-8000', 's2');
  expect(await valuesAt(node)).toEqual(['monday']);
});

test('a shard from another backup, or a second copy of a shard, is not admitted', async () => {
  const later = join(root, 'later');
  await kvorum('backup', later, '--url', urlOf(proxy));
  const nodes = emptyCluster(['--proxy']);
  const start = async (id: string, source: string, shard: string): Promise<NodeProcess> => {
    const node = await nodes.add(id);
    await kvorum('restore', source, '--shard', shard, '--main-url', urlOf(nodes.nodes[0]!), ...into(node));
    await nodes.launch(node);
    return node;
  };
  const logs = (node: NodeProcess, text: string): Promise<void> =>
    until(text, () => nodes.logOf(node).includes(text));
  const statusAt = (node: NodeProcess): Promise<string> => kvorum('status', '--url', urlOf(node));
  const main = await start('main', MONDAY, 'main');
  const second = await start('second', MONDAY, 's2');
  await logs(await start('newer', later, 's3'), 'restored from another backup');
  await logs(main, 'to be restored and started: s3');
  expect(await call(main, 'GET', '{b}')).toMatch(/^-CLUSTERDOWN/);
  for (const node of [main, second]) expect(await statusAt(node)).toContain('16384 slots UNAVAILABLE');

  await start('third', MONDAY, 's3');
  await expect.poll(() => valuesAt(main)).toEqual(['monday']);
  const twin = await start('twin', MONDAY, 's2');
  await logs(twin, 'is not waiting for this shard');
  expect(await statusAt(twin)).toContain('UNAVAILABLE: 5500-10999; the state of the slots of other shards');
  expect(await call(twin, 'GET', '{c}')).toMatch(/^-CLUSTERDOWN/);
});
