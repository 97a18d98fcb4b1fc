/** Runs the library against scaled-down maximum sizes of arrays, maps and sets. */
// oxlint-disable no-extend-native, typescript/unbound-method -- only a patch can scale down V8's limit
import { afterEach, expect, test, vi } from 'vitest';
import { V8_LIMITS } from '../store/base/v8-limits.ts';
import { opened } from './testing/stores.ts';

const NAMES = Array.from({ length: 200 }, (_, at) => `m${at}`);

const ENTRIES_MAX = 100;

afterEach(() => void vi.restoreAllMocks());

/** Runs `action` while maps and sets are full at {@link ENTRIES_MAX}. */
function withSmallMaps<T>(action: () => T): T {
  vi.spyOn(V8_LIMITS, 'mapEntries', 'get').mockReturnValue(ENTRIES_MAX / 2);
  const [{ set }, { add }] = [Map.prototype, Set.prototype];
  const checked = <Table extends { size: number }>(table: Table, key: unknown): Table => {
    if (table.size >= ENTRIES_MAX && NAMES.includes(key as string))
      throw new RangeError('maximum size exceeded');
    return table;
  };
  Map.prototype.set = function (key, value) {
    return set.call(checked(this, key), key, value);
  };
  Set.prototype.add = function (key) {
    return add.call(checked(this, key), key);
  };
  try {
    return action();
  } finally {
    Map.prototype.set = set;
    Set.prototype.add = add;
  }
}

test('a watcher gets all changes of a command whose keys do not fit into one map', async () => {
  const store = await opened({});
  for (const name of NAMES) await store.set(name, name);
  const changes = store.watch({ prefix: 'm' }, { previous: true });
  expect(withSmallMaps(() => store.execute(['DEL', ...NAMES]))).toBe(NAMES.length);
  for (const key of NAMES) expect((await changes.next()).value).toMatchObject({ key, previous: key });
});

test.each([{}, { maxBytes: 2 ** 20 }, { maxEntries: 1000 }])(
  'a batch whose keys do not fit into one map is applied completely or not at all: %o',
  async (options) => {
    const store = await opened(options);
    store.watch({ prefix: 'm' }, { previous: true });
    const batch = store.batch();
    for (const name of NAMES) batch.put(name, '');
    const [{ status }] = await Promise.allSettled([withSmallMaps(async () => batch.write())]);
    expect(store.execute(['DBSIZE'])).toBe(status === 'fulfilled' ? NAMES.length : 0);
  },
);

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
