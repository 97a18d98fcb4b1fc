import { expect, test } from 'vitest';
import type { ShardChange } from '../commands/shards.ts';
import { FORMAT_MAX } from '../entry-format.ts';
import { noReply } from '../reply.ts';
import type { StateMachine } from '../state-machine.ts';
import { type Harness, restored, snapshotOf } from '../testing/harness.ts';
import { ATTEMPT, change, MOVE, Moving } from '../testing/moving.ts';
import { mayBegin } from '../migration/arrivals.ts';

const LONG = 'x'.repeat(100_000);
const OUTCOME = { outcome: 'cancelled', reason: '', retries: 0, keys: [], bytes: 0, pauseMs: 0 } as const;

const moving = (): Moving => new Moving({ long: LONG }, 1000);

test('a snapshot preserves the whole migration state after each chunk', () => {
  const move = moving();
  const { from, to } = move;
  const stateOf = (store: StateMachine): unknown => {
    const { state, changes, incoming, slots } = store.shard;
    return [store.digest(), state, [...changes.after(0)], changes.last, incoming.items, slots];
  };
  from.run('rpush', 'list', 'a', 'b');
  move.release();
  while (move.position !== null) {
    move.take();
    for (const { store } of [from, to]) expect(stateOf(restored(snapshotOf(store)))).toEqual(stateOf(store));
  }
  expect([to.run('get', 'long'), to.run('llen', 'list')]).toEqual([LONG, 2]);
});

test('a large value arrives intact when one of its chunks is lost and another is duplicated', () => {
  const move = moving();
  move.take();
  move.read();
  const chunk = move.read();
  move.take(chunk);
  move.take();
  move.take(chunk);
  move.finish();
  expect(move.to.run('strlen', 'long')).toBe(LONG.length);
});

test('a delayed migration offer does not restart a migration that has ended', () => {
  const { from } = moving();
  change(from, { type: 'end', of: ATTEMPT, outcome: OUTCOME });
  change(from, { type: 'offer', of: ATTEMPT, move: MOVE });
  expect(from.store.shard.state?.departure).toBeNull();
});

test('the cleanup after an earlier migration keeps the keys of a cutover in progress, which may still be cancelled', () => {
  const move = moving();
  const { from } = move;
  from.store.shard.restartSweep({ keys: [] });
  move.release();
  change(from, { type: 'sweep' });
  change(from, { type: 'end', of: ATTEMPT, outcome: OUTCOME });
  expect(from.run('strlen', 'long')).toBe(LONG.length);
});

test('slots can migrate back only after their old keys have been deleted from the former source', () => {
  const move = moving();
  const { from } = move;
  move.finish();
  change(from, { type: 'end', of: ATTEMPT, outcome: { ...OUTCOME, outcome: 'done' } });
  change(from, { type: 'open', move: { ...MOVE, id: 'back', from: MOVE.to, to: MOVE.from } });
  expect(mayBegin(from.store.shard.state!)).toBe(false);
  change(from, { type: 'sweep' });
  expect([mayBegin(from.store.shard.state!), from.store.size]).toEqual([true, 0]);
});

test.each([
  ['the source keeps released keys that the target has not accepted', 'from', false, 2],
  ['keys that are waiting to be swept do not reappear', 'from', true, 0],
  ['a partial copy does not become visible', 'to', false, 0],
] as const)('a recovery during a cutover: %s', (_title, side, hasEnded, size) => {
  const move = new Moving({ one: LONG, two: LONG }, 1000);
  move.release();
  while (move.to.store.size === 0) move.take();
  if (hasEnded) change(move.from, { type: 'end', of: ATTEMPT, outcome: { ...OUTCOME, outcome: 'done' } });
  const { name, shards } = move[side].store.shard.state!;
  const map = [{ owner: name, epoch: 9, slots: MOVE.slots }];
  const recovered = { name, shards, map, commonVersion: 9, time: 0, writeNumber: 0, attempts: {} };
  change(move[side], { type: 'recover', recovered });
  change(move[side], { type: 'sweep' });
  expect(move[side].run('exists', 'one')).toBe(size / 2);
  expect(move[side].run('dbsize')).toBe(size);
});

test('a session write made after the session was copied is not applied again on the target', () => {
  const move = moving();
  const { from, to } = move;
  const session = Number(from.run('kvorum.session', 'open'));
  change(from, { type: 'session', id: session, owner: 'default' });
  const isRepeated = ({ store }: Harness): boolean => {
    store.beginEntry(store.appliedIndex + 1, store.time, FORMAT_MAX);
    const once = { kind: 'session', session, sequence: 1 } as const;
    const repeated = store.executeOnce(once, true, noReply, (reply) => reply.ok());
    store.endEntry();
    return repeated;
  };
  while (move.position?.change === 0) move.take();
  expect(isRepeated(from)).toBe(false);
  move.finish();
  expect(isRepeated(to)).toBe(true);
});

test('a cleanup ("sweep") entry that specifies no key count checks 4096 keys', () => {
  const left = (sweep: ShardChange): number => {
    const move = new Moving(Object.fromEntries(Array.from({ length: 6000 }, (_, at) => [`k${at}`, ''])), 1e6);
    move.finish();
    change(move.from, { type: 'end', of: ATTEMPT, outcome: { ...OUTCOME, outcome: 'done' } });
    change(move.from, sweep);
    return move.from.store.size;
  };
  expect(left({ type: 'sweep' })).toBe(left({ type: 'sweep', keys: 4096 }));
  expect(left({ type: 'sweep', keys: 1024 })).toBeGreaterThan(4000);
});

test('a "recover" entry without the field "attempts" is applied without validation, and removes no keys', () => {
  const move = new Moving({ one: LONG, two: LONG }, 1000);
  while (move.to.store.size === 0) move.take();
  const { name, shards } = move.to.store.shard.state!;
  const map = [{ owner: name, epoch: 0, slots: MOVE.slots }];
  change(move.to, { type: 'freeze' } as ShardChange);
  change(move.to, {
    type: 'recover',
    recovered: { name, shards, map, commonVersion: 9, time: 0, writeNumber: 0 },
  });
  expect(move.to.run('exists', 'one', 'one')).toBe(2);
});
