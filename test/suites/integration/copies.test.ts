/** Two copies of the package in one process, and values of another realm, such as Jest's sandbox. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { Silence } from '../../../src/client/cluster/http.ts';
import * as client from '../../../src/client/index.ts';
import * as library from '../../../src/embedded/index.ts';
import { KeyvKvorum } from '../../../src/embedded/keyv.ts';
import { LIBRARY } from '../../support/build.ts';
import { folder } from '../../support/resources.ts';

// The sources are one copy, and the build is the other.
const otherLibrary = (await import(LIBRARY)) as typeof library;
const otherClient = (await import(new URL('../client/index.js', LIBRARY).href)) as typeof client;

const CLASSES = {
  StoreError: library.StoreError,
  CommandError: library.CommandError,
  WatchError: client.WatchError,
  Store: library.Store,
  Connection: client.Connection,
  Silence,
};

function classesOf(value: unknown): string[] {
  return Object.entries(CLASSES).flatMap(([name, type]) => (value instanceof type ? [name] : []));
}

test('instanceof accepts the objects of another copy, and no others', async () => {
  expect(otherLibrary.StoreError).not.toBe(library.StoreError);
  await using store = await otherLibrary.open();
  await using kv = await otherClient.connect(join(folder(), 'store'));
  await kv.list('list').push('a');
  expect(classesOf(store)).toEqual(['Store']);
  expect(classesOf(kv)).toEqual(['Connection']);
  expect(await kv.get('list').catch(classesOf)).toEqual(['StoreError', 'CommandError']);
  expect(await otherLibrary.open('').catch(classesOf)).toEqual(['StoreError']);
  expect(await otherClient.watch('a', { urls: [] }).catch(classesOf)).toEqual(['WatchError']);
  expect(classesOf(new Silence('UNKNOWN', 'no response'))).toEqual(['StoreError', 'Silence']);
  const lookalike = Object.assign(new Error('closed'), { name: 'StoreError', code: 'CLOSED' });
  expect([lookalike, null, undefined, 'text', 1].flatMap(classesOf)).toEqual([]);
});

test.each([
  ['store', (directory: string) => otherLibrary.open(directory)],
  ['connection', (directory: string) => otherClient.connect(directory)],
])('the Keyv adapter uses a %s of another copy, and leaves it open', async (_, open) => {
  await using source = await open(join(folder(), 'store'));
  const adapter = new KeyvKvorum(source);
  await adapter.set('a', '1', Infinity);
  await adapter.set('b', '2', 3_600_000);
  expect([await adapter.delete('b'), await adapter.has('b'), await adapter.get('a')]).toEqual([
    true,
    false,
    '1',
  ]);
  expect((await adapter.iterator().next()).value).toEqual(['a', '1']);
  await adapter.disconnect();
  expect(await source.get('keyv::a')).toBe('1');
  await source.set('other', 'kept');
  await adapter.clear();
  expect([await source.get('keyv::a'), await source.get('other')]).toEqual([undefined, 'kept']);
});

test('a lock ends with a lease of another copy', async () => {
  await using kv = await client.connect(join(folder(), 'store'));
  await using other = await otherClient.connect(join(folder(), 'store'));
  const lease = await other.lease();
  const grant = await kv.lock('job', { lease });
  await lease.revoke();
  expect(grant.signal.aborted).toBe(true);
});

test('a directory is locked against another copy, which opens it after the close', async () => {
  const directory = join(folder(), 'store');
  await using first = await library.open(directory);
  await first.set('before', '1');
  await expect(otherLibrary.open(directory)).rejects.toMatchObject({ code: 'LOCKED' });
  await expect(otherClient.connect(directory)).rejects.toMatchObject({ code: 'LOCKED' });
  await first.set('after', '2');
  await first.close();
  await using second = await otherLibrary.open(directory);
  expect([second.get('before'), second.get('after')]).toEqual(['1', '2']);
});

test.each(['new Map([[1, 2]])', 'new Set([1])', 'Promise.resolve(1)'])(
  'the encoding json rejects %s of another realm',
  async (source) => {
    await using store = await library.open();
    const write = store.view({ encoding: 'json' }).set('a', runInNewContext(`({ part: ${source} })`));
    await expect(write).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  },
);

test.each(['index.js', 'keyv.js'])('the built %s checks the version of Node first', (name) => {
  expect(readFileSync(new URL(name, LIBRARY), 'utf8')).toMatch(/^import "\.\/check-runtime\.js";/);
});
