import { expect, test } from 'vitest';
import { TextCache } from './text-cache.ts';

test('the cache holds every key that was read, or none if the store is large', () => {
  const cache = new TextCache();
  const keys = Array.from({ length: 150_000 }, (_, at) => `key:${at}`);
  for (const key of keys) cache.add(key, 'text', keys.length);
  expect(keys.filter((key) => cache.get(key) !== 'text').length).toBe(0);
  cache.add('another', 'text', 1_000_000);
  expect([cache.get('key:0'), cache.get('another')]).toEqual([undefined, undefined]);
});
