import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { folder } from '../../test/support/resources.ts';
import { FileTarget } from '../cli/repl/file-target.ts';
import { open, type Store } from '../embedded/store.ts';
import { nextTurn } from '../time/real-clock.ts';

test.each(['none', 'zstd'] as const)('load adds the keys of a snapshot with compression %s', async (kind) => {
  const file = join(folder(), 'data.csv');
  await using source = await open({ snapshotCompression: kind });
  await source.set('long', 'x'.repeat(600_000), { ttl: 3_600_000 });
  source.execute(['HSET', 'hash', 'a', '1', 'b', '2']);
  source.execute(['HEXPIRE', 'hash', 3600, 'FIELDS', 1, 'a']);
  source.execute(['FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function('f', function() return 7 end)"]);
  await source.snapshot(file);
  await using target = await open();
  await target.set('own', 'kept');
  await target.load(file);
  for (const args of [
    ['GET', 'long'],
    ['PEXPIRETIME', 'long'],
    ['HPEXPIRETIME', 'hash', 'FIELDS', 2, 'a', 'b'],
    ['FCALL', 'f', 0],
  ] as const)
    expect(target.execute(args)).toEqual(source.execute(args));
  expect(target.get('own')).toBe('kept');
});

test('load checks the keys that exist or have a lease before it writes any other', async () => {
  const file = join(folder(), 'data');
  await using source = await open();
  await source.set('same', '1');
  await source.set('other', 'new');
  await source.set('expired', '1', { ttl: 1 });
  source.execute(['JSON.SET', 'json', '$', '{"a":[1.5]}']);
  source.execute(['BF.ADD', 'bloom', 'a']);
  source.execute(['XADD', 'stream', '1-1', 'a', 'b']);
  await source.list('list').push('a', 'b');
  source.execute([
    'ZADD',
    'large',
    ...Array.from({ length: 9000 }, (_, at) => [at, `${at}`.repeat(250)]).flat(),
  ]);
  await source.expire('large', 3_600_000);
  source.execute(['SET', 'leased', '1', 'LEASE', Number(source.execute(['KVORUM.LEASE', 'GRANT', 600_000]))]);
  await source.snapshot(file);
  while (source.has('expired')) await nextTurn();
  await using target = await open({ defaultTtl: 1000_000 });
  await target.set('same', '1', { ttl: 0 });
  await target.set('other', 'old');
  await expect(target.load(file, null, { replace: true })).rejects.toThrow('"leased"');
  await expect(target.load(file, null, { lossy: true })).rejects.toThrow('would change the key "other"');
  expect(target.size).toBe(2);
  await target.load(file, null, { lossy: true, replace: true });
  await source.delete('leased');
  const contents = (store: Store): unknown[] =>
    [...store.keys({ sorted: true })].map((key) => [
      key,
      store.execute(['DUMP', key]),
      store.getEntry(key)?.expiresAt,
    ]);
  expect(contents(target)).toEqual(contents(source));
});

test('a corrupt or truncated snapshot changes nothing', async () => {
  const file = join(folder(), 'data.json');
  await using store = await open();
  await store.set('key', 'value');
  await store.snapshot(file);
  await store.clear();
  const bytes = readFileSync(file);
  for (const corrupt of [
    bytes.subarray(0, 20),
    bytes.subarray(0, -1),
    bytes.with(bytes.indexOf('value'), 0),
  ]) {
    writeFileSync(file, corrupt);
    await expect(store.load(file)).rejects.toMatchObject({
      code: 'DAMAGED',
      message: expect.stringMatching(/; use another copy$/),
    });
  }
  expect(store.size).toBe(0);
});

test("a snapshot in a store's directory is not loaded without its log", async () => {
  await using store = await open(folder());
  await store.set('key', 'value');
  const { path } = await store.snapshot();
  await using other = await open();
  for (const read of [() => FileTarget.open(path), () => other.load(path)])
    await expect(read()).rejects.toThrow('lacks the writes in its log');
  const copy = join(folder(), basename(path));
  copyFileSync(path, copy);
  const { path: beside } = await store.snapshot(join(dirname(path), 'mine'));
  for (const file of [copy, beside]) expect(await other.load(file)).toEqual({ commands: 1 });
});
