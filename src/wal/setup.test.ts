/** Which node a data directory belongs to, before and after it is set up. */
import { describe, expect, test } from 'vitest';
import { FaultyStorage } from '../../test/support/wal/faulty-storage.ts';
import { DIRECTORY, options } from '../../test/support/wal/model.ts';
import { claimDirectory, Wal } from './wal.ts';

const owner = { nodeId: 'n1', group: 'main' };
const claimIn = (storage: FaultyStorage, as = owner) =>
  claimDirectory({ directory: DIRECTORY, storage, ...as });

async function incarnationOf(storage: FaultyStorage): Promise<string> {
  const claim = await claimIn(storage);
  return claim.state === 'claimed' ? claim.incarnation : claim.identity.incarnation;
}

describe('claiming a data directory for a node', () => {
  test('is durable, returns the same directory id (incarnation) when repeated, and is superseded when the directory is set up', async () => {
    const storage = new FaultyStorage();
    const first = await claimIn(storage);
    expect(first).toEqual({ state: 'claimed', incarnation: expect.stringMatching(/^[0-9a-f]{16}$/) });
    storage.losePower(() => false);
    expect(await claimIn(storage)).toEqual(first);
    const { wal } = await Wal.open(options(storage));
    const incarnation = first.state === 'claimed' ? first.incarnation : '';
    expect(wal.identity).toEqual({ ...owner, clusterId: 'c1', incarnation });
    await wal.close();
    expect(await claimIn(storage)).toEqual({ state: 'founded', identity: wal.identity });
    expect(storage.paths()).not.toContain(`${DIRECTORY}/claim`);
  });

  test('is atomic under a crash at any operation', async () => {
    for (let at = 1, stopped = true; stopped; at += 1) {
      const storage = new FaultyStorage();
      storage.stopAt = at;
      const made = await incarnationOf(storage).catch(() => null);
      stopped = made === null;
      storage.losePower(() => at % 2 === 0);
      const read = await incarnationOf(storage);
      if (made !== null) expect(read).toBe(made);
      storage.losePower(() => false);
      expect(await incarnationOf(storage)).toBe(read);
    }
  });

  test('keeps its incarnation through a set-up that crashes at any operation', async () => {
    for (let at = 1, stopped = true; stopped; at += 1) {
      const storage = new FaultyStorage();
      const incarnation = await incarnationOf(storage);
      storage.stopAt = storage.operations + at;
      stopped = await Wal.open(options(storage)).then(
        () => false,
        () => true,
      );
      storage.losePower(() => at % 2 === 0);
      const { wal, recovered } = await Wal.open(options(storage));
      expect(wal.identity.incarnation).toBe(incarnation);
      expect(recovered.lastIndex).toBe(1);
      await wal.close();
      expect(storage.paths()).not.toContain(`${DIRECTORY}/claim`);
    }
  });

  test('for another node or group is rejected with a remedy, before and after the set-up', async () => {
    const storage = new FaultyStorage();
    await claimIn(storage);
    const refused = async (): Promise<void> => {
      await expect(claimIn(storage, { ...owner, nodeId: 'n2' })).rejects.toMatchObject({
        code: 'WAL_FOREIGN',
        message: expect.stringContaining('start it with --id n1') as unknown,
      });
      await expect(claimIn(storage, { ...owner, group: 'other' })).rejects.toMatchObject({
        code: 'WAL_FOREIGN',
      });
    };
    await refused();
    await (await Wal.open(options(storage))).wal.close();
    await refused();
  });

  test('is rejected while another process has the directory open, and succeeds after it is closed', async () => {
    const storage = new FaultyStorage();
    const { wal } = await Wal.open(options(storage));
    await expect(claimIn(storage)).rejects.toMatchObject({ code: 'WAL_LOCKED' });
    await wal.close();
    expect(await claimIn(storage)).toMatchObject({ state: 'founded' });
  });

  test('that was emptied gives it a new incarnation', async () => {
    const storage = new FaultyStorage();
    const before = await incarnationOf(storage);
    for (const path of storage.names.keys()) storage.lose(path);
    expect(await incarnationOf(storage)).not.toBe(before);
  });

  test('is rejected if the directory has log files but no identity file', async () => {
    const storage = new FaultyStorage();
    await (await Wal.open(options(storage))).wal.close();
    storage.lose(`${DIRECTORY}/identity`);
    await expect(claimIn(storage)).rejects.toMatchObject({ code: 'WAL_CORRUPT' });
  });
});
