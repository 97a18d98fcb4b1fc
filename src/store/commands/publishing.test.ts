import { expect, test } from 'vitest';
import { decodeBatch } from '../encoding/batch.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { StateMachine } from '../state-machine.ts';
import { call, eventsOf, Harness, Recorder, restored, snapshotOf } from '../testing/harness.ts';
import { commit, newShard, prepare } from '../testing/participating.ts';

const SCRIPT = `local counts = redis.call('PUBLISH', KEYS[1], '') .. ' ' .. redis.call('SPUBLISH', KEYS[1], '')
  redis.call('SET', KEYS[1], counts) return counts`;
const PUBLISH = call('EVAL', SCRIPT, '1', 'a');
const RECEIVERS = new Map([['a', { plain: 300, sharded: 2 }]]);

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
  shard.receivers = new Map([['a', { plain: 1, sharded: 1 }]]);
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
