import fs, { readFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { options } from '../../test/support/wal/model.ts';
import { FaultyStorage } from '../../test/support/wal/faulty-storage.ts';
import { asIndex, asTerm, EntryType } from '../raft/types.ts';
import { nodeStorage } from './node-storage.ts';
import { Wal } from './wal.ts';
import { temporaryDirectory } from '../../test/support/temporary.ts';

let directory: string;
beforeEach(() => {
  directory = temporaryDirectory();
});

test('writes several buffers consecutively, and stops a read at the end of the file', async () => {
  const path = join(directory, 'file');
  const file = await nodeStorage.open(path, 'create');
  await file.write([Buffer.from('one'), Buffer.alloc(0), Buffer.from('two')], 4);
  await file.write([Buffer.from('zero')], 0);
  await file.sync();
  expect(await file.size()).toBe(10);
  const buffer = Buffer.alloc(20);
  expect(await file.read(buffer, 3)).toBe(7);
  expect(buffer.toString('latin1', 0, 7)).toBe('oonetwo');
  await file.close();
  expect(readFileSync(path, 'latin1')).toBe('zeroonetwo');
});

test('creates directories with their parents, and reports missing files as ENOENT', async () => {
  const deep = join(directory, 'a', 'b');
  await nodeStorage.makeDirectory(deep);
  await nodeStorage.makeDirectory(deep);
  expect(await nodeStorage.list(deep)).toEqual([]);
  await expect(nodeStorage.open(join(deep, 'x'), 'read')).rejects.toMatchObject({ code: 'ENOENT' });
  await expect(nodeStorage.remove(join(deep, 'x'))).rejects.toMatchObject({ code: 'ENOENT' });
});

test('nodes that start together can create their directories in the same new parent', async () => {
  for (let round = 0; round < 20; round += 1) {
    const parent = join(directory, `${round}`, 'cluster');
    await Promise.all(
      ['n1', 'n2', 'n3', 'n3'].map(async (name, at) => {
        for (let turns = at * round; turns > 0; turns -= 1) await new Promise(setImmediate);
        await nodeStorage.makeDirectory(join(parent, name));
      }),
    );
    expect((await nodeStorage.list(parent)).toSorted()).toEqual(['n1', 'n2', 'n3']);
  }
});

test('fails instead of looping forever when a directory cannot be created', async () => {
  if (process.platform === 'linux')
    await expect(nodeStorage.makeDirectory('/proc/kvorum/data')).rejects.toMatchObject({ code: 'ENOENT' });
  const file = join(directory, 'file');
  await (await nodeStorage.open(file, 'create')).close();
  await expect(nodeStorage.makeDirectory(file)).rejects.toMatchObject({ code: 'EEXIST' });
  await expect(nodeStorage.makeDirectory(join(file, 'x'))).rejects.toMatchObject({ code: 'ENOTDIR' });
});

test('reports the free space of the device that holds the directory', async () => {
  expect(await nodeStorage.freeBytes(directory)).toBeGreaterThan(0);
  await expect(nodeStorage.freeBytes(join(directory, 'x'))).rejects.toMatchObject({ code: 'ENOENT' });
});

test('computes free space from frsize rather than bsize, and reports no limit if there are no blocks', async () => {
  const real = await fs.promises.statfs(directory);
  const responses = vi.spyOn(fs.promises, 'statfs');
  syncBuiltinESMExports();
  onTestFinished(() => {
    responses.mockRestore();
    syncBuiltinESMExports();
  });
  // Values as reported for folders of the host in Docker Desktop.
  responses.mockResolvedValue(
    Object.assign(real, { blocks: 9000, bavail: 5000, bsize: 2 ** 20, frsize: 4096 }),
  );
  expect(await nodeStorage.freeBytes(directory)).toBe(5000 * 4096);
  responses.mockResolvedValue(Object.assign(real, { blocks: 0, bavail: 0 }));
  expect(await nodeStorage.freeBytes(directory)).toBe(Number.MAX_SAFE_INTEGER);
});

test('ignores a directory sync that the file system does not support, but not other errors', async () => {
  const handle = await open(directory);
  const sync = vi.spyOn(Object.getPrototypeOf(handle) as typeof handle, 'sync');
  await handle.close();
  onTestFinished(() => sync.mockRestore());
  for (const code of ['EINVAL', 'EBADF']) {
    sync.mockRejectedValue(Object.assign(new Error(code), { code }));
    await nodeStorage.syncDirectory(directory);
  }
  for (const code of ['EIO', 'EPERM']) {
    sync.mockRejectedValue(Object.assign(new Error(code), { code }));
    await expect(nodeStorage.syncDirectory(directory)).rejects.toMatchObject({ code });
  }
  // On Windows, every sync of a directory fails with EPERM.
  const platform = vi.spyOn(process, 'platform', 'get').mockReturnValue('win32');
  onTestFinished(() => platform.mockRestore());
  await nodeStorage.syncDirectory(directory);
});

test('on the real disk, the log rotates, rejects a second open, and has all entries after reopening', async () => {
  const real = {
    ...options(new FaultyStorage(), { segmentBytes: 65_536 }),
    directory: join(directory, 'data'),
    storage: nodeStorage,
  };
  const { wal } = await Wal.open(real);
  await expect(Wal.open(real)).rejects.toMatchObject({ code: 'WAL_LOCKED' });
  for (let index = 2; index <= 200; index += 1) {
    const payload = Buffer.alloc(1000, index);
    const entry = { index: asIndex(index), term: asTerm(1), type: EntryType.batch, payload };
    await wal.append({ hardState: null, entries: [entry], commit: asIndex(1) });
  }
  await wal.close();
  const { wal: again, recovered, notes } = await Wal.open(real);
  expect(recovered.lastIndex).toBe(200);
  expect(notes).toEqual([]);
  const entries = await again.read(asIndex(100), asIndex(110), 1e6);
  expect(entries.map(({ payload }) => payload[0])).toEqual(entries.map(({ index }) => index));
  await again.close();
});
