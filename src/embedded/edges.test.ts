/**
 * Unusual calls, as from careless or untyped callers. Each succeeds or is rejected, and none stores
 * unintended data.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { fakeRealClock } from '../time/testing/fake-clock.ts';
import { asTerm } from '../raft/types.ts';
import { Wal } from '../wal/wal.ts';
import { type Argument, open, type Store } from './index.ts';

let store: Store;

beforeEach(async () => {
  store = await open();
  onTestFinished(() => store.close());
});

const rejection = (message: string, code = 'INVALID_ARGUMENT'): object =>
  expect.objectContaining({ code, message: expect.stringContaining(message) as string });

test('rejects command arguments that are not text, bytes or numbers', async () => {
  for (const value of [undefined, null, {}, true, ['x']])
    expect(() => store.execute(['SET', 'a', value as Argument])).toThrow('keys and values are strings');
  const fields = { field: undefined } as unknown as Record<string, string>;
  await expect(store.hash('h').assign(fields)).rejects.toThrow('keys and values are strings');
  expect(store.size).toBe(0);
  store.execute(['RPUSH', 'list', 1, -2n, 0.5, new Uint8Array([0x61])]);
  expect([...store.list('list')]).toEqual(['1', '-2', '0.5', 'a']);
});

test('a TTL of 0 means no expiry for set, and immediate expiry for expire', async () => {
  await store.set('a', '1', { ttl: 0 });
  expect(store.ttl('a')).toBe(null);
  await expect(store.expire('a', -1)).rejects.toThrow(
    'ttl: -1; expected milliseconds, at least 0 (expires immediately)',
  );
  await expect(store.set('a', '1', { ttl: -1 })).rejects.toThrow('at least 0 (never expires)');
  expect(await store.expire('a', 0)).toBe(true);
  expect(store.has('a')).toBe(false);
});

test('rejects a buffer above the maximum string length with VALUE_TOO_LARGE', async () => {
  // Never touched, so the buffer takes no memory.
  const huge = Buffer.alloc(512 * 1024 * 1024);
  await expect(store.set('a', huge)).rejects.toThrow(
    rejection('bytes is too large; the maximum in any store is', 'VALUE_TOO_LARGE'),
  );
  expect(() => store.get(huge)).toThrow(
    rejection('bytes is too large; the maximum in any store is', 'VALUE_TOO_LARGE'),
  );
});

test('slice accepts Infinity as its end, like Array.slice', async () => {
  await store.list('l').push('a', 'b', 'c');
  expect(store.list('l').slice(1, Infinity)).toEqual(['b', 'c']);
  expect(store.list('l').slice(0, -1)).toEqual(['a', 'b']);
  await store.sortedSet('z').add('m', 1);
  expect(store.sortedSet('z').slice(0, Infinity)).toEqual([{ member: 'm', score: 1 }]);
});

test('assign accepts more fields than the argument limit of a function call', async () => {
  const fields = Object.fromEntries(Array.from({ length: 150_000 }, (_, at) => [`f${at}`, 'v']));
  expect(await store.hash('h').assign(fields)).toBe(150_000);
});

test('reading a counter that is not an integer fails with the same error as adding to it', async () => {
  for (const text of ['abc', '1.5', '', ' 1', '9223372036854775808']) {
    await store.set('c', text);
    expect(() => store.counter('c').value).toThrow('ERR value is not an integer or out of range');
    await expect(store.counter('c').add()).rejects.toThrow('ERR value is not an integer or out of range');
  }
  await store.set('c', '9223372036854775807');
  expect(store.counter('c').value).toBe(9223372036854775807n);
});

test('watch throws immediately for an invalid target', async () => {
  for (const target of [undefined, null, 5, {}, { key: 5 }, { prefix: Buffer.from('a') }, Buffer.from('a')])
    expect(() => store.watch(target as unknown as string)).toThrow('expected a key, { key } or { prefix }');
  await store.set('a', '1');
});

test('a limit counts only returned entries, so pagination misses nothing', async () => {
  await store.list('a').push('x');
  await store.set('b', '1');
  await store.list('c').push('x');
  await store.set('d', '2');
  expect([...store.entries({ sorted: true, limit: 1 })]).toEqual([['b', '1']]);
  expect([...store.values({ gt: 'b', limit: 1 })]).toEqual(['2']);
  expect([...store.values({ limit: 2 })].sort()).toEqual(['1', '2']);
  expect([...store.entries({ reverse: true, limit: 2, filter: (key) => key !== 'd' })]).toEqual([['b', '1']]);
  expect([...store.keys({ sorted: true, limit: 2 })]).toEqual(['a', 'b']);
});

test('a closed store rejects even an empty batch or transaction', async () => {
  const other = await open();
  await other.close();
  await expect(other.batch().write()).rejects.toEqual(rejection('closed', 'CLOSED'));
  await expect(other.transaction(() => 1)).rejects.toEqual(rejection('closed', 'CLOSED'));
});

test('removes all expired entries even if they exceed one cleanup batch', async () => {
  fakeRealClock();
  const cache = await open({ cleanupInterval: 1000 });
  onTestFinished(() => cache.close());
  for (let at = 0; at < 20_000; at++) void cache.set(`k${at}`, 'v', { ttl: 1 });
  await vi.advanceTimersByTimeAsync(999);
  expect(cache.size).toBe(20_000);
  // A single cleanup interval removes all expired entries, not just one batch of a thousand.
  await vi.advanceTimersByTimeAsync(100);
  expect(cache.stats()).toMatchObject({ entries: 0, expired: 20_000 });
});

test('open explains that the path is a file or the data directory of a server', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-edges-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'file');
  writeFileSync(file, '');
  await expect(open(file)).rejects.toEqual(rejection(`${file} can't be opened: `, 'DISK'));
  const server = join(folder, 'server');
  mkdirSync(server);
  const { wal } = await Wal.open({
    directory: server,
    identity: { clusterId: 'c', nodeId: 'n1', group: 'main' },
    fsync: 'always',
    bootstrap: { hardState: { term: asTerm(1), vote: null, recovering: false }, entries: [] },
  });
  await wal.close();
  await expect(open(server)).rejects.toEqual(
    rejection(`${server} is the data directory of a server`, 'INVALID_OPTION'),
  );
});

test.each([
  ['redis://127.0.0.1:6380', 'connect to a cluster with a Redis client'],
  ['localhost:6380', 'is an address'],
  ['file:///var/lib/data', 'fileURLToPath'],
  [':memory:', 'open() makes a store in memory'],
  ['~/data', 'only a shell expands'],
  ['data\r', 'carriage return'],
  ['"data"', 'quotes'],
])(
  'open(%j) is rejected as a likely mistake instead of creating a directory of that name',
  async (directory, cause) => {
    await expect(open(directory)).rejects.toEqual(rejection(cause, 'INVALID_OPTION'));
  },
);

test('a suspicious directory name is accepted if the directory already exists', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-\r-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  await (await open(directory)).close();
});

test('entries expire on time when the system clock is set back', async () => {
  await store.set('before', 'x', { ttl: 20 });
  const clock = Date.now;
  vi.spyOn(Date, 'now').mockImplementation(() => clock() - 3_600_000);
  try {
    await store.set('after', 'x', { ttl: 20 });
    await store.set('later', 'x', { ttl: 60_000 });
    await vi.waitFor(() => expect([store.get('before'), store.get('after')]).toEqual([undefined, undefined]));
    expect(store.get('later')).toBe('x');
  } finally {
    vi.restoreAllMocks();
  }
});

test('an export omits keys that had expired before the system clock was set back', async () => {
  const other = await open({ cleanupInterval: 60_000 });
  const clock = Date.now;
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-edges-'));
  const now = vi.spyOn(Date, 'now').mockImplementation(() => clock() + 3_600_000);
  try {
    await other.set('key', 'x', { ttl: 20 });
    now.mockImplementation(clock);
    await vi.waitFor(() => expect(other.has('key')).toBe(false));
    expect(await other.export(join(directory, 'file'), 'json')).toMatchObject({ entries: 0 });
  } finally {
    vi.restoreAllMocks();
    await other.close();
    rmSync(directory, { recursive: true });
  }
});
