/** Tests each kind of deletion by a script on a full node. */
import { expect, test } from 'vitest';
import { fullOf, loop } from './testing/full-store.ts';

test.each([
  ['UNLINK k#', 1500, 'SET k# <4000>'],
  ['GETDEL k#', 1500, 'SET k# <4000>'],
  ['PEXPIREAT k# 1', 1500, 'SET k# <4000>'],
  ['DEL k#', 1500, 'HSET k# a <4000>'],
  ['JSON.DEL k#', 2500, 'JSON.SET k# $ "<2000>"'],
  ['DEL k#', 12_000, 'SET k# 1'],
  ['HDEL k# a', 5000, 'HSET k# a 1'],
  ['ZREM k m#', 15_000, 'ZADD k # m#'],
  ['LPOP k', 1500, 'RPUSH k <4000>'],
])('a script runs %s %i times after %s', (deletion, count, setUp) => {
  const harness = fullOf(count, setUp);
  expect(harness.runLong(loop(count, deletion))).toBe('done');
  expect(harness.store.size).toBe(0);
});

test('a script lists more keys than its budget allows, and deletes them', () => {
  const harness = fullOf(2200, 'SET <1000># <2000>');
  const script = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end return 1";
  expect(harness.run('EVAL', script, '0')).toBe(1);
  expect(harness.store.size).toBe(0);
});

test('removing elements from too many small collections gets a remedy that works', () => {
  const harness = fullOf(2500, 'HSET k# a <4000> b 1');
  expect(String(harness.runLong(loop(2500, 'HDEL k# b')))).toMatch(
    /not applied\. Split it into smaller requests, or give the nodes a larger --memory\.$/,
  );
  expect(harness.runLong(loop(1400, 'HDEL k# b'))).toBe('done');
});
