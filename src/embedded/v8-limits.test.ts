/** Runs the library against a scaled-down maximum length of arrays. */
import { afterEach, expect, test, vi } from 'vitest';
import { V8_LIMITS } from '../store/base/v8-limits.ts';
import { opened } from './testing/stores.ts';

const NAMES = Array.from({ length: 200 }, (_, at) => `m${at}`);

afterEach(() => void vi.restoreAllMocks());

test('a sorted scan returns all keys if they do not fit into one array', async () => {
  const store = await opened({});
  for (const name of NAMES) await store.set(name, '');
  vi.spyOn(V8_LIMITS, 'arrayLength', 'get').mockReturnValue(50);
  expect([...store.keys({ sorted: true })]).toEqual(NAMES.toSorted());
});

test('a reply that does not fit into an array is an error, and the next reply is intact', async () => {
  const store = await opened({});
  store.execute(['RPUSH', 'list', ...NAMES]);
  vi.spyOn(V8_LIMITS, 'arrayLength', 'get').mockReturnValue(50);
  expect(() => store.execute(['LRANGE', 'list', 0, -1])).toThrow('read less in one call');
  expect(store.execute(['LRANGE', 'list', 0, 1])).toEqual(['m0', 'm1']);
});
