/** A store keeps to the directory that it opened, and stops when that directory is gone. */
import { spawnSync } from 'node:child_process';
import fs, {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { temporaryDirectory } from '../../test/support/temporary.ts';
import { connect } from '../client/index.ts';
import { Lease } from '../wal/lease.ts';
import { open, type Store, type StoreOptions } from './index.ts';
import { KeyvKvorum } from './keyv.ts';

const GONE = { code: 'DISK', message: expect.stringContaining('was deleted, moved or replaced') as string };
const MODES = ['wal', 'snapshot', 'hybrid'] as const;
const START = process.cwd();
let root: string;
let directory: string;

beforeEach(() => {
  root = realpathSync(temporaryDirectory());
  directory = join(root, 'data');
});
afterEach(() => {
  process.chdir(START);
  vi.restoreAllMocks();
  syncBuiltinESMExports();
});

async function opened(options: StoreOptions = {}): Promise<Store> {
  const store = await open({ directory, ...options });
  onTestFinished(() => store.close().catch(() => undefined));
  await store.set('old', 'yes');
  return store;
}

async function keysIn(path: string): Promise<string[]> {
  await using store = await open(path);
  return store.keys('*').toSorted();
}

function contentsOf(path: string): Record<string, string> {
  return Object.fromEntries(
    readdirSync(path).map((name) => [name, readFileSync(join(path, name), 'base64')]),
  );
}

function enter(name: string): void {
  mkdirSync(join(root, name), { recursive: true });
  process.chdir(join(root, name));
}

describe('paths are resolved when they are given', () => {
  test.each(MODES)('the directory of a store with %s persistence', async (persistence) => {
    enter('a');
    const opening = open({ directory: './data', persistence });
    enter('b');
    const store = await opening;
    await store.set('large', 'x'.repeat(100_000));
    await store.close();
    expect(readdirSync('.')).toEqual([]);
    expect(await keysIn('../a/data')).toEqual(['large']);
  });

  test('the directory of a reader, of connect() and of the Keyv adapter', async () => {
    enter('a');
    await using writer = await open('./data');
    await using reader = await open({ directory: './data', readOnly: true });
    const adapter = new KeyvKvorum('./cache');
    const connecting = connect('./connected');
    enter('b');
    await (await connecting).close();
    await adapter.set('key', 'value');
    await adapter.disconnect();
    await writer.set('key', 'value');
    await reader.refresh();
    expect(reader.get('key')).toBe('value');
    expect(readdirSync('../a').toSorted()).toEqual(['cache', 'connected', 'data']);
    expect(readdirSync('.')).toEqual([]);
  });

  test('the files of snapshot, export, restore and load', async () => {
    await using store = await open();
    await store.set('key', 'value');
    enter('a');
    const writing = [store.snapshot('one'), store.snapshot('two'), store.export('three.json', 'json')];
    enter('b');
    expect((await Promise.all(writing)).map(({ path }) => path)).toEqual(['one', 'two', 'three.json']);
    expect(readdirSync('../a').toSorted()).toEqual(['one', 'three.json', 'two']);
    for (const read of [
      () => Promise.all([store.restore('one'), store.restore('two')]),
      () => store.load('three.json'),
    ]) {
      await store.clear();
      enter('a');
      const reading = read();
      enter('b');
      await reading;
      expect(store.get('key')).toBe('value');
    }
  });

  test('a symbolic link that gets another target', async () => {
    const link = join(root, 'current');
    for (const release of ['one', 'two']) mkdirSync(join(root, release));
    symlinkSync('one', link);
    const store = await opened({ directory: join(link, 'data') });
    rmSync(link);
    symlinkSync('two', link);
    await store.set('large', 'x'.repeat(100_000));
    await store.snapshot();
    await store.close();
    expect(readdirSync(link)).toEqual([]);
    expect(await keysIn(join(root, 'one/data'))).toEqual(['large', 'old']);
  });
});

const REMOVALS: Readonly<Record<string, () => void>> = {
  deleted: () => rmSync(directory, { recursive: true }),
  moved: () => renameSync(directory, join(root, 'moved')),
  emptied: () => {
    for (const name of readdirSync(directory)) rmSync(join(directory, name));
  },
};

describe.each(Object.entries(REMOVALS))('a directory that is %s', (_, remove) => {
  test.each(MODES)(
    'is replaced without a change by the old store, with %s persistence',
    async (persistence) => {
      const other = join(root, 'other');
      await (await opened({ directory: other })).close();
      const store = await opened({ persistence });
      await store.snapshot();
      remove();
      cpSync(other, directory, { recursive: true });
      // The value needs a new segment.
      await store.set('large', 'x'.repeat(5_000_000)).catch(() => undefined);
      await expect(store.snapshot()).rejects.toMatchObject(GONE);
      await expect(store.set('later', 'yes')).rejects.toMatchObject(GONE);
      await expect(store.close()).rejects.toMatchObject(GONE);
      expect(contentsOf(directory)).toEqual(contentsOf(other));
    },
  );

  test('can be opened again in the same process, and the old store leaves it and its lock alone', async () => {
    const store = await opened();
    remove();
    const fresh = await open(directory);
    await fresh.set('fresh', 'yes');
    await expect(store.snapshot()).rejects.toMatchObject(GONE);
    await expect(store.close()).rejects.toMatchObject(GONE);
    await expect(open(directory)).rejects.toMatchObject({ code: 'LOCKED' });
    await fresh.close();
    expect(await keysIn(directory)).toEqual(['fresh']);
  });

  test.each(['flush', 'close'] as const)('makes %s() reject immediately', async (method) => {
    const store = await opened();
    remove();
    await expect(store[method]()).rejects.toMatchObject(GONE);
  });
});

test('a moved directory opens at its new place once the old store is closed', async () => {
  const store = await opened();
  renameSync(directory, join(root, 'moved'));
  await expect(store.close()).rejects.toMatchObject(GONE);
  expect(await keysIn(join(root, 'moved'))).toEqual(['old']);
  expect(existsSync(directory)).toBe(false);
});

test('no write is confirmed after the event loop was blocked for a second', async () => {
  const stores = await Promise.all(
    MODES.map((persistence) =>
      opened({ directory: join(directory, persistence), persistence, sync: 'never' }),
    ),
  );
  rmSync(directory, { recursive: true });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1010);
  await Promise.all(stores.map((store) => expect(store.set('later', 'yes')).rejects.toMatchObject(GONE)));
  for (const store of stores) expect(store.get('old')).toBe('yes');
});

test('a process exits normally if it deletes the directories of stores without awaiting close()', () => {
  const script = `import { rmSync } from 'node:fs';
    import { open } from ${JSON.stringify(join(import.meta.dirname, 'index.ts'))};
    import { connect } from ${JSON.stringify(join(import.meta.dirname, '../client/index.ts'))};
    const stores = [await open('./data/a'), await connect('./data/b'), await open('./data/c')];
    stores.push(await open({ directory: './data/d', persistence: 'snapshot' }));
    for (const store of stores) await store.set('key', 'value');
    for (const store of stores.slice(0, 2)) store.close();
    rmSync('data', { recursive: true });`;
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', script], {
    cwd: root,
    encoding: 'utf8',
  });
  expect(status, stderr).toBe(0);
  expect(readdirSync(root)).toEqual([]);
});

describe('a directory does not count as gone', () => {
  const survives = async (store: Store): Promise<void> => {
    await store.set('large', 'x'.repeat(100_000));
    await store.snapshot();
    await expect(store.close()).resolves.toBeUndefined();
  };

  test.each(['EIO', 'EACCES', 'EMFILE', 'ENOENT'])('if stat fails with %s', async (code) => {
    const store = await opened();
    vi.spyOn(fs, 'statSync').mockImplementation(() => {
      throw Object.assign(new Error(code), { code });
    });
    syncBuiltinESMExports();
    await survives(store);
  });

  test('if the file system renumbers its files', async () => {
    const store = await opened();
    for (const name of ['statSync', 'fstatSync'] as const) {
      const real = fs[name] as (...args: unknown[]) => fs.BigIntStats;
      const renumbered = (...args: unknown[]): fs.BigIntStats => {
        const stats = real(...args);
        return Object.assign(stats, { ino: stats.ino + 1n });
      };
      vi.spyOn(fs, name).mockImplementation(renumbered);
    }
    syncBuiltinESMExports();
    await survives(store);
  });

  test('if its permissions change, or its lock socket is deleted', async () => {
    const store = await opened();
    for (const name of ['.', 'identity']) fs.chmodSync(join(directory, name), 0o750);
    rmSync(join(directory, 'lock-1'));
    await survives(store);
  });
});

test('a relative path is opened in a working directory that was renamed', async () => {
  mkdirSync(join(root, 'app'));
  process.chdir(join(root, 'app'));
  await (await opened({ directory: './data' })).close();
  renameSync(process.cwd(), join(root, 'moved'));
  expect(await keysIn('./data')).toEqual(['old']);
});

test('a snapshot file rescues the data of a deleted directory', async () => {
  const store = await opened({ persistence: 'snapshot' });
  rmSync(directory, { recursive: true });
  await expect(store.flush()).rejects.toMatchObject(GONE);
  expect(await store.snapshot(join(root, 'rescued'))).toMatchObject({ entries: 1 });
});

test.each(MODES)('%s: a store survives a check of its lock without file descriptors', async (persistence) => {
  const store = await opened({ persistence });
  const error = Object.assign(new Error('EMFILE'), { code: 'EMFILE' });
  vi.spyOn(Lease.prototype, 'confirm').mockRejectedValueOnce(error);
  await store.flush();
  await store.set('new', 'yes');
  await store.close();
  expect(await keysIn(directory)).toHaveLength(2);
});
