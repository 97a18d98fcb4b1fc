import { expect, test } from 'vitest';
import { callOfChange } from '../commands/shards.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { SESSIONS_MAX } from '../replicated/exactly-once.ts';
import { noReply } from '../reply.ts';
import { type Harness, restored, snapshotOf } from '../testing/harness.ts';
import { ATTEMPT, change, Moving } from '../testing/moving.ts';

const SESSION = 5;
const OTHERS = Array.from({ length: SESSIONS_MAX + 1 }, (_, at) => 100 + at);

function open(shard: Harness, ids: readonly number[]): void {
  shard.transaction(ids.map((id) => callOfChange({ type: 'session', id, owner: 'default' })));
}

/** Sends the first write of a session, and returns whether it has run. */
function write({ store }: Harness, session = SESSION): boolean {
  let hasRun = false;
  store.beginEntry(store.appliedIndex + 1, store.time, store.format);
  store.executeOnce({ kind: 'session', session, sequence: 1 }, true, noReply, (reply) => {
    hasRun = true;
    reply.ok();
  });
  store.endEntry();
  return hasRun;
}

function afterFirstWrite(format?: number): Moving {
  const move = new Moving({}, 1e6, format);
  open(move.from, [SESSION]);
  expect(write(move.from)).toBe(true);
  return move;
}

test.each([
  [FORMAT_OF.sessionHorizon, false],
  [FORMAT_OF.sessionHorizon - 1, true],
])('in format %i, a delayed request reopens an evicted session: %s', (format, reopens) => {
  const { from } = afterFirstWrite(format);
  open(from, [...OTHERS, SESSION, SESSION + 1]);
  expect([write(from), write(from, SESSION + 1)]).toEqual([reopens, true]);
  expect(restored(snapshotOf(from.store)).shard.state).toEqual(from.store.shard.state);
});

test.each(['from', 'to'] as const)(
  'a session that a migration has left behind stays closed (full table: %s)',
  (side) => {
    const move = afterFirstWrite();
    open(move[side], OTHERS);
    change(move.from, { type: 'release', of: ATTEMPT, change: 0, bytesMax: 1e9 });
    move.finish();
    open(move.to, [SESSION]);
    expect(write(move.to)).toBe(false);
  },
);
