/** The memory of scripts beyond the interpreter's base memory. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { meter } from '../base/meter.ts';
import { allowanceFor } from '../budget.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { Harness } from '../testing/harness.ts';

const MIB = 2 ** 20;
/** Holds ARGV[1] MiB, and stores its steps and an address. */
const HOLD = `redis.call('SET', 'started', 1)
  local make, held = loadstring('return {' .. string.rep('nil,', 2048) .. '}'), {}
  for i = 1, 32 * ARGV[1] do held[i] = make() end
  return redis.call('SET', 'seen', os.clock() .. tostring(held[#held]))`;

function withBudget(mib: number, format?: number): Harness {
  const harness = new Harness(format);
  harness.allowance = allowanceFor(0, 0, mib * MIB);
  return harness;
}

test('a script may use the budget of its request, and cannot observe how large that is', () => {
  const [small, large] = [withBudget(100), withBudget(1000)];
  for (const harness of [small, large]) expect(harness.run('EVAL', HOLD, '0', '90')).toBe('OK');
  expect(small.store.digest()).toBe(large.store.digest());
});

test('every node rolls back a script that exceeds its budget, also after a large one', () => {
  const harness = withBudget(100);
  harness.run('EVAL', HOLD, '0', '90');
  harness.run('FLUSHALL');
  expect(String(harness.run('EVAL', HOLD, '0', '125'))).toMatch(/OOM .* not applied.*--memory/);
  expect(harness.run('DBSIZE')).toBe(0);
  expect(harness.follower().digest()).toBe(harness.store.digest());
});

test('the host is told to release the memory of a large script, also of one that was stopped', () => {
  const hook = vi.spyOn(meter, 'afterLargeScript');
  onTestFinished(() => hook.mockRestore());
  for (const mib of ['20', '70', '200']) withBudget(80).run('EVAL', HOLD, '0', mib);
  expect(hook).toHaveBeenCalledTimes(2);
});

test('a script within the base memory runs on a nearly full node', () => {
  expect(withBudget(4).run('EVAL', HOLD, '0', '55')).toBe('OK');
});

test('an entry of an older format has only the base memory', () => {
  const harness = withBudget(1000, FORMAT_OF.largeScripts - 1);
  expect(String(harness.run('EVAL', `string.rep('x', 2^26)`, '0'))).toContain('more than 64 MB of memory');
});

test.each([`cjson.encode(string.rep('\\0', 2^26 + 1))`, `string.rep('x', 2^29)`])(
  'a script is stopped before a string gets too long for V8: %s',
  (script) => {
    expect(String(new Harness().run('EVAL', script, '0'))).toMatch(/a string is too long.*not applied/);
  },
);
