import { expect, test } from 'vitest';
import { BatchEncoder } from '../../store/encoding/batch.ts';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { Harness } from '../../store/testing/harness.ts';
import { EvictionPool } from './eviction-pool.ts';

const KEYS = 1000;

function cacheWith(policy: string) {
  const harness = new Harness(FORMAT_MAX);
  harness.run('CONFIG', 'SET', 'maxmemory-policy', policy);
  return { harness, pool: new EvictionPool(harness.store) };
}

test.each(['allkeys-lru', 'allkeys-lfu', 'volatile-lru', 'volatile-lfu', 'volatile-ttl'])(
  '%s keeps the half of a cache that is in use',
  (policy) => {
    const { harness, pool } = cacheWith(policy);
    const used = Array.from({ length: KEYS }, (_, at) => `used:${at}`);
    for (const key of used) harness.run('SET', key, '1', 'EX', '100000');
    for (let at = 0; at < 5 * KEYS; at++) {
      if (at % 100 === 0) {
        harness.now += 1000;
        harness.run('TOUCH', ...used);
      }
      harness.run('SET', `page:${at}`, '1', 'EX', '1000');
      if (at >= KEYS) harness.run('DEL', pool.take(1, 1)[0]!.key);
    }
    expect(Number(harness.run('EXISTS', ...used))).toBeGreaterThan(0.99 * KEYS);
  },
);

test('every key is equally likely to be sampled', () => {
  const { harness, pool } = cacheWith('allkeys-random');
  for (let at = 0; at < 20; at++) harness.run('SET', `key:${at}`, '1');
  const chosen = Array.from({ length: 10_000 }, () => pool.take(1, 1)[0]!);
  const counts = [...Map.groupBy(chosen, ({ key }) => key).values()].map(({ length }) => length);
  expect(counts.filter((count) => count > 400 && count < 600)).toHaveLength(20);
});

test('a candidate that has lost its TTL is not chosen under a volatile policy', () => {
  const { harness, pool } = cacheWith('volatile-ttl');
  for (let at = 0; at < 50; at++) harness.run('SET', `${at}`, '1', 'EX', '1000');
  expect(pool.take(Infinity, 5)).toHaveLength(5);
  for (let at = 0; at < 50; at++) harness.run('PERSIST', `${at}`);
  expect(pool.take(Infinity, 5)).toEqual([]);
});

test('an eviction spares a chosen key whose TTL an entry in flight has removed', () => {
  const { harness } = cacheWith('volatile-lru');
  harness.run('SET', 'kept', '1');
  harness.run('SET', 'evicted', '1', 'EX', '1000');
  const batch = new BatchEncoder();
  batch.format = FORMAT_MAX;
  batch.addEvict(['kept', 'evicted'], true);
  harness.store.applyBatch(harness.store.appliedIndex + 1, batch.finish(harness.now));
  expect([harness.store.peek('kept'), harness.store.size]).toEqual(['1', 1]);
});
