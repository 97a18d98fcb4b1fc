import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../client/index.ts';
import type { Store } from './index.ts';
import { folder, opened } from './testing/stores.ts';

const numbers = (size: number, prefix = ''): string[] => Array.from({ length: size }, (_, at) => prefix + at);

/** How to fill each collection, and what a single command reads from it. */
const KINDS = {
  list: ['LPUSH', 1, (store: Store) => store.list('key').slice()],
  memberSet: ['SADD', 1, (store: Store) => store.execute(['SMEMBERS', 'key'])],
  sortedSet: ['ZADD', 2, (store: Store) => store.sortedSet('key').slice()],
  hash: ['HSET', 2, (store: Store) => [...(store.execute(['HGETALL', 'key']) as Map<string, string>)]],
} as const;

test.each(Object.keys(KINDS) as (keyof typeof KINDS)[])(
  'a loop over a %s returns its elements as they were at the start',
  async (kind) => {
    const [command, width, readAll] = KINDS[kind];
    const store = await opened();
    for (const prefix of ['', '0.', `0.${'0'.repeat(70)}`])
      for (const size of [1, 16, 17, 48, 200, 3000]) {
        await store.clear();
        expect([...store[kind]('key')]).toEqual([]);
        store.execute([command, 'key', ...numbers(width * size, prefix)]);
        const expected = readAll(store);
        expect(await store.transaction((tx) => [...tx[kind]('key')])).toEqual(expected);
        const found = [];
        for (const element of store[kind]('key')) {
          store.execute([command, 'key', ...numbers(width, `${found.push(element)}.5`)]);
          if (found.length === 100) void store.delete('key');
        }
        expect(found).toEqual(expected);
      }
    await store.set('key', 'text');
    expect(() => store[kind]('key')[Symbol.iterator]()).toThrow('WRONGTYPE');
  },
);

test('a loop that stops early decodes only its first page, also over a connection', async () => {
  let decoded = 0;
  const encoding = { encode: (text: string) => text, decode: (bytes: Buffer) => (decoded++, String(bytes)) };
  const store = await opened();
  const kv = await connect(folder());
  onTestFinished(() => kv.close());
  for (const list of [store.view({ encoding }).list('key'), kv.view({ encoding }).list('key')]) {
    await list.push('first', ...numbers(1000));
    decoded = 0;
    for await (const value of list) if (value === '8') break;
    expect(decoded).toBe(16);
    const all = [];
    for await (const value of list) all.push(value);
    expect(all).toEqual(await list.slice());
  }
});
