import { expect, test, vi } from 'vitest';
import { Cohort, QUIET_MS_MAX, WAIT_MS_MAX } from './cohort.ts';

function expecting(requests: number, nap = () => {}): Cohort {
  const cohort = new Cohort({ nap });
  cohort.expect(requests);
  return cohort;
}

test('the batch of a single client is never delayed', () => {
  expect(expecting(1).isAwaited(1, 0)).toBe(false);
});

test('time spent writing replies does not count towards the idle timeout that dispatches a batch', () => {
  const cohort = expecting(50);
  expect(cohort.isAwaited(24, 0)).toBe(true);
  expect(cohort.isAwaited(24, 3 * QUIET_MS_MAX)).toBe(true);
  expect(cohort.isAwaited(40, 5 * QUIET_MS_MAX)).toBe(true);
  expect(cohort.isAwaited(45, 6 * QUIET_MS_MAX)).toBe(false);
});

test('dispatches a batch when no more requests arrive, and soon stops waiting for clients that have gone idle', () => {
  const cohort = expecting(50);
  const waits = [];
  for (let batch = 0, now = 0; batch < 12; batch++) {
    const since = now;
    while (cohort.isAwaited(1, now)) now += QUIET_MS_MAX / 4;
    waits.push(now - since);
  }
  expect(waits[0]).toBeGreaterThanOrEqual(QUIET_MS_MAX);
  expect(waits[0]).toBeLessThan(2 * QUIET_MS_MAX);
  expect(waits.at(-1)).toBe(0);
});

test('requests that trickle in delay a batch only for a bounded time', () => {
  const cohort = expecting(1000);
  let looks = 0;
  while (cohort.isAwaited(looks + 1, (looks * WAIT_MS_MAX) / 32)) looks++;
  expect(looks).toBe(32);
});

test('while a batch waits for requests, the thread sleeps only after a poll that finds none, and not when few are missing', () => {
  const nap = vi.fn<() => void>();
  const cohort = expecting(50, nap);
  const naps = [10, 20, 20, 40, 40].map((batched) => {
    cohort.isAwaited(batched, 0);
    return nap.mock.calls.length;
  });
  expect(naps).toEqual([0, 0, 1, 1, 1]);
});
