import { expect, test } from 'vitest';
import { HEARTBEAT_MS, Trio } from './testing/trio.ts';
import { asIndex, asNodeId, asTerm, EntryType, type Message, type SnapshotMeta } from './types.ts';

function snapshotAt(trio: Trio, index: number, term: number): SnapshotMeta {
  return {
    index: asIndex(index),
    term: asTerm(term),
    configuration: trio.node('a').log.configuration,
    configurationIndex: asIndex(1),
    bytes: 100,
    checksum: index,
  };
}

/** `a` offers `c` a snapshot, and `c` gets the file. */
function install(trio: Trio, snapshot: SnapshotMeta): void {
  trio.message('a', 'c', { type: 'installSnapshot', term: asTerm(2), snapshot });
  trio.feed('c', { type: 'snapshotFetched', from: asNodeId('a'), snapshot });
}

function appendAfter(previous: number, prevTerm: number): Message {
  return {
    type: 'append',
    term: asTerm(2),
    prevIndex: asIndex(previous),
    prevTerm: asTerm(prevTerm),
    entries: [
      { index: asIndex(previous + 1), term: asTerm(2), type: EntryType.batch, payload: new Uint8Array(1) },
    ],
    commit: asIndex(previous),
  };
}

/** `a` commits two entries and takes a snapshot. It keeps `tail` entries before that snapshot. */
function writeAndSave(trio: Trio, tail = 0): SnapshotMeta {
  for (const value of ['1', '2']) trio.propose('a', value);
  const snapshot = snapshotAt(trio, trio.node('a').appliedIndex, trio.node('a').term);
  trio.feed('a', { type: 'snapshotSaved', snapshot, compactTo: asIndex(snapshot.index - tail) });
  return snapshot;
}

/** Returns the snapshot that `c` is fetching after a long absence. */
function leaveBehind(trio: Trio): SnapshotMeta {
  trio.isolate('c');
  const snapshot = writeAndSave(trio);
  trio.feed('a', { type: 'releaseLog' });
  trio.heal();
  trio.pass(300);
  return snapshot;
}

const restored = (trio: Trio): number[] =>
  trio.reported('c', 'restoreSnapshot').map(({ snapshot }) => snapshot.index);

test('a follower that lost all appends in flight gets a snapshot after the log is compacted (scenario 18)', () => {
  const trio = new Trio(['a', 'b', 'c'], { windowMessages: 1 });
  trio.elect('a');
  trio.cut.add('a>c');
  for (const value of ['1', '2', '3']) trio.propose('a', value);
  const snapshot = snapshotAt(trio, trio.node('a').appliedIndex, trio.node('a').term);
  trio.feed('a', { type: 'snapshotSaved', snapshot, compactTo: snapshot.index });
  trio.feed('a', { type: 'releaseLog' });
  trio.heal();
  trio.pass(300);
  expect(trio.reported('c', 'fetchSnapshot')).toEqual([{ type: 'fetchSnapshot', from: 'a', snapshot }]);
});

test('a member that fetches a snapshot delays compaction until it has been silent for long', () => {
  const trio = Trio.ledBy('a');
  const offered = leaveBehind(trio);
  trio.isolate('c');
  trio.pass(1500);
  const newer = writeAndSave(trio);
  expect(trio.node('a').log.compacted.index).toBe(offered.index);
  trio.pass(10_000);
  expect(trio.node('a').log.compacted.index).toBe(newer.index);
});

test('the leader keeps the entries after a fetched snapshot until the member has them', () => {
  const trio = Trio.ledBy('a');
  const snapshot = leaveBehind(trio);
  trio.cut.add('a>c');
  trio.feed('c', { type: 'snapshotFetched', from: asNodeId('a'), snapshot });
  trio.feed('c', { type: 'snapshotRestored', index: snapshot.index });
  const newer = writeAndSave(trio);
  trio.heal();
  trio.pass(500);
  expect(trio.reported('c', 'fetchSnapshot')).toHaveLength(1);
  expect(trio.node('c').appliedIndex).toBe(newer.index);
  expect(trio.node('a').log.compacted.index).toBe(newer.index);
});

test('the leader stops keeping entries for a member that falls further behind', () => {
  const trio = Trio.ledBy('a');
  trio.cut.add('a>c');
  writeAndSave(trio);
  expect(trio.node('a').log.compacted.index).toBe(trio.node('c').log.lastIndex);
  const { index } = writeAndSave(trio);
  expect(trio.node('a').log.compacted.index).toBe(index);
});

test('the entries before a snapshot are removed when the next one starts', () => {
  const trio = Trio.ledBy('a');
  const { index } = writeAndSave(trio, 2);
  expect(trio.node('a').log.compacted.index).toBe(index - 2);
  trio.feed('a', { type: 'snapshotStarted' });
  expect(trio.node('a').log.compacted.index).toBe(index);
});

test.each(['fetch', 'leader'])(
  'a follower applies no old entries during a fetch, unless the %s fails',
  (what) => {
    const trio = Trio.ledBy('a');
    trio.pass(HEARTBEAT_MS);
    trio.feed('c', { type: 'applyPaused', entryMs: 0 });
    trio.propose('a', 'old');
    trio.pass(HEARTBEAT_MS);
    const [from, snapshot] = [asNodeId('a'), leaveBehind(trio)];
    const { commitIndex } = trio.node('c');
    trio.feed('c', { type: 'applyMore' });
    expect(trio.node('c').appliedIndex).toBe(commitIndex - 1);
    trio.feed(
      'c',
      what === 'fetch' ? { type: 'snapshotFetchFailed', from, snapshot } : { type: 'peerDown', peer: from },
    );
    expect(trio.node('c').appliedIndex).toBe(commitIndex);
  },
);

test('a newer snapshot does not restart a fetch in progress, and is offered when that fetch fails', () => {
  const trio = new Trio(['a', 'b', 'c'], { windowMessages: 1 });
  trio.elect('a');
  const fetched = (): number[] => trio.reported('c', 'fetchSnapshot').map(({ snapshot }) => snapshot.index);
  const first = leaveBehind(trio);
  const second = writeAndSave(trio);
  trio.pass(5000);
  expect(fetched()).toEqual([first.index]);
  trio.feed('c', { type: 'snapshotFetchFailed', from: asNodeId('a'), snapshot: first });
  trio.pass(300);
  expect(fetched()).toEqual([first.index, second.index]);
  writeAndSave(trio);
  trio.feed('c', { type: 'snapshotFetched', from: asNodeId('a'), snapshot: second });
  trio.feed('c', { type: 'snapshotRestored', index: second.index });
  trio.pass(300);
  expect(fetched()).toEqual([first.index, second.index]);
  expect(trio.node('c').appliedIndex).toBe(trio.node('a').appliedIndex);
});

test('one restore at a time: a newer snapshot waits for the one being restored (scenario 41)', () => {
  const trio = new Trio();
  trio.isolate('c');
  install(trio, snapshotAt(trio, 10, 2));
  install(trio, snapshotAt(trio, 20, 2));
  expect(restored(trio)).toEqual([10]);
  trio.feed('c', { type: 'snapshotRestored', index: asIndex(10) });
  expect(restored(trio)).toEqual([10, 20]);
  trio.feed('c', { type: 'snapshotRestored', index: asIndex(20) });
  expect(trio.node('c').appliedIndex).toBe(20);
});

test('a steady stream of entries does not keep a durable snapshot from being restored', () => {
  const trio = new Trio();
  trio.isolate('c');
  trio.slowDisks.add(asNodeId('c'));
  install(trio, snapshotAt(trio, 10, 2));
  trio.releaseOne('c');
  expect(trio.reported('c', 'persist').at(-1)?.snapshot?.index).toBe(10);
  trio.message('a', 'c', appendAfter(10, 2));
  trio.releaseOne('c');
  expect(trio.node('c').persist.inFlight).not.toBeNull();
  expect(restored(trio)).toEqual([10]);
});

test('does not restore a snapshot until the log reset for it is durable', () => {
  const trio = new Trio();
  trio.isolate('c');
  trio.slowDisks.add(asNodeId('c'));
  trio.message('a', 'c', appendAfter(1, 1));
  install(trio, snapshotAt(trio, 10, 2));
  // Completes the append's write, which was in flight when the snapshot arrived.
  trio.releaseOne('c');
  expect(restored(trio)).toEqual([]);
  trio.releaseOne('c');
  expect(restored(trio)).toEqual([10]);
});

test('ignores the completion of a disk write for a log that a snapshot has since replaced', () => {
  const trio = new Trio();
  trio.isolate('c');
  trio.slowDisks.add(asNodeId('c'));
  trio.message('a', 'c', {
    type: 'heartbeat',
    term: asTerm(2),
    commit: asIndex(0),
    match: asIndex(0),
    matchTerm: asTerm(0),
    round: 0,
  });
  trio.releaseOne('c');
  const entries = Array.from({ length: 30 }, (_, at) => ({
    index: asIndex(2 + at),
    term: asTerm(2),
    type: EntryType.batch,
    payload: new Uint8Array(1),
  }));
  const [prevIndex, prevTerm, commit] = [asIndex(1), asTerm(1), asIndex(1)] as const;
  trio.message('a', 'c', { type: 'append', term: asTerm(2), prevIndex, prevTerm, entries, commit });
  const snapshot = snapshotAt(trio, 10, 3);
  trio.message('b', 'c', { type: 'installSnapshot', term: asTerm(3), snapshot });
  trio.feed('c', { type: 'snapshotFetched', from: asNodeId('b'), snapshot });
  trio.releaseOne('c');
  expect(trio.node('c').durableIndex).toBe(1);
});

test('a node that may not apply beyond an index still stores entries, fails reads, and recovers from a snapshot without losing its log', () => {
  const trio = Trio.ledBy('a');
  const limit = trio.node('c').log.lastIndex;
  trio.pass(HEARTBEAT_MS);
  trio.feed('c', { type: 'applyLimit', index: limit });
  for (const value of ['x', 'y', 'z']) trio.propose('a', value);
  trio.pass(HEARTBEAT_MS);
  trio.feed('c', { type: 'read', id: 1 });
  trio.settle();
  expect(trio.node('c')).toMatchObject({ appliedIndex: limit, commitIndex: limit + 3 });
  expect(trio.reported('c', 'readFailed')).toMatchObject([{ ids: [1] }]);

  const from = asNodeId('b');
  const snapshot = snapshotAt(trio, limit + 1, trio.node('a').term);
  trio.feed('c', { type: 'heal', from, snapshot });
  trio.feed('c', { type: 'snapshotFetched', from, snapshot });
  expect(trio.node('c').log).toMatchObject({ snapshot, firstIndex: 1, lastIndex: limit + 3 });
  expect(trio.node('c').restoring).toMatchObject({ snapshot });
});
