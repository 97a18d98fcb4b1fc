/** Flushes, expiry, eviction and cancellation during a migration. */
import { describe, expect, test, vi } from 'vitest';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { noReply } from '../reply.ts';
import type { StateMachine } from '../state-machine.ts';
import { call, eventsOf, type Harness, restored, snapshotOf } from '../testing/harness.ts';
import { ATTEMPT, change, MOVE, Moving } from '../testing/moving.ts';
import { keySlot } from '../slots/slot.ts';

const LONG = 'x'.repeat(100_000);

/** A migration whose target has copied the keys that these commands write. */
function copied(commands: readonly string[], format = FORMAT_MAX): Moving {
  const move = new Moving({}, 1000, format);
  for (const command of commands) move.from.run(...command.split(' '));
  move.catchUp();
  return move;
}

function expire(at: Harness, ...keys: string[]): void {
  at.now += 1000;
  at.expire(keys);
}

function evict({ store }: Harness, key: string, format: number): void {
  store.beginEntry(store.appliedIndex + 1, store.time, format);
  store.evict([key]);
  store.endEntry();
}

function expectReplicated(at: Harness): void {
  const digests = [at.follower(), restored(snapshotOf(at.store))].map((store) => store.digest());
  expect(digests).toEqual([at.store.digest(), at.store.digest()]);
}

describe('a flush during a slot migration', () => {
  test.each([false, true])(
    'on the source deletes the keys that were already copied (slots released: %s)',
    (isReleased) => {
      const move = copied(['set old 1', 'rpush list a']);
      if (isReleased) move.release();
      move.from.run('flushdb');
      if (!isReleased) move.from.run('set', 'new', '1');
      expectReplicated(move.from);
      expect(move.from.store.shard.state?.departure?.spoiled).toBeNull();
      move.finish();
      expect(move.to.run('keys', '*')).toEqual(isReleased ? [] : ['new']);
    },
  );

  test('on the target keeps the copied keys, even inside a transaction', () => {
    const move = copied(['set string 1 px 5000', 'rpush list a']);
    move.to.run('flushall');
    move.to.transaction([call('flushdb'), call('flushdb')]);
    expectReplicated(move.to);
    expect(move.to.run('dbsize')).toBe(0);
    move.finish();
    expect([move.to.run('pttl', 'string'), move.to.run('lpop', 'list')]).toEqual([5000, 'a']);
    expect(move.to.store.shard.state?.arrivals[0]?.phase).toBe('accepted');
  });

  test('on the target aborts the first cutover, but not its retry', () => {
    const phases = [0, 1].map((retries) => {
      const { to } = copied(['set key 1']);
      to.store.shard.receiving!.retries = retries;
      change(to, { type: 'close', attempt: 1 });
      to.run('flushdb');
      return to.store.shard.state?.arrivals[0]?.phase;
    });
    expect(phases).toEqual(['dropped', 'closing']);
  });

  test('restarts the copy in log format 7', () => {
    const { from, to } = copied(['set key 1'], FORMAT_OF.shards);
    for (const at of [from, to]) at.run('flushdb');
    expect(from.store.shard.state?.departure?.spoiled).toMatch('flushed');
    expect(to.store.shard.state?.arrivals[0]?.ending?.outcome).toBe('again');
  });
});

describe('a key that expires during a migration causes exactly one event', () => {
  const cases: Record<string, (move: Moving) => void> = {
    'at the target before the cutover': ({ to }) => expire(to, 'key'),
    'at the target, then at the source': ({ from, to }) => [to, from].forEach((at) => expire(at, 'key')),
    'at both shards after the release': (move) => {
      move.release();
      for (const at of [move.to, move.from]) expire(at, 'key');
    },
    'at the source after the release, before it is copied': (move) => {
      move.from.run('set', 'key', '2', 'px', '400');
      move.release();
      expire(move.from, 'key');
    },
  };

  test.each(Object.entries(cases))('when it expires %s', (_title, happen) => {
    const move = copied(['set key 1 px 500']);
    const events = [eventsOf(move.from.store), eventsOf(move.to.store)];
    happen(move);
    for (const at of [move.from, move.to]) expectReplicated(at);
    move.finish();
    move.end();
    expire(move.to, 'key');
    expect(events.flat().filter((event) => event.startsWith('x'))).toEqual(['x expired key']);
  });

  test('on the source, if the cutover is cancelled', () => {
    const move = copied(['set key 1 px 500']);
    const events = eventsOf(move.from.store);
    move.release();
    expire(move.from, 'key');
    expect(events).toEqual([]);
    move.end('cancelled');
    expect(events).toEqual(['x expired key']);
  });

  test('when it is a field of a large hash that is copied after the release', () => {
    const move = copied([]);
    move.from.run('hset', 'hash', 'short', '1', 'long', LONG);
    move.from.run('hpexpire', 'hash', '500', 'fields', '1', 'short');
    const events = eventsOf(move.to.store);
    move.release();
    expire(move.from, 'hash');
    move.finish();
    expect(events).toEqual(['h hexpired hash']);
  });
});

test('a copy that expires on the target causes no event if the source has removed the TTL', () => {
  const move = copied(['set key 1 px 500']);
  const events = eventsOf(move.to.store);
  expire(move.to, 'key');
  move.from.run('persist', 'key');
  move.finish();
  expect([events, move.to.run('get', 'key')]).toEqual([[], '1']);
});

test('the target can evict copied keys, and reports the eviction once it owns them', () => {
  const move = copied(['set key 1']);
  const events = eventsOf(move.to.store);
  expect(move.to.store.isEvictable('key')).toBe(true);
  evict(move.to, 'key', FORMAT_MAX);
  expect(events).toEqual([]);
  move.finish();
  expect([events, move.to.store.size]).toEqual([['e evicted key'], 0]);
});

test('keys that the target has copied but does not own yet are not evicted in log format 7', () => {
  const { to } = copied(['set key 1'], FORMAT_OF.shards);
  expect(to.store.isEvictable('key')).toBe(false);
  evict(to, 'key', FORMAT_OF.shards);
  expect(to.store.size).toBe(1);
});

describe('keys that a shard stores but does not own are counted exactly', () => {
  const countsOf = ({ shard }: StateMachine): number[] => [shard.hiddenIn(0), shard.hiddenIn(0, 'expiring')];
  const KEYS = ['set plain 1', 'set late 1 px 9000', 'set source 1 px 500', 'set target 1 px 500'];

  test('when keys expire during the cutover', () => {
    const move = copied([...KEYS, 'set target2 1 px 500']);
    expire(move.to, 'target', 'target2');
    expect(countsOf(move.to.store)).toEqual([3, 2]);
    move.release();
    expire(move.from, 'source');
    move.finish();
    move.end();
    expect(countsOf(move.from.store)).toEqual([4, 3]);
    expect(move.from.store.size).toBe(4);
  });

  test('after a recovery', () => {
    const { from } = copied(KEYS);
    const { name, shards } = from.store.shard.state!;
    const map = [{ owner: MOVE.to, epoch: 9, slots: MOVE.slots }];
    const recovered = { name, shards, map, commonVersion: 9, time: 0, writeNumber: 0, attempts: {} };
    change(from, { type: 'recover', recovered });
    expect([countsOf(from.store), from.run('dbsize')]).toEqual([[4, 3], 0]);
  });
});

test('RANDOMKEY does not visit the keys that a target has copied', () => {
  const move = copied([]);
  const { shard } = move.to.store;
  // The target has a slot of its own, as if from an earlier migration.
  shard.state!.map = [{ owner: MOVE.to, epoch: 1, slots: [[keySlot('own'), keySlot('own')]] }];
  shard.update();
  move.to.run('set', 'own', '1');
  for (let at = 0; at < 200; at++) move.from.run('set', `{b}${at}`, '1');
  move.catchUp();
  const hides = vi.spyOn(shard, 'hides');
  expect(move.to.run('randomkey')).toBe('own');
  expect(hides.mock.calls.length).toBeLessThan(3);
});

test('a cutover notifies listeners of every database as if it were swapped, with hasNext set for all but the last', () => {
  const move = copied([]);
  const { store } = move.from;
  const reported: unknown[] = [];
  eventsOf(store);
  store.databases.count = 3;
  store.listener = { ...store.listener!, swapped: (_database, hasNext) => void reported.push(hasNext) };
  move.release();
  expect(reported).toEqual([true, true, false]);
});

test.each([
  ['succeeds before the release', FORMAT_MAX, false, true],
  ['is ignored after the release', FORMAT_MAX, true, false],
  ['is ignored in format 7', FORMAT_OF.shards, false, false],
])('cancelling a migration on the source alone %s', (_title, format, isReleased, cancels) => {
  const move = copied([], format);
  const { shard } = move.from.store;
  if (isReleased) move.release();
  change(move.from, { type: 'withdraw', id: MOVE.id });
  change(move.from, { type: 'offer', of: ATTEMPT, move: MOVE });
  move.release();
  expect([shard.state?.departure === null, shard.owns(0)]).toEqual([cancels, cancels]);
});

describe('the horizon of idempotency keys', () => {
  /** Stores a key in an entry of its own, and evicts all others. */
  function write({ store, now }: Harness, key: string, since: number): void {
    store.once.keysKept = { count: 1, bytes: 0 };
    store.beginEntry(store.appliedIndex + 1, now, store.format);
    store.executeOnce({ kind: 'key', key, fingerprint: '', since }, true, noReply, (reply) => reply.ok());
    store.endEntry();
  }

  function finalize({ store, now }: Harness): void {
    store.beginEntry(store.appliedIndex + 1, now, FORMAT_MAX);
    store.endEntry();
  }

  test.for([
    [10, 10],
    [9, 10],
    [10, 9],
    [9, 9],
  ] as const)('covers evicted keys after a migration from format %i to %i', ([source, target]) => {
    const move = new Moving({}, 1000, source, target);
    const since = (move.from.now += 60_000);
    for (const key of ['evicted', 'kept']) write(move.from, key, since);
    move.finish();
    expectReplicated(move.to);
    const { once, time } = move.to.store;
    // A target that is not finalized must store what its older members store.
    expect(once.horizon).toBe(target === 9 ? 0 : since);
    expect(once.recordOfKey('kept') === move.from.store.once.recordOfKey('kept')).toBe(source <= target);
    finalize(move.to);
    const verdictOf = (key: string) =>
      once.check({ kind: 'key', key, fingerprint: '', since }, { format: FORMAT_MAX, now: time }).kind;
    expect(['evicted', 'kept'].map(verdictOf)).toEqual(['refuse', 'repeat']);
  });
});
