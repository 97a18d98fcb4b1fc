import { expect, test } from 'vitest';
import { Harness } from '../../store/testing/harness.ts';
import { RECENT_MS } from '../activity/limit-log.ts';
import { LOCK_STALL_MS, Stalls } from '../activity/stalls.ts';
import { systemClock } from '../clock.ts';
import { judgeScriptStalls } from './recent-limits.ts';

test.each([
  ['a long script', 'EVAL_RO', LOCK_STALL_MS, 0, '0', true],
  ['a shorter script', 'EVAL', LOCK_STALL_MS - 1, 0, '0', false],
  ['another command', 'SINTER', LOCK_STALL_MS, 0, '0', false],
  ['a script long ago', 'FCALL', LOCK_STALL_MS, RECENT_MS, '0', false],
  ['a script within a chosen limit', 'EVAL', LOCK_STALL_MS, 0, '1000000000', false],
])('whether doctor advises script-compute-limit after %s', (_, command, ms, agoMs, limit, isAdvised) => {
  let now = 0;
  const stalls = new Stalls({ ...systemClock, monotonic: () => now }, null);
  const harness = new Harness();
  harness.run('CONFIG', 'SET', 'script-compute-limit', limit);
  stalls.addRequest(command, {}, ms);
  now += agoMs;
  expect(judgeScriptStalls(stalls, harness.store).map(({ remedy }) => remedy)).toEqual(
    isAdvised ? [expect.stringContaining('set script-compute-limit 300000000 and request-step-limit')] : [],
  );
});
