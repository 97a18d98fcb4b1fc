/** Restores three shards at every step of transactions across them, with and without skewed clocks. */
import { describe, expect, test } from 'vitest';
import { temporaryDirectory } from '../../test/support/temporary.ts';
import { BatchEncoder } from '../store/encoding/batch.ts';
import { FORMAT_MAX } from '../store/entry-format.ts';
import { keySlot } from '../store/slots/slot.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { call } from '../store/testing/harness.ts';
import { prepare, prepareCall, send, slotsOfKeys } from '../store/testing/participating.ts';
import { callOfMessage } from '../store/commands/two-phase-commit.ts';
import type { Results } from '../store/transactions/messages.ts';
import { Archive } from './archive.ts';
import { DirectoryTarget } from './directory-target.ts';
import { encodeFile } from './file.ts';
import { merge } from './merge.ts';
import { abortPreparesWithoutWrites } from './settle.ts';
import { loadAll, type Name, NAMES, TestShards, withCut, writeBackup } from './testing/shards.ts';

/** A key of each shard. */
const KEYS = { main: '{b}', s2: '{c}', s3: '{a}' } as const;

/** Increments all three keys, and yields after each log entry. */
function* increment(shards: TestShards, id: string, coordinator: Name): Generator<void, void> {
  const numbers: Record<string, number> = {};
  let time = 0;
  for (const name of NAMES) {
    const fields = { id, coordinator, slots: slotsOfKeys(KEYS[name]) };
    const { vote } = prepare(shards[name], [call('INCR', KEYS[name])], fields);
    if (vote.kind !== 'prepared') throw new Error(`${name} has voted ${vote.kind}`);
    numbers[name] = vote.number;
    time = Math.max(time, vote.time);
    yield;
  }
  const decide = { type: 'decide', id, numbers, applies: true, time, reply: null } as const;
  const decidedAt = (send(shards[coordinator], decide) as Results['decide'])!.time;
  yield;
  for (const name of NAMES.filter((each) => each !== coordinator)) {
    const commit = { type: 'commit', id, number: numbers[name]!, time: decidedAt } as const;
    time = Math.max(time, (send(shards[name], commit) as Results['commit']).time);
    yield;
  }
  send(shards[coordinator], { type: 'forget', ids: [id], time });
  yield;
}

/** Returns the value that all three keys have. Fails if they differ, or if a transaction is left. */
function countIn(stores: readonly StateMachine[]): number {
  for (const { shard } of stores) expect(shard.transactions.size + shard.transactions.decisions.size).toBe(0);
  const counts = Object.values(KEYS).map((key) =>
    Number(stores.find(({ shard }) => shard.owns(keySlot(key)))!.peek(key) ?? 0),
  );
  expect(counts).toEqual([counts[0], counts[0], counts[0]]);
  return counts[0]!;
}

const countAt = (source: string, until: number | null = null): Promise<number> =>
  withCut(source, until, async (cut) => countIn(await loadAll(cut)));

async function archiveOf(shards: TestShards): Promise<string> {
  const root = temporaryDirectory();
  shards.tick(1000);
  for (const name of NAMES) await shards.archive(root, name);
  return root;
}

test('a backup has a transaction if and only if it was decided, also when it is merged', async () => {
  const shards = new TestShards();
  const counts: number[] = [];
  for (const _ of increment(shards, 't', 's2')) {
    const saved = NAMES.map((name) => shards.save(name));
    await withCut(await writeBackup(temporaryDirectory(), saved), null, async (cut) => {
      counts.push(countIn(await loadAll(cut)));
      expect(countIn([(await merge(cut)).store])).toBe(counts.at(-1));
    });
  }
  expect(counts).toEqual([0, 0, 0, 1, 1, 1, 1]);
});

test('a shard that is restored alone keeps only the prepares that have writes', () => {
  const { main } = new TestShards();
  prepare(main, [], { id: 'lock', slots: [[0, 99]] });
  prepare(main, [call('INCR', KEYS.main)], { id: 'write', slots: slotsOfKeys(KEYS.main) });
  abortPreparesWithoutWrites(main.store);
  expect([...main.store.shard.transactions.prepared.keys()]).toEqual(['write']);
});

describe('the archives of --backup-to', () => {
  test.each([
    [0, 0, 0],
    [45, 0, 0],
    [0, 45, 0],
    [45, 95, 0],
  ])('restore whole transactions if the clocks are ahead by %i, %i and %i ms', async (...skews) => {
    const shards = new TestShards();
    const start = shards.main.now;
    for (const [at, name] of NAMES.entries()) shards[name].now += skews[at]!;
    for (const coordinator of ['s2', 's3'] as const)
      for (const _ of increment(shards, coordinator, coordinator)) shards.tick();
    const end = shards.s2.now + 50;
    const root = await archiveOf(shards);
    const counts: number[] = [];
    for (let time = start; time <= end; time += 20) counts.push(await countAt(root, time));
    expect(counts).toEqual(counts.toSorted((one, other) => one - other));
    expect([...new Set(counts)]).toEqual([0, 1, 2]);
  });

  test('restore a migration to a shard with a slower clock, or from one', async () => {
    for (const fast of ['s2', 's3'] as const) {
      const shards = new TestShards();
      Array.from(increment(shards, 't', 'main'));
      const start = shards.main.now;
      shards[fast].now += 45;
      for (const _ of shards.migration('s2', 's3', slotsOfKeys(KEYS.s2))) shards.tick();
      const end = shards[fast].now;
      const root = await archiveOf(shards);
      for (let time = start; time <= end; time += 20) expect(await countAt(root, time)).toBe(1);
    }
  });

  test('keep a prepare whose entry also has a message with a later timestamp', async () => {
    const shards = new TestShards();
    const { main, s2, s3 } = shards;
    shards.tick();
    const time = main.now;
    const numbers: Record<string, number> = {};
    for (const name of NAMES) {
      const { store, payloads } = shards[name];
      const batch = new BatchEncoder();
      batch.format = FORMAT_MAX;
      batch.addTransaction([prepareCall({ slots: slotsOfKeys(KEYS[name]) }), call('INCR', KEYS[name])], []);
      if (name === 's2') {
        batch.addCommand(callOfMessage({ type: 'forget', ids: [], time: time + 500 }).args);
        batch.addCommand(['SET', '{g}', '1']);
      }
      payloads.push(batch.finish(time));
      store.applyBatch(payloads.length, payloads.at(-1)!);
      numbers[name] = store.shard.transactions.prepared.get('t')!.number;
    }
    send(main, { type: 'decide', id: 't', numbers, applies: true, time, reply: null });
    send(s3, { type: 'commit', id: 't', number: numbers['s3']!, time });
    expect(s2.store.peek('{g}')).toBe('1');
    const stores = await withCut(await archiveOf(shards), time, loadAll);
    expect([countIn(stores), stores[1]!.peek('{g}')]).toEqual([1, undefined]);
  });

  test('start from an older backup if the newer one has a later timestamp', async () => {
    const shards = new TestShards();
    shards.tick();
    shards.s3.now += 500;
    Array.from(increment(shards, 't', 'main'));
    const { header, blocks } = shards.save('main');
    const root = await archiveOf(shards);
    await new Archive(new DirectoryTarget(root), header.clusterId).write(header, encodeFile(header, blocks));
    expect([await countAt(root, header.time), await countAt(root, header.time + 500)]).toEqual([0, 1]);
  });

  test('are complete only until a transaction with a shard that is ahead, if no writer has followed it', async () => {
    const shards = new TestShards();
    shards.tick();
    const time = shards.main.now;
    shards.s3.now += 86_400_000;
    Array.from(increment(shards, 't', 'main'));
    expect(await withCut(await archiveOf(shards), null, async (cut) => cut.completeUntil)).toBe(time);
  });

  test('are not restored beyond the last entry of a shard, which may be followed by a prepare', async () => {
    const shards = new TestShards();
    const root = temporaryDirectory();
    shards.tick();
    shards.run('SET', '{c}other', '1');
    shards.tick();
    const time = shards.s2.now;
    await shards.archive(root, 's2', false);
    Array.from(increment(shards, 't', 'main'));
    for (const name of ['main', 's3'] as const) await shards.archive(root, name);
    await expect(countAt(root, time)).rejects.toThrow('is complete only until');
    expect(await countAt(root)).toBe(0);
  });

  test('need a coordinator without slots while its transaction is open', async () => {
    const shards = new TestShards();
    const root = temporaryDirectory();
    Array.from(shards.migration('s3', 'main', [[11_000, 16_383]]));
    prepare(shards.s2, [call('INCR', KEYS.s2)], { coordinator: 's3', slots: slotsOfKeys(KEYS.s2) });
    shards.tick();
    for (const name of ['main', 's2'] as const) await shards.archive(root, name);
    await expect(countAt(root)).rejects.toThrow('only the shard s3 has the outcome');
  });
});
