import { expect, test } from 'vitest';
import { sha1 } from './scripts/sha1.ts';
import { commandsOf } from './commands/rows.ts';
import { FORMAT_MAX } from './entry-format.ts';
import { estimatedSteps, mayBeSlow } from './estimate.ts';
import { callOf } from './table.ts';
import { Harness } from './testing/harness.ts';

const names = Array.from({ length: 10_000 }, (_, at) => `name:${at}`);
const harness = new Harness(FORMAT_MAX);
harness.run('RPUSH', 'list', ...names);
harness.run('SET', 'text', names.join());
harness.run('SADD', 'set', ...names);
harness.run('HSET', 'hash', ...names);
harness.run('ZADD', 'zset', ...names.flatMap((name) => ['1', name]));
harness.run('JSON.SET', 'json', '$', JSON.stringify(names));

function estimate(...args: string[]): number {
  return estimatedSteps(callOf(args).command, args, harness.store.databases.at(0));
}

test.each(['SET', 'GET', 'INCR', 'HSET', 'LPUSH', 'SADD', 'ZADD', 'XADD', 'DEL', 'MGET'])(
  '%s is not slow',
  (name) => expect(mayBeSlow(callOf([name]))).toBe(false),
);

test('PUBLISH may be slow, because a node can have any number of subscribers', () => {
  expect(mayBeSlow(callOf(['PUBLISH']))).toBe(true);
});

test('a new command may be slow unless its row shows otherwise', () => {
  const row = { name: 'new', arity: 2, summary: '', since: '', complexity: '', run: () => undefined };
  const commands = commandsOf('generic', [
    { ...row, flags: ['readonly'] },
    { ...row, flags: ['readonly', 'fast'] },
    { ...row, flags: ['readonly'], estimate: null },
  ]);
  expect(commands.map((command) => mayBeSlow({ command, args: [] }))).toEqual([true, false, false]);
});

test.each([
  ['HGETALL hash', 'HGETALL none'],
  ['SMEMBERS set', 'SMEMBERS none'],
  ['JSON.GET json', 'JSON.GET none'],
  ['GETEX text', 'GETEX none'],
  ['DUMP zset', 'DUMP none'],
  ['LRANGE list 0 -1', 'LRANGE list 0 9'],
  ['LPOP list 5000', 'LPOP list'],
  ['ZRANGE zset 0 -1', 'ZRANGE zset -10 -1'],
  ['ZRANGE zset 1 1 BYSCORE', 'ZRANGE zset 1 1 BYSCORE LIMIT 0 10'],
  ['ZREMRANGEBYSCORE zset 1 inf', 'ZREMRANGEBYSCORE zset -inf (1'],
  ['ZREMRANGEBYSCORE zset 1 inf', 'ZREMRANGEBYSCORE zset malformed inf'],
  ['ZREMRANGEBYLEX zset - +', 'ZREMRANGEBYLEX zset - [name:1000'],
  [`SSCAN set 0 COUNT 1000 MATCH ${'*'.repeat(2000)}`, 'SSCAN set 0 COUNT 1000'],
  ['SRANDMEMBER set -100000', 'SRANDMEMBER set 10'],
])('%s is estimated far above %s', (slow, fast) => {
  expect(estimate(...slow.split(' '))).toBeGreaterThan(50 * estimate(...fast.split(' ')));
});

test('a script is estimated by its earlier runs', () => {
  const [quick, loop] = ['return 1', 'for i = 1, 1e7 do end'];
  const unknown = estimate('EVAL', quick, '0');
  for (const script of [quick, loop]) harness.run('EVAL', script, '0');
  expect(estimate('EVAL', quick, '0')).toBeLessThan(unknown / 10);
  expect(estimate('EVALSHA', sha1(quick), '0')).toBe(estimate('EVAL', quick, '0'));
  expect(estimate('EVAL', loop, '0')).toBeGreaterThan(unknown);
});

test("a new script's estimate stays the same during the 16 calls that follow its first", () => {
  const estimates = Array.from({ length: 18 }, () => {
    const steps = estimate('EVAL', 'return 2', '0');
    harness.run('EVAL', 'return 2', '0');
    return steps;
  });
  expect(estimates).toEqual([10_000_000, ...Array<number>(16).fill(625_000), 39_063]);
});
