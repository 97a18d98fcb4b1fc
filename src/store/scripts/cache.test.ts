import { expect, test } from 'vitest';
import { rollbackCommand } from '../commands/conditions.ts';
import { cacheScriptCommand } from '../commands/scripts.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { call, Harness, type Reply, restored, snapshotOf } from '../testing/harness.ts';
import { Moving } from '../testing/moving.ts';
import { sha1 } from './sha1.ts';

const bodyOf = (name: string): string => `return '${name}'`;
const shaOf = (name: string): string => sha1(bodyOf(name));
const exist = (at: Harness, ...names: string[]): Reply => at.run('script', 'exists', ...names.map(shaOf));

function evaluate(at: Harness, ...names: string[]): void {
  for (const name of names) at.run('eval', bodyOf(name), '0');
}

function fill(at: Harness, prefix: string, count: number): void {
  evaluate(at, ...Array.from({ length: count }, (_, each) => prefix + each));
}

test('the least recently used scripts of EVAL are evicted, also after a snapshot, and loaded ones stay', () => {
  const harness = new Harness(FORMAT_MAX);
  harness.run('script', 'load', bodyOf('loaded'));
  evaluate(harness, 'loaded', 'by body', 'by sha', 'unused');
  fill(harness, 'a', 496);
  evaluate(harness, 'loaded later');
  harness.run('script', 'load', bodyOf('loaded later'));
  const copy = restored(snapshotOf(harness.store));
  evaluate(harness, 'by body');
  harness.run('evalsha', shaOf('by sha'), '0');
  fill(harness, 'b', 2);
  harness.write({ command: cacheScriptCommand, args: [cacheScriptCommand.name, bodyOf('copied')] });
  expect(exist(harness, 'loaded', 'by body', 'by sha', 'copied', 'a1')).toEqual([1, 1, 1, 1, 1]);
  expect(exist(harness, 'unused', 'a0')).toEqual([0, 0]);
  expect(harness.store.census).toMatchObject({ scripts: 502, evictedScripts: 2 });
  for (const payload of harness.payloads.slice(copy.appliedIndex))
    copy.applyBatch(copy.appliedIndex + 1, payload);
  expect(copy.digest()).toBe(harness.store.digest());
  harness.run('script', 'flush');
  expect(harness.store.census).toMatchObject({ scripts: 0, evictedScripts: 2 });
});

test('a request that is rolled back neither adds, uses, evicts nor flushes a script', () => {
  const harness = new Harness(FORMAT_MAX);
  const { store } = harness;
  harness.run('script', 'load', bodyOf('loaded'));
  fill(harness, 'a', 500);
  const state = (): unknown => [store.digest(), store.replicated.evalScripts.nextStamp(0)];
  const before = state();
  const reply = harness.transaction([
    call('eval', bodyOf('new'), '0'),
    call('evalsha', shaOf('a0'), '0'),
    call('script', 'load', bodyOf('a1')),
    call('script', 'flush'),
    { command: rollbackCommand, args: [rollbackCommand.name, 'always'] },
  ]);
  expect(reply).toEqual(['new', 'a0', shaOf('a1'), 'OK', 'OK']);
  // The reply may contain the times of the scripts, so those stay used.
  store.replicated.scriptClock.last -= 2;
  expect(state()).toEqual(before);
});

test('the scripts of older formats are not evicted, because they may have been loaded', () => {
  const [old, upgraded] = [new Harness(FORMAT_OF.scriptEviction - 1), new Harness(FORMAT_MAX)];
  fill(old, 'a', 501);
  upgraded.store.replaceWith(restored(snapshotOf(old.store)));
  fill(upgraded, 'b', 501);
  expect(upgraded.store.census.scripts).toBe(1001);
  expect(exist(upgraded, 'a0', 'b0')).toEqual([1, 0]);
});

test('a migration keeps the loaded scripts, and the most recently used ones of both shards', () => {
  const move = new Moving({}, 100_000);
  const { from, to } = move;
  from.run('script', 'load', bodyOf('loaded'));
  evaluate(from, 'source');
  fill(from, 'a', 499);
  from.now = to.now += 1000;
  evaluate(to, 'target');
  move.catchUp();
  evaluate(from, 'source');
  move.finish();
  expect(exist(to, 'loaded', 'source', 'target', 'a0', 'a1')).toEqual([1, 1, 1, 0, 1]);
});

test('EVAL_RO caches its script for the reads of its node, and leaves the replicated state unchanged', () => {
  const harness = new Harness(FORMAT_MAX);
  evaluate(harness, 'first');
  const digest = harness.store.digest();
  harness.run('eval_ro', bodyOf('read'), '0');
  expect(harness.run('evalsha_ro', shaOf('read'), '0')).toBe('read');
  expect(exist(harness, 'read')).toEqual([1]);
  expect(harness.store.digest()).toBe(digest);
  // The other nodes would not find it.
  expect(harness.run('evalsha', shaOf('read'), '0')).not.toBe('read');
  harness.run('script', 'flush');
  expect(exist(harness, 'read')).toEqual([0]);
});
