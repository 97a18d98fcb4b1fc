import { expect, test } from 'vitest';
import { MicrosecondClock, withFraction } from './microsecond-clock.ts';

const T = 1_790_000_000_000;
const HOUR = 3_600_000;

test('the fraction comes from the monotonic clock, within the millisecond of the wall clock', () => {
  let [wall, steady] = [T, 0.25];
  const clock = withFraction(() => wall, { timeOrigin: T, now: () => steady });
  expect(clock()).toBe(T + 0.25);
  [wall, steady] = [T + HOUR, 1];
  expect(clock()).toBe(T + HOUR);
  steady = 1.5;
  expect(clock()).toBe(T + HOUR + 0.5);
  [wall, steady] = [T - HOUR, 2];
  expect(Math.floor(clock())).toBe(T - HOUR);
});

test('microseconds increase while the clock stands still or is adjusted, and follow it when it is set back', () => {
  const clock = new MicrosecondClock();
  const readings = [T + 0.5, T + 0.5, T - 3, T + 1].map((ms) => clock.read(ms) - T * 1000);
  expect(readings).toEqual([500, 501, 502, 1000]);
  expect([clock.read(T + 1, T * 1000 + 5000), clock.read(T + 1, T * 1000 + 5000)]).toEqual([
    T * 1000 + 5001,
    T * 1000 + 5002,
  ]);
  expect(clock.read(T - HOUR)).toBe((T - HOUR) * 1000);
});
