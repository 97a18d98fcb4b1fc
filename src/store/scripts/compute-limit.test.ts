import { expect, test } from 'vitest';
import { allowanceWith } from '../budget.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { call, Harness } from '../testing/harness.ts';

const STOPPED = /more than 1000000 steps outside of commands.*raise script-compute-limit\.$/;

function limited(): Harness {
  const harness = new Harness();
  harness.allowance = allowanceWith(0, 2 ** 30, 2 ** 30);
  expect(harness.run('CONFIG', 'SET', 'script-compute-limit', '1000000')).toBe('OK');
  return harness;
}

test.each([
  'while true do end',
  'local t = {} for i = 1, 60 do t = { t, t } end return t',
  'while true do cjson.encode({ 1.5, 2.5 }) end',
  "while true do redis.call('GET', 'a') for i = 1, 100 do end end",
  "pcall(redis.call, 'NONE') pcall(redis.call) while true do end",
])('script-compute-limit stops a write, which every node rolls back, and a read: %s', (loop) => {
  const harness = limited();
  expect(String(harness.run('EVAL', `redis.call('SET', 'a', 1) ${loop}`, '0'))).toMatch(STOPPED);
  expect(harness.run('GET', 'a')).toBe(null);
  expect(harness.follower().databases.bytes).toBe(harness.store.databases.bytes);
  expect(String(harness.run('EVAL_RO', loop, '0'))).toMatch(STOPPED);
});

test('commands, their arguments and their replies do not count', () => {
  const harness = limited();
  const value = 'x'.repeat(4_000_000);
  harness.run('SET', 'a', value);
  const move = `local value = redis.call('GET', 'a') redis.call('SET', 'b', value)
    for i = 1, 1000 do redis.call('INCR', 'c') end return #value`;
  expect(harness.run('EVAL', move, '0')).toBe(value.length);
});

test('each script has the whole limit, and 0 turns it off', () => {
  const harness = limited();
  const short = call('EVAL', 'for i = 1, 5e4 do end return 1', '0');
  expect(harness.transaction(Array(10).fill(short))).toEqual(Array(10).fill(1));
  harness.run('CONFIG', 'SET', 'script-compute-limit', '0');
  expect(harness.run('EVAL', 'for i = 1, 1e6 do end return 1', '0')).toBe(1);
});

test('after a stopped script, those that were sent at the same time do not run', () => {
  const harness = limited();
  harness.run('EVAL_RO', 'while true do end', '0');
  expect(String(harness.run('EVAL_RO', 'while true do end', '0'))).toContain('BUSY');
});

test('an older format rejects the setting, and ignores one that its shard has copied', () => {
  const harness = new Harness(FORMAT_OF.largeScripts);
  expect(String(harness.run('CONFIG', 'SET', 'script-compute-limit', '1000000'))).toContain('Unknown option');
  harness.store.meta.set('settings', 'script-compute-limit', '1000000');
  expect(harness.run('EVAL', 'for i = 1, 1e6 do end return 1', '0')).toBe(1);
});
