/**
 * A request must not be able to tell that it shared a log entry. These are its inputs from the entry:
 *
 * | input | rule | tested |
 * |---|---|---|
 * | TIME | later than that of the previous script | here; node simulator |
 * | `math.random`, SPOP and other choices | independent of other requests | here |
 * | the time of expiry and of stream ids, `os.clock` | as in an entry of its own | here |
 * | settings | as the previous request has left them | here |
 * | memory limits | totals, regardless of the position | `budget.test.ts` |
 * | numbers of subscribers | those of the cluster | `script-receivers.test.ts` |
 * | the steps left for scripts | BUSY after a runaway script, as in Redis | `scripts.slow.test.ts` |
 */
import { describe, expect, test } from 'vitest';
import { hasArity } from '../../../src/store/arity.ts';
import type { Call } from '../../../src/store/command.ts';
import { BatchEncoder, decodeBatch } from '../../../src/store/encoding/batch.ts';
import { FORMAT_MAX, FORMAT_OF } from '../../../src/store/entry-format.ts';
import { StateMachine } from '../../../src/store/state-machine.ts';
import { dataCommandOf } from '../../../src/store/table.ts';
import {
  call,
  eventsOf,
  Harness,
  Recorder,
  type Reply,
  restored,
  snapshotOf,
} from '../../../src/store/testing/harness.ts';
import { commit, newShard, numberOf, prepare } from '../../../src/store/testing/participating.ts';
import { commandOf, Source } from '../../differential/group.ts';
import { loadGroups } from '../../differential/groups.ts';

const NOW = 1_790_000_000_123;
const READ_TIME = "local t = redis.call('TIME') local now = t[1] * 1000000 + t[2]";
const TIME = call('EVAL', `${READ_TIME} return now`, '0');

const times = <Value>(length: number, value: Value): Value[] => Array.from({ length }, () => value);
const upFrom = (first: number, length: number): number[] => Array.from({ length }, (_, at) => first + at);

function inOneEntry(store: StateMachine, calls: readonly Call[], time = NOW, format = FORMAT_MAX): Reply[] {
  const recorder = new Recorder();
  store.beginEntry(store.appliedIndex + 1, time, format);
  for (const { command, args } of calls) store.execute(command, args, recorder);
  store.endEntry();
  return recorder.replies;
}

describe('TIME', () => {
  test('increases from script to script, also if the next leader is behind or starts from a snapshot', () => {
    const store = new StateMachine();
    expect(inOneEntry(store, times(1500, TIME))).toEqual(upFrom(NOW * 1000, 1500));
    for (const next of [restored(snapshotOf(store)), store]) {
      expect(inOneEntry(next, [TIME], NOW - 5000)).toEqual([NOW * 1000 + 1500]);
      expect(inOneEntry(next, [TIME], NOW + 2)).toEqual([NOW * 1000 + 2000]);
    }
  });

  test('stands still within a script, and advances between the scripts of a transaction', () => {
    const harness = new Harness();
    const twice = call('EVAL', "return {redis.call('TIME')[2], redis.call('TIME')[2]}", '0');
    expect(harness.transaction([twice, twice])).toEqual([times(2, '0'), times(2, '1')]);
  });

  test('is the time of the entry in older formats', () => {
    const store = new StateMachine();
    expect(inOneEntry(store, [TIME, TIME], NOW, FORMAT_OF.distinctTimes - 1)).toEqual(times(2, NOW * 1000));
    expect(store.replicated.scriptClock.records()).toEqual([]);
  });

  test("follows the leader's clock on a follower, which older formats can't carry", () => {
    const encoder = new BatchEncoder();
    encoder.format = FORMAT_MAX;
    encoder.addClock(NOW * 1000 + 456);
    encoder.addCommand(['EVAL', `${READ_TIME} redis.call('SET', 'a', string.format('%.0f', now))`, '0']);
    const [payload, store] = [encoder.finish(NOW), new StateMachine()];
    store.applyBatch(1, payload);
    expect(store.peek('a')).toBe(String(NOW * 1000 + 457));
    expect(() => decodeBatch(payload.with(0, FORMAT_OF.distinctTimes - 1))).toThrow('unknown operation');
  });

  test('is covered by the digest', () => {
    const [one, other] = [new StateMachine(), new StateMachine()];
    inOneEntry(one, [TIME], NOW);
    inOneEntry(other, [TIME], NOW);
    expect(one.digest()).toBe(other.digest());
    other.replicated.scriptClock.last++;
    expect(one.digest()).not.toBe(other.digest());
  });

  test('is not advanced by an aborted script, which the library leaves out of its log', () => {
    const store = new StateMachine();
    inOneEntry(store, [call('CONFIG', 'SET', 'script-step-limit', '1000000'), TIME]);
    inOneEntry(store, [call('EVAL', 'while true do end', '0')]);
    expect(inOneEntry(store, [TIME])).toEqual([NOW * 1000 + 1]);
  });

  test('is kept from the first trial of a transaction across shards to its commit', () => {
    const shard = newShard();
    const stamp = call(
      'EVAL',
      `${READ_TIME} redis.call('SET', KEYS[1], string.format('%.0f', now)) return now`,
      '1',
      'a',
    );
    const first = shard.now * 1000;
    expect(prepare(shard, [stamp, stamp]).reply).toEqual([first, first + 1]);
    expect(shard.write(TIME)).toBe(first + 2);
    expect(prepare(shard, [stamp, stamp], { replaces: numberOf(shard) }).reply).toEqual([first, first + 1]);
    expect(shard.write(TIME)).toBe(first + 3);
    const copy = restored(snapshotOf(shard.store));
    commit(shard);
    copy.applyBatch(shard.payloads.length, shard.payloads.at(-1)!);
    expect(shard.run('GET', 'a')).toBe(String(first + 1));
    expect([copy.digest(), shard.follower().digest()]).toEqual(times(2, shard.store.digest()));
    expect(shard.write(TIME)).toBeGreaterThan(first + 3);
  });
});

describe('random choices', () => {
  /** Pearson's statistic for `kinds` equally likely results. */
  function chiSquared(results: readonly Reply[], kinds: number): number {
    const counts = [...Map.groupBy(results, String).values()].map(({ length }) => length);
    expect(counts).toHaveLength(kinds);
    const expected = results.length / kinds;
    return counts.reduce((sum, count) => sum + (count - expected) ** 2 / expected, 0);
  }

  test.each([
    ['math.random', 'return math.random(4)'],
    ['SRANDMEMBER', "return redis.call('SRANDMEMBER', 'set')"],
    ['SPOP', "local member = redis.call('SPOP', 'set') redis.call('SADD', 'set', member) return member"],
  ])('%s in one script is independent of the script before it', (_name, script) => {
    const store = new StateMachine();
    inOneEntry(store, [call('SADD', 'set', 'a', 'b', 'c', 'd')]);
    const draws = inOneEntry(store, times(3200, call('EVAL', script, '0')));
    const pairs = upFrom(0, 1600).map((at) => draws.slice(2 * at, 2 * at + 2));
    // Exceeded by chance once in a thousand times.
    expect(chiSquared(pairs, 16)).toBeLessThan(37.7);
  });

  test('two scripts get different sequences of math.random although their seeds of 32 bits are equal', () => {
    const id = call('EVAL', 'return math.random(1e9) .. math.random(1e9)', '0');
    const idsIn = (format: number): Reply[] =>
      [NOW, NOW + 1].flatMap((time) => inOneEntry(new StateMachine(), [id], time, format));
    expect(new Set(idsIn(FORMAT_OF.distinctTimes - 1)).size).toBe(1);
    expect(new Set(idsIn(FORMAT_MAX)).size).toBe(2);
  });
});

test('a change of notify-keyspace-events applies to the next request', () => {
  const calls = [
    call('SET', 'a', '1'),
    call('CONFIG', 'SET', 'notify-keyspace-events', 'Ko'),
    call('SET', 'a', '2'),
  ];
  const overwritesIn = (format: number): string[] => {
    const store = new StateMachine();
    const events = eventsOf(store);
    inOneEntry(store, calls, NOW, format);
    return events.filter((event) => event.startsWith('o '));
  };
  expect(overwritesIn(FORMAT_MAX)).toEqual(['o overwritten a']);
  expect(overwritesIn(FORMAT_OF.immediateEventClasses - 1)).toEqual([]);
});

const groups = [...(await loadGroups()).values()];

test.each(groups.map((group) => [group.name, group] as const))(
  'requests get the same replies in one entry as in entries of their own: %s',
  (_name, group) => {
    const source = new Source(Number(process.env['KVORUM_SEED'] ?? 1));
    const observer = call('EVAL', "return {os.clock() * 1e9, redis.call('TIME'), redis.call('DBSIZE')}", '0');
    const calls = upFrom(0, 150).flatMap((at): Call[] => {
      const args = commandOf(group, source);
      const command = dataCommandOf(args);
      if (command === undefined || !hasArity(command, args) || /spop|rand/i.test(args.join())) return [];
      return at % 10 === 0 ? [{ command, args }, observer] : [{ command, args }];
    });
    const [shared, separate] = [new StateMachine(), new StateMachine()];
    const [sharedEvents, separateEvents] = [eventsOf(shared), eventsOf(separate)];
    expect(inOneEntry(shared, calls)).toEqual(calls.flatMap((each) => inOneEntry(separate, [each])));
    expect(sharedEvents).toEqual(separateEvents);
    expect(shared.digest('contents')).toBe(separate.digest('contents'));
  },
);
