/** Compares numbers in Lua and the text of scores with the recorded replies of Redis 8.8. */
import { expect, test } from 'vitest';
import { JsonReply } from '../../../src/server/json/json-reply.ts';
import { FORMAT_MAX } from '../../../src/store/entry-format.ts';
import { Harness } from '../../../src/store/testing/harness.ts';
import { InProcess } from '../../differential/in-process.ts';
import { numberCases, recordedReplies } from '../../differential/number-cases.ts';

const recorded = recordedReplies();

test.each(numberCases().map((each, at) => ({ ...each, at })))('as in Redis: $title', ({ commands, at }) => {
  const store = new InProcess(3, 0, FORMAT_MAX);
  const replies = commands.map((args) => store.run({ kind: 'command', connection: 0, args }));
  expect(replies).toEqual(recorded[at]);
});

test('the exponent of an infinity does not depend on the scripts that a node has run before', () => {
  const harness = new Harness();
  harness.run('EVAL_RO', 'return math.frexp(2^77)', '0');
  expect(harness.run('EVAL', 'local _, exponent = math.frexp(1/0) return exponent', '0')).toBe(0);
});

test('a library loads the same in every format, and its functions follow the format of their call', () => {
  const library = `#!lua name=numbers
    local loaded = ('aaa'):gsub('a', 'b', 2^32 + 1)
    redis.register_function('f', function() return {loaded, (('aaa'):gsub('a', 'b', 2^32 + 1))} end)`;
  const results = [13, 12, 13].map((format) => {
    const harness = new Harness(format);
    harness.run('FUNCTION', 'LOAD', library);
    return harness.run('FCALL', 'f', '0');
  });
  expect(results).toEqual([
    ['aaa', 'baa'],
    ['aaa', 'aaa'],
    ['aaa', 'baa'],
  ]);
});

test('a score in JSON has all digits of an integer', () => {
  const reply = new JsonReply();
  const scores = [1_008_923_625_979_052_032n, -(2n ** 62n), 5n];
  reply.array(scores.length);
  for (const score of scores) reply.double(Number(score));
  expect(JSON.stringify(reply.result)).toBe(`[${scores.join()}]`);
});
