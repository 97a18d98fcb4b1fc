/** Backs up three shards while money is transferred between them. Every restore must have the same total. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { loadAll, withCut } from '../../../../src/backup/testing/shards.ts';
import { type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';
import { kvorum } from '../../../support/processes.ts';
import { folder } from '../../../support/resources.ts';
import { call, send } from '../../../support/resp-client.ts';
import { archived, restored, restoredShards } from '../../../support/backups.ts';

const root = folder(afterAll);
const ARCHIVE = join(root, 'archive');
const NAMES = ['main', 's2', 's3'];
const ACCOUNTS = Array.from({ length: 24 }, (_, at) => `account:${at}`);
const BALANCE = 1000;
const TOTAL = BALANCE * ACCOUNTS.length;
const CLIENTS = 6;
let sharded: Sharded;
let proxy: NodeProcess;

beforeAll(async () => {
  sharded = await Sharded.start(3, 1, ['--proxy', '--backup-to', ARCHIVE, '--backup-log-every', '1s']);
  await sharded.move('5500-10999', 's2');
  await sharded.move('11000-16383', 's3');
  proxy = await sharded.leader('main');
  await send(proxy, ...ACCOUNTS.map((key) => ['SET', key, `${BALANCE}`]));
});
afterAll(() => sharded.stop());

/** Runs transfers until `work` has ended. All of them must succeed. */
async function duringTransfers(work: () => Promise<void>): Promise<void> {
  const load = new AbortController();
  const client = async (_: unknown, number: number): Promise<void> => {
    for (let count = number; !load.signal.aborted; count += CLIENTS) {
      const [from, to] = [count, 7 * count + 1].map((at) => ACCOUNTS[at % ACCOUNTS.length]!);
      const amount = `${1 + (count % 97)}`;
      const commands = [['MULTI'], ['DECRBY', from!, amount], ['INCRBY', to!, amount], ['EXEC']];
      const replies = await send(sharded.nodes[number % NAMES.length]!, ...commands);
      expect(replies.at(-1)).toEqual([expect.any(Number), expect.any(Number)]);
    }
  };
  await Promise.all([work().finally(() => load.abort()), ...Array.from({ length: CLIENTS }, client)]);
}

const sumOf = (values: readonly unknown[]): number =>
  values.reduce<number>((sum, each) => sum + Number(each ?? 0), 0);

const totalAt = async (node: NodeProcess): Promise<number> =>
  sumOf(await call<unknown[]>(node, 'MGET', ...ACCOUNTS));

/** Loads all shards as a restore does. None of them may have an open transaction. */
async function totalIn(source: string, time: number | null = null): Promise<number> {
  const stores = await withCut(source, time, loadAll);
  expect(stores.map(({ shard }) => shard.transactions.size)).toEqual([0, 0, 0]);
  return sumOf(stores.flatMap((store) => ACCOUNTS.map((key) => store.peek(key))));
}

test('kvorum backup has all or none of each transfer', async () => {
  const paths = [1, 2, 3, 4].map((number) => join(root, `backup-${number}`));
  await duringTransfers(async () => {
    for (const [at, path] of paths.entries())
      await kvorum('backup', path, '--url', urlOf(sharded.nodes[at % NAMES.length]!));
  });
  for (const path of paths) expect(await totalIn(path)).toBe(TOTAL);
  expect(await totalAt((await restoredShards(NAMES, paths[0]!)).nodes[1]!)).toBe(TOTAL);
  expect(await totalAt((await restored(paths[1]!, '--merge')).node)).toBe(TOTAL);
});

test('the archives have all or none of each transfer at any time, also during a migration', async () => {
  const archiveAll = (): Promise<unknown> => Promise.all([...sharded.shards.values()].map(archived));
  await archiveAll();
  const start = Date.now();
  await duringTransfers(async () => {
    await sharded.move('4000-8000', 's3');
    await archiveAll();
  });
  const span = Date.now() - start;
  await archiveAll();
  const times = Array.from({ length: 10 }, (_, at) => start + Math.round((span * at) / 10));
  for (const time of [...times, null]) expect(await totalIn(ARCHIVE, time)).toBe(TOTAL);
  const flags = ['--until', new Date(times[5]!).toISOString()];
  expect(await totalAt((await restoredShards(NAMES, ARCHIVE, ...flags)).nodes[2]!)).toBe(TOTAL);
  expect(await totalAt((await restored(ARCHIVE, ...flags, '--merge')).node)).toBe(TOTAL);
});

test('a lock that its client keeps ends by itself, and no backup can start under it afterwards', async () => {
  const response = await fetch(`${urlOf(proxy)}/v1/snapshot/lock`, { method: 'POST' });
  const write = call(proxy, 'SET', 'other', 'value');
  const id = (await response.text()).trim();
  expect(await write).toBe('OK');
  expect(await totalAt(proxy)).toBe(TOTAL);
  const late = await fetch(`${urlOf(proxy)}/v1/snapshot?shard=main&lock=${id}`);
  expect(late.status).toBe(409);
  expect(await late.json()).toMatchObject({ error: { code: 'unlocked' } });
});
