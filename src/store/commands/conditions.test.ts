import { describe, expect, test } from 'vitest';
import { tooNew } from '../encoding/logged.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { callOf } from '../table.ts';
import { eventsOf, Harness } from '../testing/harness.ts';
import { callOfCondition, readOfCondition, rollbackCommand } from './conditions.ts';
import type { Part } from './part-conditions.ts';

const FAILURE = expect.anything();

test.each([
  ['atomic', 'INCR n', 1, true],
  ['atomic', 'INCR list', FAILURE, false],
  ['atomic', 'GET list', FAILURE, false],
  ['preview', 'INCR n', 1, false],
])('kvorum.rollback %s after %s returns all replies, and every node agrees', (mode, line, reply, isKept) => {
  const kv = new Harness(FORMAT_MAX);
  kv.run('RPUSH', 'list', 'a');
  const events = eventsOf(kv.store);
  const rollback = { command: rollbackCommand, args: [rollbackCommand.name, mode] };
  const replies = kv.transaction([callOf(['RPUSH', 'list', 'b']), callOf(line.split(' ')), rollback]);
  expect(replies).toEqual([2, reply, expect.anything()]);
  expect([kv.run('LLEN', 'list'), events.length > 0]).toEqual([isKept ? 2 : 1, isKept]);
  kv.run('SET', 'later', '1');
  const follower = kv.follower();
  for (const key of ['list', 'n', 'later']) expect(follower.version(key)).toBe(kv.store.version(key));
});

test('in an older log, kvorum.rollback atomic ignores a failed read, which followers do not run', () => {
  const kv = new Harness(FORMAT_OF.wholeTransactions - 1);
  const rollback = { command: rollbackCommand, args: [rollbackCommand.name, 'atomic'] };
  const replies = kv.transaction([callOf(['RPUSH', 'list', 'a']), callOf(['GET', 'list']), rollback]);
  expect([replies, kv.run('LLEN', 'list')]).toEqual([[1, FAILURE, 'OK'], 1]);
  expect(kv.follower().digest()).toBe(kv.store.digest());
});

describe('a condition on a part of a key', () => {
  /** Returns whether a write behind the condition is applied, after checking that a follower agrees. */
  function applies(write: string, line: string, format = FORMAT_MAX): boolean {
    const kv = new Harness(format);
    kv.run(...write.split(' '));
    const [of, ...operands] = line.split(' ');
    const condition = callOfCondition({ key: 'k', of: of as Part, comparison: '=', operands });
    kv.transaction([condition, callOf(['SET', 'applied', '1'])]);
    expect(kv.follower().digest()).toBe(kv.store.digest());
    return kv.run('EXISTS', 'applied') === 1;
  }
  const DOCUMENT = 'JSON.SET k $ {"a":[1,1.5,9007199254740993],"b":{"c":"x"}}';

  test.each([
    ['HSET k f 1 g 2', ['field f 1'], ['field f 2', 'field h 1', 'field h ', 'member f 1']],
    ['RPUSH k a b', ['index 0 a', 'index 1 b'], ['index 0 b', 'index 2 b', 'index 2 ']],
    ['ZADD k 1.5 m inf n', ['member m 1.50', 'member n inf'], ['member m 1', 'member o x', 'field m 1.5']],
    [
      DOCUMENT,
      ['path $.b {"c":"x"}', 'path $.a[2] 9007199254740993', 'path $..c "x"'],
      ['path $.a[2] 9007199254740992', 'path $.a[*] 1', 'path $.d null', 'path $[ 1', 'path $.b {'],
    ],
    ['SET k f', ['lease 0'], ['lease 7', 'field f f']],
    ['SET other v', [], ['lease 0', 'field f v']],
  ])('after %s holds only for the value of that part', (write, met, unmet) => {
    expect([...met, ...unmet].filter((line) => applies(write, line))).toEqual(met);
  });

  test('is rejected until the upgrade is finalized, unlike one on a value', () => {
    const errorAt = (of: Part | 'value', version: number) =>
      tooNew(callOfCondition({ key: 'k', of, comparison: '=', operands: ['f', '1'] }), version);
    const { partConditions } = FORMAT_OF;
    expect(errorAt('field', partConditions - 1)).toContain(`needs version ${partConditions} of the cluster`);
    expect([errorAt('field', partConditions), errorAt('value', partConditions - 1)]).toEqual([null, null]);
  });

  test('does not hold in an older log', () => {
    expect(applies('HSET k f 1', 'field f 1', FORMAT_OF.partConditions - 1)).toBe(false);
  });

  test.each([
    ['field', 'hget'],
    ['index', 'lindex'],
    ['member', 'zscore'],
    ['path', 'json.get'],
    ['lease', 'kvorum.lease|of'],
  ] as const)('of the kind %s needs permission for %s', (of, name) => {
    const { args } = callOfCondition({ key: 'k', of, comparison: '=', operands: ['0', 'v'] });
    expect(callOf(readOfCondition(args)).command.name).toBe(name);
  });
});
