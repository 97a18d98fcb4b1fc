import * as fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import { join } from 'node:path';
import { connect } from '../client/index.ts';
import { nextTurn } from '../time/real-clock.ts';
import { open, type Store } from './index.ts';
import { folder, opened } from './testing/stores.ts';

/** Enough for several slices of each phase of a build. */
const SIZE = 20_000;
const keyOf = (at: number): string => `k${(at * 7919) % 100_003}`;

async function filled(options = {}): Promise<Store> {
  const store = await opened(options);
  for (let at = 0; at < SIZE; at++) void store.set(keyOf(at), 'old');
  return store;
}

test('the index has every write that happens while it is built', async () => {
  const write = fc.record({ from: fc.nat(2 * SIZE), count: fc.nat(700), value: fc.option(fc.string()) });
  await fc.assert(
    fc.property(fc.array(write, { minLength: 25, maxLength: 25 }), async (writes) => {
      await using store = await filled();
      const ready = store.core.index.ready();
      expect(store.core.index.isReady).toBe(false);
      for (const { from, count, value } of writes) {
        for (let at = from; at < from + count; at++)
          void (value === null ? store.delete(keyOf(at)) : store.set(keyOf(at), value));
        await nextTurn();
      }
      await ready;
      const all = [...store].sort(([one], [other]) => (one < other ? -1 : 1));
      expect([...store.entries({ sorted: true })].join('\n')).toBe(all.join('\n'));
    }),
    { numRuns: 4, seed: 1, endOnFailure: true },
  );
});

test('the index stays ready after a turnover of keys, a flush and a restore', async () => {
  const store = await filled();
  const { index } = store.core;
  const file = join(folder(), 'snapshot');
  await store.snapshot(file);
  const first = [...store.keys({ limit: 3 })];
  for (let at = 0; at < SIZE; at++) void [store.set(`job${at}`, 'x'), store.delete(`job${at}`)];
  expect(index.isReady).toBe(true);
  void store.clear();
  expect(index.isReady).toBe(true);
  await store.set('only', 'x');
  expect([...store.keys({ limit: 3 })]).toEqual(['only']);
  await store.restore(file);
  expect(index.isReady).toBe(true);
  expect([...store.keys({ limit: 3 })]).toEqual(first);
});

test('the first clear applies immediately, and builds the index afterwards', async () => {
  const directory = folder();
  const store = await filled({ directory });
  const lease = store.execute(['KVORUM.LEASE', 'GRANT', 60_000]) as number;
  store.execute(['KVORUM.LOCK', 'k10:lock', lease]);
  await store.set('k10'.padEnd(2000, 'long'), 'not linked');
  const matching = store.keys('k10*').filter((key) => key !== 'k10:lock');
  const changed: string[] = [];
  store.on('change', (change) => 'key' in change && changed.push(change.key));
  const cleared = store.clear({ prefix: 'k10' });
  expect([store.core.index.isReady, store.keys('k10*')]).toEqual([false, ['k10:lock']]);
  expect(changed).toEqual(matching.sort());
  void store.set('k10', 'new');
  await cleared;
  expect(store.core.index.isReady).toBe(true);
  await store.flush();
  for (const each of [store, await opened({ directory, readOnly: true })])
    expect([...each.keys({ prefix: 'k10' })]).toEqual(['k10', 'k10:lock']);
});

test('many clears in one turn do not all search the keys', async () => {
  const store = await filled();
  const cleared = Array.from({ length: 100 }, (_, at) => store.clear({ prefix: `k${100 + at}` }));
  expect([store.core.index.isReady, store.keys('k1??*')]).toEqual([true, []]);
  await Promise.all(cleared);
});

test('a store with an eviction policy can evict the keys that it has opened or restored', async () => {
  const [directory, file] = [folder(), join(folder(), 'snapshot')];
  const options = { directory, eviction: 'lru', maxEntries: 2 } as const;
  const first = await opened(options);
  await first.batch().put('a', '1').put('b', '1').write();
  await first.snapshot(file);
  await first.close();
  const store = await opened(options);
  for (const kept of ['a', 'b']) {
    store.get(kept);
    await store.set('c', '1');
    expect([...store.keys({ sorted: true })]).toEqual([kept, 'c']);
    await store.restore(file);
  }
});

test('a range has the value of a key that a stopped script had deleted', async () => {
  const store = await opened();
  await store.set('key', 'value');
  expect([...store.values({ prefix: 'k' })]).toEqual(['value']);
  store.execute(['CONFIG', 'SET', 'request-step-limit', 1_000_000]);
  expect(() => store.execute(['EVAL', "redis.call('DEL', KEYS[1]) while true do end", 1, 'key'])).toThrow();
  expect([store.get('key'), ...store.values({ prefix: 'k' })]).toEqual(['value', 'value']);
});

test('a pattern with a prefix finds the keys that KEYS finds', async () => {
  const store = await opened();
  for (const key of ['a', 'a*', 'ab', 'abc', 'aé', 'b', 'éa']) await store.set(key, '');
  await store.list('ax').push('x');
  // Builds the index.
  expect([...store.keys({ limit: 1 })]).toEqual(['a']);
  for (const pattern of ['a', 'a*', 'a?', 'a??', 'a\\*', 'a[b-x]*', 'é*', '*a', 'c*', ''])
    expect(store.keys(pattern).sort()).toEqual((store.execute(['KEYS', pattern]) as string[]).sort());
});

test('a connection builds the index in turns, and keeps the order of its calls meanwhile', async () => {
  const directory = folder();
  await (await filled({ directory })).close();
  const kv = await connect(directory);
  onTestFinished(() => kv.close());
  const calls = [kv.clear({ prefix: 'k1' }), kv.set('k1', 'new'), kv.get(keyOf(2))];
  expect([keyOf(2), ...(await Promise.all(calls))]).toEqual(['k15838', undefined, undefined, undefined]);
  const left = [];
  for await (const entry of kv.entries({ prefix: 'k1' })) left.push(entry);
  expect(left).toEqual([['k1', 'new']]);
});

test('a key that is not ASCII differs from the key whose bytes are its characters', async () => {
  await using store = await open();
  await store.set('é', 'text');
  await store.set(Buffer.of(0xe9), 'bytes');
  for (let round = 0; round < 2; round++)
    expect([store.get('é'), store.get(Buffer.of(0xe9)), store.get('Ã©')]).toEqual([
      'text',
      'bytes',
      undefined,
    ]);
});
