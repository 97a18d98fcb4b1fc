import { expect, test } from 'vitest';
import { systemClock } from '../../clock.ts';
import { TimeBudget } from './time-budget.ts';

test('the pause after a slice is long only if a request was stopped', () => {
  const pauses: number[] = [];
  let stops = 0;
  const after = (ms: number, callback: () => void) => (pauses.push(ms), callback(), () => {});
  const budget = new TimeBudget(
    { ...systemClock, after, soon: (callback) => callback() },
    () => {},
    () => stops,
  );
  for (const [ms, stopped] of [
    [500, 0],
    [500, 1],
    [9000, 0],
    [9000, 1],
  ] as const) {
    stops += stopped;
    budget.spend(ms);
  }
  expect(pauses).toEqual([50, 500, 100, 2000]);
});
