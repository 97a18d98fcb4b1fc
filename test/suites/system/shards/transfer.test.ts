/** Export, import, backup and restore of a cluster with two shards, including during slot migration. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { foldersIn } from '../../../support/archive-folders.ts';
import { open } from '../../../../src/embedded/index.ts';
import { Cluster, type NodeProcess, request, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';
import { kvorum } from '../../../support/processes.ts';
import { folder } from '../../../support/resources.ts';
import { call, encode, lines, send } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';
import { archived, into } from '../../../support/backups.ts';

const root = folder(afterAll);
const path = (name: string): string => join(root, name);
const at = ({ port }: NodeProcess): string => `127.0.0.1:${port}`;
const KEYS = Array.from({ length: 1500 }, (_, number) => `key:${number}`);
let sharded: Sharded;
let main: NodeProcess;
let second: NodeProcess;

beforeAll(async () => {
  sharded = await Sharded.start(2, 1, ['--backup-to', path('archive'), '--backup-log-every', '1s']);
  [main, second] = [await sharded.leader('main'), await sharded.leader('s2')];
  await sharded.move('8192-16383', 's2');
});
afterAll(() => sharded.stop());

function file(name: string, commands: readonly string[]): string {
  writeFileSync(
    path(name),
    lines(...commands)
      .map(encode)
      .join(''),
  );
  return path(name);
}

/** Migrates slots back and forth until `work` settles. */
async function whileMoving<T>(work: Promise<T>): Promise<T> {
  const state = { isDone: false };
  const moving = async (): Promise<void> => {
    while (!state.isDone) for (const to of ['s2', 'main']) await sharded.move('2000-8191', to);
  };
  const moves = moving();
  try {
    return await work;
  } finally {
    state.isDone = true;
    await moves;
  }
}

/**
 * Returns the keys of database 0 with their values. A key that several shards report appears several times.
 */
async function contentOf(...nodes: readonly NodeProcess[]): Promise<string[]> {
  const content: string[] = [];
  for (const node of nodes) {
    const keys = (await send(node, ['KEYS', 'key:*']))[0] as string[];
    const values = await send(node, ...keys.map((key) => ['GET', key]));
    content.push(...keys.map((key, index) => `${key}=${values[index] as string}`));
  }
  return content.sort();
}

/** Restores one shard from each source, and combines the shards into a cluster. */
async function restored(...sources: readonly (readonly string[])[]): Promise<NodeProcess[]> {
  const cluster = new Cluster();
  onTestFinished(() => cluster.destroy());
  for (const index of sources.keys()) await cluster.add(`r${index}`);
  const { nodes } = cluster;
  await Promise.all(
    nodes.map(async (node, index) => {
      expect(await kvorum('restore', ...sources[index]!, ...into(node))).toContain('kvorum shard recover');
      await cluster.launch(node);
      await until('a leader', async () => typeof (await call(node, 'DBSIZE')) === 'number');
    }),
  );
  const urls = nodes.map(urlOf);
  const shard = (...args: string[]): Promise<string> =>
    kvorum('shard', ...args, '--url', urls[0]!).catch(String);
  expect(await shard('add', 's9', urls[1]!)).toContain('was restored');
  const response = await request(nodes[0]!, 'POST /v1/shards/recover', { urls, accept: true });
  expect(await response.json()).toMatchObject({ lost: '', outdated: '' });
  return nodes;
}

const COUNTED = KEYS.map((key) => `${key}=3`).sort();

test('an import runs each command exactly once while slots migrate and a shard is killed', async () => {
  const counting = [1, 2, 3].flatMap(() => KEYS.map((key) => `INCR ${key}`));
  const importing = kvorum('import', file('counters.resp', counting), '--to', at(second));
  await until('the first keys', async () => Number(await call(second, 'DBSIZE')) > 0);
  const cluster = sharded.shards.get('s2')!;
  await cluster.restart(second);
  await cluster.leader();
  expect(await whileMoving(importing)).toContain('4500 commands were run');
  expect(await contentOf(main, second)).toEqual(COUNTED);
});

test('an import splits multi-slot commands, or rejects them before it runs anything', async () => {
  const library = "#!lua\tname=one\nredis.register_function('one',function()return(1)end)".replace('\t', ' ');
  const divisible = file('divisible.resp', [
    'SELECT 1',
    'MSET a 1 b 2 c 3',
    'DEL b c',
    'MOVE a 2',
    'CONFIG SET maxmemory 0',
    'SET d 4',
  ]);
  writeFileSync(divisible, encode(['FUNCTION', 'LOAD', library]), { flag: 'a' });
  await kvorum('import', divisible, '--to', at(second));
  const keysIn = async (database: string): Promise<unknown[]> =>
    (
      await Promise.all([main, second].map((node) => send(node, ['SELECT', database], ['KEYS', '*'])))
    ).flatMap(([, keys]) => keys as unknown[]);
  expect([await keysIn('1'), await keysIn('2')]).toEqual([['d'], ['a']]);
  for (const [command, words] of [
    ['RENAME a b', 'has keys of several slots'],
    ['FLUSHALL', 'the keys of all shards'],
  ] as const)
    await expect(
      kvorum('import', file('refused.resp', ['SET a 1', command]), '--to', at(main)),
    ).rejects.toThrow(new RegExp(`${words}.*nothing was imported`));
});

test('an export contains each key and each function library once while slots migrate', async () => {
  const said = await whileMoving(kvorum('export', path('all.resp'), '--from', at(second)));
  expect(said).toContain(`${KEYS.length + 3} entries`);
  expect(said).toContain('each of the 2 shards sent a snapshot');
  const keys = readFileSync(path('all.resp'), 'latin1').match(/key:\d+/g);
  expect(keys?.toSorted()).toEqual(KEYS.toSorted());
});

test('an export by a user without permission for snapshots fails instead of being partial', async () => {
  await call(main, 'ACL', 'SETUSER', 'reader', 'on', '>p', '~*', '+@read', '+@connection', '+function|list');
  const login = ['--user', 'reader', '--password', 'p'];
  await expect(kvorum('export', path('part.resp'), '--from', at(main), ...login)).rejects.toThrow('+sync');
});

test('a backup of a single shard must be requested explicitly', async () => {
  expect((await fetch(`${urlOf(main)}/v1/snapshot`)).status).toBe(409);
  await expect(kvorum('backup', '-', '--url', urlOf(main))).rejects.toThrow('several shards');
  await kvorum('backup', path('s2.backup'), '--shard', 's2', '--url', urlOf(main));
  const verified = await kvorum('backup', 'verify', path('s2.backup'));
  expect(verified).toContain('is valid for one shard only, and has no backup of main;');
  expect(verified).toContain('only s2 of main, s2');
  await call(second, 'SAVE');
  const snapshot = readdirSync(second.directory).find((name) => name.endsWith('.kvsnap'))!;
  const store = await open();
  onTestFinished(() => store.close());
  await expect(store.restore(join(second.directory, snapshot))).rejects.toThrow('shard s2');
});

test('a backup taken during a migration, and the archives at a later point in time, both restore complete clusters', async () => {
  const slow = await sharded.ask<{ moves: { id: string }[] }>('POST', '/move', {
    slots: '0-8000',
    to: 's2',
    bytesPerSecond: 16_384,
  });
  await kvorum('backup', path('all'), '--url', urlOf(second));
  await sharded.ended(slow);
  const moment = new Date().toISOString();
  await Promise.all([...sharded.shards.values()].map(archived));
  await call(second, 'FLUSHALL');
  const listed = await kvorum('backup', 'list', path('archive'));
  expect(listed).toMatch(/shard +s2 of main, s2/);
  expect(listed).not.toContain('has no backup');
  for (const sources of [
    ['main', 's2'].map((name) => [path(`all/${name}.backup`)]),
    foldersIn(path('archive')).map((id) => [path(`archive/${id}`), '--until', moment]),
  ])
    expect(await contentOf(...(await restored(...sources)))).toEqual(COUNTED);
});
