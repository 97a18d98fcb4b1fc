import { describe, expect, test } from 'vitest';
import { FaultyStorage } from '../../test/support/wal/faulty-storage.ts';
import {
  append,
  closedAfter,
  CONFIGURATION,
  corruptEnd,
  digest,
  DIRECTORY,
  options,
  readAll,
  type Runner,
  TRIO,
} from '../../test/support/wal/model.ts';
import { encodeConfiguration } from '../raft/configuration.ts';
import { asIndex, asNodeId, type Configuration, EntryType } from '../raft/types.ts';
import { inspect } from './inspect.ts';
import { forceNewCluster, type NewCluster } from './new-cluster.ts';
import { Wal } from './wal.ts';

/** Returns the closed directory of one of three members, with two segments. */
function member(configuration: Configuration = TRIO): Promise<Runner> {
  return closedAfter(configuration, append(1500, 1500), { type: 'vote' }, append(1800), append(300));
}

const force = (storage: FaultyStorage, nodeId = 'n1'): Promise<NewCluster> =>
  forceNewCluster({ directory: DIRECTORY, nodeId: asNodeId(nodeId), url: 'http://new', storage });

/** Opens the directory like the node that starts afterwards. */
function reopen(storage: FaultyStorage, nodeId = 'n1'): ReturnType<typeof Wal.open> {
  return Wal.open(options(storage, { identity: { clusterId: 'ignored', nodeId, group: 'main' } }));
}

/** Returns the cluster that the directory belongs to. Identity and members must agree. */
async function standingAfter(storage: FaultyStorage, when: string): Promise<'old' | 'new' | 'refused'> {
  let opened: Awaited<ReturnType<typeof Wal.open>>;
  try {
    opened = await reopen(storage);
  } catch (error) {
    expect(String(error), when).toMatch(/Run `kvorum recover --force-new-cluster` on this directory again/);
    return 'refused';
  }
  const { wal, recovered } = opened;
  const { clusterId, incarnation } = wal.identity;
  const { voters = [] } = recovered.configurations.at(-1)?.configuration ?? {};
  const isOld = clusterId === 'c1';
  expect(voters, when).toEqual(isOld ? TRIO.voters : [{ id: 'n1', url: 'http://new', incarnation }]);
  await wal.close();
  return isOld ? 'old' : 'new';
}

describe('a forced new cluster', () => {
  test('keeps every entry and makes this node the only voter in a new term', async () => {
    const { storage, state } = await member();
    const before = await reopen(storage);
    await before.wal.close();
    const made = await force(storage);
    expect(made).toMatchObject({ keptTo: 5, configurationIndex: 6, left: ['n2', 'n3'], notes: [] });
    const { wal, recovered, notes } = await reopen(storage);
    expect(notes).toEqual([]);
    expect(wal.identity).toEqual(made.identity);
    expect(wal.identity.clusterId).not.toBe(before.wal.identity.clusterId);
    expect(wal.identity.incarnation).not.toBe(before.wal.identity.incarnation);
    expect((await readAll(wal, 1, 5)).map(digest)).toEqual(state.entries.map(digest));
    expect(recovered).toMatchObject({
      hardState: { term: 3, vote: 'n1', recovering: false },
      lastIndex: 6,
      commit: 6,
    });
    expect(recovered.configurations.at(-1)).toEqual({
      index: 6,
      configuration: {
        voters: [{ id: 'n1', url: 'http://new', incarnation: wal.identity.incarnation }],
        outgoing: [],
        learners: [],
        removed: ['n2', 'n3'],
      },
    });
    await wal.close();
  });

  test('can be reopened, and forced again under another node id', async () => {
    const { storage } = await member();
    await force(storage);
    const made = await force(storage, 'n9');
    expect(made).toMatchObject({ keptTo: 6, left: ['n1'] });
    const { wal, recovered } = await reopen(storage, 'n9');
    expect(recovered.configurations.at(-1)?.configuration.removed).toEqual(['n2', 'n3', 'n1']);
    expect(recovered.lastIndex).toBe(7);
    await wal.close();
  });

  test('clears the recovering flag, and truncates a corrupt tail that no other node can restore', async () => {
    for (const configuration of [TRIO, CONFIGURATION]) {
      const { storage } = await member(configuration);
      corruptEnd(storage);
      if (configuration === CONFIGURATION) await expect(reopen(storage)).rejects.toThrow('nobody to ask');
      const made = await force(storage);
      expect(made.keptTo).toBe(4);
      expect(made.notes.join()).toMatch(/kept as lost-.*the entries after 4 that were in it are lost/);
      const { wal, recovered } = await reopen(storage);
      expect(recovered).toMatchObject({ lastIndex: 5, hardState: { recovering: false } });
      await wal.close();
    }
    const { storage } = await member();
    corruptEnd(storage);
    const doubting = await reopen(storage);
    expect(doubting.recovered.hardState.recovering).toBe(true);
    await doubting.wal.close();
    await force(storage);
    const { recovered } = await reopen(storage);
    expect(recovered.hardState.recovering).toBe(false);
  });

  test.each<[string, (storage: FaultyStorage, at: number) => void]>([
    ['killed', (storage) => storage.killProcess()],
    ['powered off', (storage, at) => storage.losePower(() => at % 2 === 0)],
  ])(
    'if %s at any operation, leaves the old cluster, the complete new one, or a directory on which it must be repeated',
    async (_how, crash) => {
      const { storage: original, state } = await member();
      corruptEnd(original);
      const kept = state.entries.slice(0, 4).map(digest);
      const seen = new Set<string>();
      for (let at = 1, stopped = true; stopped; at += 1) {
        const storage = original.clone();
        storage.stopAt = at;
        stopped = await force(storage).then(
          () => false,
          () => true,
        );
        crash(storage, at);
        const found = await standingAfter(storage.clone(), `crash at ${at}`);
        seen.add(found);
        expect((await inspect(storage, DIRECTORY, false)).decision === 'refused').toBe(found === 'refused');
        const again = await force(storage);
        const opened = await reopen(storage);
        expect(opened.recovered.lastIndex).toBe(again.configurationIndex);
        expect((await readAll(opened.wal, 1, 4)).map(digest)).toEqual(kept);
        await opened.wal.close();
        expect(await standingAfter(storage, `forced again after ${at}`)).toBe('new');
      }
      expect([...seen].sort()).toEqual(['new', 'old', 'refused']);
    },
  );

  test('does not report an interrupted recovery on a node that has left the new cluster', async () => {
    const { storage } = await member();
    await force(storage);
    const { wal, recovered } = await reopen(storage);
    const { term } = recovered.hardState;
    const index = asIndex(recovered.lastIndex + 1);
    const payload = encodeConfiguration({
      ...CONFIGURATION,
      voters: TRIO.voters.slice(1),
      removed: [asNodeId('n1')],
    });
    const entries = [{ index, term, type: EntryType.configuration, payload }];
    await wal.append({ hardState: null, entries, commit: index });
    await wal.close();
    expect((await inspect(storage, DIRECTORY, false)).decision).toBe('sound');
    await (await reopen(storage)).wal.close();
  });
});

describe('forcing a new cluster fails without changing anything', () => {
  async function unchanged(storage: FaultyStorage, expected: object, nodeId = 'n1'): Promise<void> {
    const before = storage.contents();
    await expect(force(storage, nodeId)).rejects.toMatchObject(expected);
    expect(storage.contents()).toEqual(before);
  }

  test('while a process has the directory open', async () => {
    const { storage } = await member();
    const { wal } = await reopen(storage);
    await expect(force(storage)).rejects.toMatchObject({ code: 'WAL_LOCKED' });
    await wal.close();
  });

  test('if more than the tail of the log is corrupt', async () => {
    const { storage } = await member();
    const first = storage.segments()[0]!;
    storage.bytes(first)[8192 + 100]! ^= 1;
    await unchanged(storage, { code: 'WAL_CORRUPT' });
  });

  test('with the id of another member or of a removed one', async () => {
    const { storage } = await member({ ...TRIO, removed: [asNodeId('n0')] });
    await unchanged(storage, { message: expect.stringContaining('n2 was the id of another member') }, 'n2');
    await unchanged(storage, { message: expect.stringContaining('n0 was the id of another') }, 'n0');
    const removed = await member({ ...TRIO, voters: TRIO.voters.slice(1), removed: [asNodeId('n1')] });
    await unchanged(removed.storage, { message: expect.stringContaining('choose a new one') });
  });

  test('on a directory that has no cluster configuration', async () => {
    const storage = new FaultyStorage();
    await (await Wal.open(options(storage, { bootstrap: null }))).wal.close();
    await unchanged(storage, {
      code: 'WAL_FOREIGN',
      message: expect.stringContaining('no cluster configuration'),
    });
  });
});
