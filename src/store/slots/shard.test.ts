import { expect, test } from 'vitest';
import { callOfChange, type ShardChange } from '../commands/shards.ts';
import { FORMAT_MAX } from '../entry-format.ts';
import type { StateMachine } from '../state-machine.ts';
import { Harness, restored, snapshotOf } from '../testing/harness.ts';
import { ChunkReader } from './chunk-reader.ts';
import { ALL_SLOTS } from './ranges.ts';

const [MAIN, OTHER] = [
  { name: 'main', clusterId: 'a', urls: [] },
  { name: 'other', clusterId: 'b', urls: [] },
];
const MOVE = { id: 'm', from: 'main', to: 'other', slots: ALL_SLOTS, pauseMsMax: 200, bytesPerSecond: 0 };
const OF = { to: 'b', attempt: 1 };
const LONG = 'x'.repeat(100_000);

function change(at: Harness, wanted: ShardChange, chunk?: string): void {
  expect([at.transaction([callOfChange(wanted, chunk)])].flat()[0]).not.toBeInstanceOf(Error);
}

/** Returns two shards between which all slots have begun to move, and a function that copies one chunk. */
function moving(): { from: Harness; to: Harness; copy: () => void } {
  const [from, to, reader] = [new Harness(FORMAT_MAX), new Harness(FORMAT_MAX), new ChunkReader('r', 1000)];
  from.run('config', 'set', 'cross-slot-requests', 'no');
  from.run('set', 'long', LONG);
  change(to, { type: 'join', first: MAIN, own: OTHER });
  change(from, { type: 'add', own: MAIN, added: OTHER });
  change(to, { type: 'open', move: MOVE });
  change(to, { type: 'begin' });
  change(from, { type: 'offer', of: OF, move: MOVE });
  const copy = (): void => {
    const [departure, arrival] = [from.store.shard.state!.departure!, to.store.shard.receiving!];
    change(to, { type: 'take' }, from.store.readChunk(reader, departure, arrival.position));
  };
  return { from, to, copy };
}

test('a snapshot holds all of a move, after each of its chunks', () => {
  const { from, to, copy } = moving();
  const stateOf = (store: StateMachine): unknown => {
    const { state, changes, incoming, slots } = store.shard;
    return [store.digest(), state, [...changes.after(0)], changes.last, incoming.items, slots];
  };
  from.run('rpush', 'list', 'a', 'b');
  change(from, { type: 'release', of: OF, change: 0, bytesMax: 1000 });
  while (to.store.shard.receiving !== null) {
    copy();
    for (const { store } of [from, to]) expect(stateOf(restored(snapshotOf(store)))).toEqual(stateOf(store));
  }
  expect([to.run('get', 'long'), to.run('llen', 'list')]).toEqual([LONG, 2]);
});

test('eviction spares hidden keys', () => {
  const { to, copy } = moving();
  const { store } = to;
  while (store.size === 0) copy();
  expect(store.sampleKeys('all', 5, () => 0.5)).toEqual([]);
  store.beginEntry(store.appliedIndex + 1, store.time, FORMAT_MAX);
  store.evict(['long']);
  store.endEntry();
  expect(store.size).toBe(1);
});
