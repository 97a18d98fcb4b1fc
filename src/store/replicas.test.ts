/** Differences between replicas that random commands in the simulator rarely reveal. */
import { expect, test, vi } from 'vitest';
import { ScriptEngine } from './scripts/engine.ts';
import { call, Harness, Recorder, restored, snapshotOf } from './testing/harness.ts';

test('a hash field expires by the time of the log entry', () => {
  const harness = new Harness();
  harness.run('HSET', 'hash', 'field', 'value');
  harness.run('HPEXPIRE', 'hash', '5000', 'FIELDS', '1', 'field');
  expect(harness.run('HPEXPIRETIME', 'hash', 'FIELDS', '1', 'field')).toEqual([harness.now + 5000]);
  harness.run('HSETEX', 'hash', 'PX', '7000', 'FIELDS', '1', 'other', 'value');
  harness.run('HGETEX', 'hash', 'PX', '9000', 'FIELDS', '1', 'field');
  expect(harness.run('HPEXPIRETIME', 'hash', 'FIELDS', '2', 'other', 'field')).toEqual([
    harness.now + 7000,
    harness.now + 9000,
  ]);
});

test('a snapshot keeps the number of entries that a consumer group has read', () => {
  const harness = new Harness();
  for (const id of ['1-1', '2-1', '3-1']) harness.run('XADD', 'stream', id, 'field', 'value');
  harness.run('XGROUP', 'CREATE', 'stream', 'group', '0');
  harness.run('XREADGROUP', 'GROUP', 'group', 'consumer', 'COUNT', '2', 'STREAMS', 'stream', '>');
  const { command, args } = call('XINFO', 'GROUPS', 'stream');
  const recorder = new Recorder();
  restored(snapshotOf(harness.store)).read(command, args, recorder, harness.now);
  expect(recorder.replies.flat(2).slice(-4)).toEqual(['entries-read', 2, 'lag', 1]);
});

test.each([
  ['a swap of databases', ['SWAPDB', '0', '1']],
  ['the removal of a key', ['DEL', 'key']],
])('a snapshot keeps %s, on which the versions of keys depend', (_, write) => {
  const harness = new Harness();
  harness.store.databases.count = 2;
  harness.run('SET', 'key', 'value');
  const before = harness.store.digest();
  expect(harness.run(...write)).not.toBeInstanceOf(Error);
  expect(harness.store.digest()).not.toBe(before);
  const copy = restored(snapshotOf(harness.store));
  const [original, restoredKeyspace] = [harness.store.databases.at(0), copy.databases.at(0)];
  expect([restoredKeyspace.swappedAt, restoredKeyspace.removals]).toEqual([
    original.swappedAt,
    original.removals,
  ]);
});

test('the size of a Bloom filter does not depend on the logarithm of the processor', () => {
  using log = vi.spyOn(Math, 'log');
  expect(new Harness().run('BF.RESERVE', 'filter', '0.001', '1000')).toBe('OK');
  expect(log).not.toHaveBeenCalled();
});

test('the first script of a process gets the full step limit, whatever ran before it', () => {
  const engine = new ScriptEngine();
  expect(engine.library('while true do end', false, true).stopped).toBe(true);
  expect(engine.script('return 1', true)).toEqual(new ScriptEngine().script('return 1', true));
});
