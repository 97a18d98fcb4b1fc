import { expect, test } from 'vitest';
import { decodeBatch } from '../encoding/batch.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { SUBSCRIBERS_UNKNOWN } from '../errors.ts';
import { NO_SUBSCRIBERS, type SubscriberCount } from '../replicated/subscriber-table.ts';
import { StateMachine } from '../state-machine.ts';
import { call, eventsOf, Harness, Recorder, restored, snapshotOf } from '../testing/harness.ts';
import { commit, newShard, prepare } from '../testing/participating.ts';

const SCRIPT = `local counts = redis.call('PUBLISH', KEYS[1], '') .. ' ' .. redis.call('SPUBLISH', KEYS[1], '')
  redis.call('SET', KEYS[1], counts) return counts`;
const PUBLISH = call('EVAL', SCRIPT, '1', 'a');
const RECEIVERS = new Map([['a', { plain: 300, sharded: 2, direct: 7 }]]);

function storedIn(store: StateMachine): unknown {
  const reply = new Recorder();
  store.read(call('GET').command, ['GET', 'a'], reply, 0);
  return reply.replies[0];
}

test('a script sees the counts of its own entry on every node, not those of the node', () => {
  const harness = new Harness();
  eventsOf(harness.store, 5);
  harness.receivers = RECEIVERS;
  expect([harness.write(PUBLISH), storedIn(harness.follower())]).toEqual(['300 2', '300 2']);
  harness.receivers = null;
  expect([harness.write(PUBLISH), storedIn(harness.follower())]).toEqual(['0 0', '0 0']);
});

test('the counts cannot be skipped, and are invalid in an older format', () => {
  const harness = new Harness();
  harness.receivers = RECEIVERS;
  harness.write(PUBLISH);
  const [payload, store] = [harness.payloads[0]!, new StateMachine()];
  store.applyBatch(1, payload, (position) => position !== 0);
  expect(storedIn(store)).toBe('300 2');
  expect(() => decodeBatch(payload.with(0, FORMAT_OF.scriptReceivers - 1))).toThrow('unknown operation');
});

test('a transaction across shards commits with the counts of its trial, also after a restore', () => {
  const shard = newShard();
  shard.receivers = RECEIVERS;
  expect(prepare(shard, [PUBLISH]).reply).toEqual(['300 2']);
  const copy = restored(snapshotOf(shard.store));
  shard.receivers = new Map([['a', { plain: 1, sharded: 1, direct: 1 }]]);
  commit(shard);
  copy.applyBatch(shard.payloads.length, shard.payloads.at(-1)!);
  for (const store of [shard.store, shard.follower(), copy]) expect(storedIn(store)).toBe('300 2');
});

test('a trial in an older format records no counts', () => {
  const inputsOf = (script: string): unknown => {
    const shard = newShard(FORMAT_OF.scriptReceivers - 1);
    prepare(shard, [call('EVAL', script, '1', 'a')]);
    return shard.store.shard.transactions.prepared.get('t')!.writes[0]!.inputs;
  };
  expect(inputsOf(SCRIPT)).toEqual(inputsOf(`redis.call('SET', KEYS[1], '')`));
});

const BUILT = `local name = '{a}user:' .. ARGV[1]
  local counts = {
    redis.call('PUBLISH', name, ''), redis.call('PUBSUB', 'NUMSUB', name)[2],
    redis.call('SPUBLISH', name, ''), redis.call('pubsub', 'shardnumsub', name)[2]}
  redis.call('SET', KEYS[1], table.concat(counts, ' ')) return counts`;
const COUNT_BUILT = call('EVAL', BUILT, '1', 'a', '7');
const COUNTS: SubscriberCount[] = [
  ['channels', '{a}user:7', 3],
  ['patterns', '{a}user:*', 20],
  ['patterns', 'room:*', 100],
  ['shards', '{a}user:7', 5],
];

test('a script counts the subscribers of a name that it builds, on every node and after a restore', () => {
  const harness = new Harness();
  const many = Array.from({ length: 10_000 }, (_, at): SubscriberCount => ['channels', `other:${at}`, 1]);
  harness.updateSubscribers({ isComplete: true, counts: [...many, ...COUNTS] });
  const copy = restored(snapshotOf(harness.store));
  expect(harness.write(COUNT_BUILT)).toEqual([23, 3, 5, 5]);
  harness.updateSubscribers({ isComplete: false, counts: [['patterns', '{a}user:*', 0]] });
  expect(harness.write(COUNT_BUILT)).toEqual([3, 3, 5, 5]);
  harness.payloads.slice(1).forEach((payload, at) => copy.applyBatch(at + 2, payload));
  for (const store of [copy, harness.follower()])
    expect([storedIn(store), store.bytes, store.digest()]).toEqual([
      '3 3 5 5',
      harness.store.bytes,
      harness.store.digest(),
    ]);
});

test('the table of subscribers counts in the digest, but not as data', () => {
  const harness = new Harness();
  const empty = [0, harness.store.digest()];
  harness.updateSubscribers({ isComplete: true, counts: COUNTS });
  expect(harness.store.bytes).toBe(0);
  expect(harness.store.digest()).not.toBe(empty[1]);
  harness.updateSubscribers(NO_SUBSCRIBERS);
  expect([harness.store.bytes, harness.store.digest()]).toEqual(empty);
});

test('while the table is outdated, PUBSUB counts keys and arguments, and fails for other names', () => {
  const harness = new Harness();
  harness.updateSubscribers({ isComplete: true, counts: COUNTS });
  harness.receivers = RECEIVERS;
  const script =
    "redis.call('SET', 'a', table.concat(redis.call('PUBSUB', 'NUMSUB', KEYS[1], ARGV[1]), ' '))";
  harness.run('EVAL', script, '1', 'a', '{a}user:7');
  expect([storedIn(harness.store), storedIn(harness.follower())]).toEqual([
    'a 7 {a}user:7 0',
    'a 7 {a}user:7 0',
  ]);
  expect(String(harness.write(COUNT_BUILT))).toContain(SUBSCRIBERS_UNKNOWN);
});

test('a transaction across shards commits with the table of its trial', () => {
  const shard = newShard();
  shard.updateSubscribers({ isComplete: true, counts: COUNTS });
  prepare(shard, [COUNT_BUILT]);
  shard.updateSubscribers(NO_SUBSCRIBERS);
  commit(shard);
  expect(storedIn(shard.store)).toBe('23 3 5 5');
});

test('PUBSUB in a script needs its permission and a new format', () => {
  const count = ['EVAL', "return redis.call('PUBSUB', 'NUMSUB', 'a')", '0'];
  const harness = new Harness();
  const countWith = (...rules: string[]): unknown => {
    harness.run('ACL', 'SETUSER', 'ann', 'on', '-@all', '+eval', ...rules);
    return harness.run('kvorum.as', 'ann', ...count);
  };
  for (const rule of ['+pubsub', '+pubsub|numsub', '+@pubsub']) expect(countWith(rule)).toEqual(['a', 0]);
  expect(String(countWith('+@all', '-pubsub|numsub'))).toContain("no permissions to run the 'pubsub|numsub'");
  expect(String(new Harness(FORMAT_OF.subscriberTable - 1).run(...count))).toContain(
    'not allowed from script',
  );
});
