import { pino } from 'pino';
import { expect, test } from 'vitest';
import { asIndex, asNodeId, asTerm, type SnapshotMeta } from '../../raft/types.ts';
import { noReply } from '../../store/reply.ts';
import { StateMachine } from '../../store/state-machine.ts';
import { dataCommands } from '../../store/table.ts';
import { SpaceBudget } from '../../wal/space-budget.ts';
import { type Wal, WalError, type WalErrorCode } from '../../wal/wal.ts';
import { systemClock } from '../clock.ts';
import {
  FINAL_APPLY_MS_MIN,
  SNAPSHOT_APPLY_MS,
  Snapshotter,
  type SnapshotterOptions,
} from './snapshotter.ts';
import { applyEntry } from '../testing/requests.ts';

const state = {
  index: asIndex(1),
  term: asTerm(1),
  configuration: { voters: [], outgoing: [], learners: [], removed: [] },
  configurationIndex: asIndex(1),
};

/** A snapshotter whose core is never queried for its log position. */
function snapshotterWith(options: Partial<SnapshotterOptions>): Snapshotter {
  return new Snapshotter({
    store: new StateMachine(),
    wal: { blockBytes: 1 } as Wal,
    node: {} as SnapshotterOptions['node'],
    space: new SpaceBudget({
      wal: { segmentBytes: 100 } as Wal,
      store: new StateMachine(),
      snapshot: null,
      release: () => Promise.resolve(),
    }),
    peers: { fetchSnapshot: () => Promise.resolve() },
    clock: systemClock,
    logger: pino({ level: 'silent' }),
    snapshotEntries: 1,
    snapshotBytes: 1e9,
    snapshot: null,
    onTaken: () => undefined,
    onFailure: () => undefined,
    onCorrupt: () => undefined,
    ...options,
  });
}

/** A store with a key in it and a disk that fails with `code` when a snapshot is written. */
function onFailingDisk(code: WalErrorCode): {
  snapshotter: Snapshotter;
  store: StateMachine;
  aborted: () => boolean;
} {
  const store = new StateMachine();
  applyEntry(store, 1, 'SET a 1');
  let aborted = false;
  const writer = {
    write: () => Promise.reject(new WalError(code, 'no')),
    abort: () => {
      aborted = true;
      return Promise.resolve();
    },
  };
  const createSnapshot = (): unknown => Promise.resolve(writer);
  const wal = { createSnapshot, segmentBytes: 100, blockBytes: 10 } as unknown as Wal;
  const snapshotter = snapshotterWith({
    store,
    wal,
  });
  snapshotter.applied(10, 0);
  return { snapshotter, store, aborted: () => aborted };
}

test('without disk space for a snapshot, the log keeps growing and the snapshot is retried when next due', async () => {
  const { snapshotter, store, aborted } = onFailingDisk('WAL_FULL');
  expect(snapshotter.isDue()).toBe(true);
  expect(await snapshotter.take(state)).toBe(false);
  expect(aborted()).toBe(true);
  expect(snapshotter.isDue()).toBe(false);
  snapshotter.applied(10, 0);
  expect(snapshotter.isDue()).toBe(true);
  // The store is free for the next snapshot.
  store.startSnapshot().cancel();
});

test('the padding of small entries counts towards the bytes between two snapshots', () => {
  const wal = { blockBytes: 4096 } as Wal;
  const snapshotter = snapshotterWith({ wal, snapshotEntries: 1000, snapshotBytes: 8192 });
  snapshotter.applied(10, 0);
  expect(snapshotter.isDue()).toBe(false);
  snapshotter.applied(10, 0);
  expect(snapshotter.isDue()).toBe(true);
});

test('a requested snapshot joins the one in progress, and is skipped if nothing has changed', async () => {
  const store = new StateMachine();
  store.beginEntry(1, 1);
  store.endEntry();
  const finished = Promise.withResolvers<SnapshotMeta>();
  const snapshot: SnapshotMeta = { ...state, bytes: 1, checksum: 1 };
  const writer = { write: () => Promise.resolve(), finish: () => finished.promise };
  let begun = 0;
  const createSnapshot = (): unknown => {
    begun += 1;
    return Promise.resolve(writer);
  };
  const log = {
    snapshot: null as SnapshotMeta | null,
    termAt: () => state.term,
    configurationAt: () => ({ index: state.configurationIndex, configuration: state.configuration }),
  };
  const snapshotter = snapshotterWith({
    store,
    wal: { createSnapshot } as unknown as Wal,
    node: { log, appliedIndex: state.index, restoring: null } as unknown as SnapshotterOptions['node'],
    onTaken: (taken) => (log.snapshot = taken),
  });
  snapshotter.applied(10, 0);
  snapshotter.takeIfDue();
  const asked = snapshotter.takeNow();
  expect(snapshotter.status).toMatchObject({ inProgress: true, taken: 0 });
  finished.resolve(snapshot);
  expect(await asked).toBe(true);
  expect(await snapshotter.takeNow()).toBe(true);
  expect(snapshotter.status).toMatchObject({ inProgress: false, taken: 1, lastOk: true });
  expect(begun).toBe(1);
  snapshotter.stop();
  expect(await snapshotter.takeNow()).toBe(false);
});

test('any disk error other than a full disk is fatal', async () => {
  const { snapshotter, aborted } = onFailingDisk('WAL_IO');
  await expect(snapshotter.take(state)).rejects.toThrow('no');
  expect(aborted()).toBe(true);
});

test('a snapshot is due when the entries since the last one have taken long to apply', async () => {
  const { store } = onFailingDisk('WAL_FULL');
  const wal = { createSnapshot: () => Promise.reject(new WalError('WAL_FULL', 'no')) } as unknown as Wal;
  const snapshotter = snapshotterWith({ store, wal, snapshotEntries: 1000 });
  snapshotter.applied(10, SNAPSHOT_APPLY_MS - 1);
  expect(snapshotter.isDue()).toBe(false);
  snapshotter.applied(10, 1);
  expect(snapshotter.isDue()).toBe(true);
  await snapshotter.take(state);
  expect(snapshotter.isDue()).toBe(false);
});

test('when the data exceeds the snapshot threshold, the next snapshot is due once the log is as large as the data', () => {
  const due = (bytes: number | null, entries: number, each: number) => {
    const snapshotter = snapshotterWith({
      snapshotEntries: 10,
      snapshotBytes: 1000,
      snapshot: bytes === null ? null : { index: asIndex(0), bytes },
    });
    for (let at = 0; at < entries; at++) snapshotter.applied(each, 0);
    return snapshotter.isDue();
  };
  expect(due(null, 10, 1)).toBe(true);
  expect(due(900, 10, 1)).toBe(true);
  expect(due(900, 1, 1000)).toBe(true);
  expect(due(5000, 49, 1)).toBe(false);
  expect(due(5000, 50, 1)).toBe(true);
  expect(due(5000, 1, 4999)).toBe(false);
  expect(due(5000, 1, 5000)).toBe(true);
});

test('logs a repeatedly failing snapshot fetch once, and again when the reason changes', async () => {
  const lines: string[] = [];
  let problem: string | null = 'no space';
  const receiver = { offset: 0, finish: async () => undefined, suspend: async () => undefined };
  const snapshotter = snapshotterWith({
    wal: { receiveSnapshot: () => Promise.resolve(receiver) } as unknown as Wal,
    peers: {
      fetchSnapshot: () => (problem === null ? Promise.resolve() : Promise.reject(new Error(problem))),
    },
    logger: pino({}, { write: (line) => void lines.push((JSON.parse(line) as { msg: string }).msg) }),
  });
  const snapshot = { ...state, bytes: 1, checksum: 1 };
  const fetch = (): Promise<string> =>
    snapshotter.fetch(asNodeId('n1'), snapshot).then(
      () => 'fetched',
      (error: Error) => error.message,
    );
  for (let tries = 0; tries < 3; tries += 1) expect(await fetch()).toBe('no space');
  problem = 'reset';
  expect(await fetch()).toBe('reset');
  problem = null;
  expect(await fetch()).toBe('fetched');
  expect(await fetch()).toBe('fetched');
  const [begins, fails] = ['fetching snapshot', 'snapshot could not be fetched'];
  expect(lines).toEqual([begins, fails, fails, begins]);
});

test('a snapshot found corrupt while being sent is replaced, once, by one at a newer entry', async () => {
  const store = new StateMachine();
  applyEntry(store, 1, 'SET a 1');
  const lines: string[] = [];
  let received = 0;
  // eslint-disable-next-line require-yield
  async function* broken(): AsyncGenerator<Buffer, void, void> {
    throw new WalError('WAL_IO', 'unreadable');
  }
  const writer = {
    write: () => Promise.resolve(),
    finish: () => Promise.resolve({ ...state, index: asIndex(2), bytes: 1, checksum: 2 }),
  };
  const wal = { snapshotPieces: broken, createSnapshot: () => Promise.resolve(writer) } as unknown as Wal;
  const snapshotter = snapshotterWith({
    store,
    wal,
    logger: pino({}, { write: (line) => void lines.push((JSON.parse(line) as { msg: string }).msg) }),
    snapshotEntries: 100,
    snapshot: { index: asIndex(1), bytes: 1 },
    onCorrupt: () => (received += 1),
  });
  const send = (): Promise<unknown> => snapshotter.pieces({ index: asIndex(1), checksum: 1 }, 0)!.next();
  await expect(send()).rejects.toThrow('unreadable');
  expect(received).toBe(1);
  expect(lines).toEqual(['this snapshot is corrupt; a new one replaces it']);
  // A new snapshot at the same entry would be mistaken for the corrupt one.
  expect(snapshotter.isDue()).toBe(false);
  applyEntry(store, 1, 'SET a 1');
  expect(snapshotter.isDue()).toBe(true);
  const taken = snapshotter.take({ ...state, index: asIndex(2) });
  await expect(send()).rejects.toThrow('unreadable');
  expect(await taken).toBe(true);
  applyEntry(store, 1, 'SET a 1');
  expect(snapshotter.isDue()).toBe(false);
  // Corruption in a snapshot that was already replaced is ignored.
  await expect(send()).rejects.toThrow('unreadable');
  expect(snapshotter.isDue()).toBe(false);
});

test('ignores a snapshot whose sync ends after a newer one was restored', async () => {
  const store = new StateMachine();
  store.beginEntry(1, 1);
  store.endEntry();
  const [begun, synced] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const own = { ...state, bytes: 1, checksum: 1 };
  const writer = {
    write: () => Promise.resolve(),
    finish: () => {
      begun.resolve();
      return synced.promise.then(() => own);
    },
  };
  const empty = {
    [Symbol.asyncIterator]: () => blocksOf(new StateMachine()),
    close: () => Promise.resolve(),
  };
  const snapshotter = snapshotterWith({
    store,
    wal: {
      createSnapshot: () => Promise.resolve(writer),
      openSnapshot: () => Promise.resolve(empty),
      snapshotPieces: () => null,
    } as unknown as Wal,
  });
  const taken = snapshotter.take(state);
  await begun.promise;
  await snapshotter.restore({ ...own, index: asIndex(9) });
  synced.resolve();
  expect(await taken).toBe(false);
  store.beginEntry(10, 1);
  store.endEntry();
  // Another node asks for the older snapshot, which is gone, and then for the one that was restored.
  snapshotter.pieces(own, 0);
  expect(snapshotter.isDue()).toBe(false);
  snapshotter.pieces({ ...own, index: asIndex(9) }, 0);
  expect(snapshotter.isDue()).toBe(true);
});

async function* blocksOf(store: StateMachine): AsyncGenerator<Uint8Array, void, void> {
  const encoder = store.startSnapshot();
  for (let block = encoder.next(1e6); block !== null; block = encoder.next(1e6)) yield Buffer.from(block);
}

test('a snapshot starts again with the current state when most of the data are deleted', async () => {
  const store = new StateMachine();
  const node = {
    log: { snapshot: null, termAt: () => state.term, configurationAt: () => state },
    appliedIndex: 0,
    restoring: null,
  };
  const files: { index: number; outcome: string }[] = [];
  const createSnapshot = async ({ index }: SnapshotMeta): Promise<unknown> => {
    const file = { index, outcome: 'open' };
    files.push(file);
    return {
      write: () => Promise.resolve(),
      abort: async () => void (file.outcome = 'removed'),
      finish: async () => Object.assign(file, { outcome: 'finished' }),
    };
  };
  const snapshotter = snapshotterWith({
    store,
    wal: { createSnapshot } as unknown as Wal,
    node: node as unknown as SnapshotterOptions['node'],
    heap: { watchOldValues: (then) => (now) => now < then / 2 },
  });
  const apply = (...args: string[]): void => {
    store.beginEntry(++node.appliedIndex, 1);
    store.execute(dataCommands.get(args[0]!)!, args, noReply);
    store.endEntry();
    snapshotter.applied(10, 0);
  };
  apply('set', 'large', 'x'.repeat(1e6));
  const taken = snapshotter.takeNow();
  apply('set', 'small', 'x');
  apply('del', 'large');
  expect(await taken).toBe(true);
  expect(files).toEqual([
    { index: 1, outcome: 'removed' },
    { index: 3, outcome: 'finished' },
  ]);
});

/** A snapshotter after one entry that took `applyMs`. `ends` records how each of its files has ended. */
function afterEntry(applyMs: number, clock = systemClock) {
  const store = new StateMachine();
  applyEntry(store, 1, 'SET a 1');
  const ends: string[] = [];
  const writer = {
    write: async () => {},
    abort: async () => ends.push('aborted'),
    finish: async () => {
      ends.push('finished');
      return { ...state, bytes: 1, checksum: 1 };
    },
  };
  const wal = { createSnapshot: async () => writer, blockBytes: 1 } as unknown as Wal;
  const log = { termAt: () => state.term, configurationAt: () => state };
  const node = { log, appliedIndex: 1, restoring: null } as unknown as SnapshotterOptions['node'];
  const snapshotter = snapshotterWith({ store, wal, node, clock });
  snapshotter.applied(10, applyMs);
  return { snapshotter, ends, store };
}

test.each([
  [FINAL_APPLY_MS_MIN - 1, ['aborted']],
  [FINAL_APPLY_MS_MIN, ['aborted', 'finished']],
])('a stop during a snapshot, after %i ms of entries, leaves the snapshots %j', async (applyMs, expected) => {
  const { snapshotter, ends } = afterEntry(applyMs);
  snapshotter.takeIfDue();
  snapshotter.stop();
  await snapshotter.takeFinal(60_000);
  await expect.poll(() => ends).toEqual(expected);
});

test.each([
  [100, 95, []],
  [10, 1, []],
  [100, 80, ['finished']],
])(
  'a stop after the data has shrunk from %i to %i MiB leaves the snapshots %j',
  async (peak, now, expected) => {
    const { snapshotter, ends, store } = afterEntry(0);
    for (const mib of [peak, now]) {
      Object.defineProperty(store, 'bytes', { value: mib * 2 ** 20, configurable: true });
      snapshotter.applied(10, 0);
    }
    snapshotter.stop();
    await snapshotter.takeFinal(60_000);
    await snapshotter.takeFinal(60_000);
    expect(ends).toEqual(expected);
  },
);

test('the final snapshot is aborted at its time limit', async () => {
  const after = (_ms: number, expire: () => void) => {
    queueMicrotask(expire);
    return () => {};
  };
  const { snapshotter, ends } = afterEntry(FINAL_APPLY_MS_MIN, { ...systemClock, after });
  snapshotter.stop();
  await snapshotter.takeFinal(60_000);
  expect(ends).toEqual(['aborted']);
});

test.each([false, true])(
  'a snapshot of an obsolete state is finished only if it drops the log: %s',
  async (dropsLog) => {
    const { snapshotter } = afterEntry(0);
    if (dropsLog) snapshotter.dropLog();
    const taken = snapshotter.take(state);
    snapshotter.abortObsolete();
    expect(await taken).toBe(dropsLog);
  },
);
