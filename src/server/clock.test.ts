import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { systemClock } from './clock.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test('intervals that start at different times fire together, each at its own rate', () => {
  const start = performance.now();
  const [short, long]: [number[], number[]] = [[], []];
  const stopShort = systemClock.every(100, () => short.push(performance.now() - start));
  vi.advanceTimersByTime(130);
  const stopLong = systemClock.every(200, () => long.push(performance.now() - start));
  vi.advanceTimersByTime(200);
  stopShort();
  stopShort();
  vi.advanceTimersByTime(400);
  stopLong();
  expect(short).toEqual([100, 200, 300]);
  expect(long).toEqual([300, 500, 700]);
  expect(vi.getTimerCount()).toBe(0);
});

test('an interval that is not a multiple of the shared one keeps its exact length', () => {
  const callback = vi.fn<() => void>();
  const stop = systemClock.every(30, callback);
  vi.advanceTimersByTime(100);
  stop();
  expect(callback).toHaveBeenCalledTimes(3);
});
