import { expect, test } from 'vitest';
import { SpaceBudget } from './space-budget.ts';

/** Segments have 100 bytes, each entry fills one, and the last snapshot has 1,000 bytes. */
function setUp(free: number, dataBytes = 1000) {
  const disk = { free, covered: 0 };
  const store = { compactBytes: dataBytes, appliedIndex: 0 };
  const budget = new SpaceBudget({
    wal: {
      segmentBytes: 100,
      freeBytes: async () => disk.free,
      compactableBytes: (to) => 100 * to,
      discardPrepared: async () => {},
    },
    store,
    snapshot: { index: 0, bytes: 1000 },
    release: async () => {
      disk.free += disk.covered;
      disk.covered = 0;
    },
  });
  const isDue = (incoming = 0): Promise<boolean> => budget.measure(incoming).then(() => budget.isSnapshotDue);
  return { disk, store, budget, isDue };
}

test('a snapshot is due when it frees as much as is spare, or before a large write', async () => {
  const { store, isDue } = setUp(1800);
  store.appliedIndex = 4;
  expect([await isDue(), await isDue(200)]).toEqual([false, true]);
  store.appliedIndex = 5;
  expect(await isDue()).toBe(true);
});

test('the covered log is released only when less than a segment is spare', async () => {
  const { disk, budget } = setUp(1400);
  disk.covered = 500;
  await budget.measure(0);
  expect(budget.freeBytes).toBe(1400);
  await budget.measure(1);
  expect(budget.freeBytes).toBe(1900);
});

test('data that is larger in memory needs only the space of its snapshot', async () => {
  const { budget } = setUp(1400, 5000);
  await budget.measure(0);
  expect(budget.neededBytes).toBe(1300);
});

test('deleting data makes a snapshot due as soon as it fits', async () => {
  const { store, isDue } = setUp(300);
  store.compactBytes = 300;
  expect(await isDue()).toBe(false);
  store.compactBytes = 299;
  expect(await isDue()).toBe(true);
});

test('the log gets half of the spare space, in step with the snapshot', async () => {
  const { budget } = setUp(2100);
  await budget.measure(0);
  const reservation = budget.beginSnapshot();
  budget.logged(150);
  expect([budget.throttles(50), budget.throttles(51)]).toEqual([false, true]);
  reservation.writtenBytes = 2000;
  expect([budget.throttles(250), budget.throttles(251)]).toEqual([false, true]);
  budget.endSnapshot(reservation, false);
  expect(budget.throttles(251)).toBe(false);
});

test('a snapshot that ran out of space is retried only with a segment more', async () => {
  const { disk, store, budget, isDue } = setUp(1100);
  store.appliedIndex = 5;
  expect(await isDue()).toBe(true);
  budget.endSnapshot(budget.beginSnapshot(), true);
  disk.free = 1199;
  expect(await isDue()).toBe(false);
  disk.free = 1200;
  expect(await isDue()).toBe(true);
});

test('the snapshot of an emptied store does not compete with a new segment, and is retried', async () => {
  const { store, budget, isDue } = setUp(50);
  store.compactBytes = 0;
  expect(await isDue()).toBe(true);
  const reservation = budget.beginSnapshot();
  expect(budget.throttles(1)).toBe(true);
  budget.endSnapshot(reservation, true);
  expect(await isDue()).toBe(true);
});

test('backups give way before the log of slow followers', async () => {
  const { disk, budget } = setUp(1400);
  disk.covered = 500;
  budget.reclaim = async (bytes) => void (disk.free += 100 + bytes);
  await budget.measure(0);
  await budget.measure(50);
  expect([budget.freeBytes, disk.covered]).toEqual([1550, 500]);
});
