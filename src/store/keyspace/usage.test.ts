import { expect, test } from 'vitest';
import { UsageClock } from './usage.ts';

const MINUTE = 60_000;
/** Any time that is not close to a limit. */
const NOW = 1_700_000_000_000;

test('reports the idle time in seconds, even when the clock wraps around', () => {
  const clock = new UsageClock();
  const round = 60 * 139_810 * 1000;
  for (const start of [NOW, Math.ceil(NOW / round) * round - 2000]) {
    clock.now = start;
    const usage = clock.first();
    for (const seconds of [0, 1, 59, 60, 3600, 86_400]) {
      clock.now = start + 1000 * seconds;
      expect(clock.idleSeconds(usage)).toBe(seconds);
      expect(clock.idleSeconds(clock.next(usage))).toBe(0);
    }
  }
});

test('the idle time of an unused key starts again after 96 days', () => {
  const clock = new UsageClock();
  clock.now = NOW;
  const usage = clock.first();
  const idleDays = [96, 97, 100].map((days) => {
    clock.now = NOW + days * 24 * 60 * MINUTE;
    return Math.round(clock.idleSeconds(usage) / 86_400);
  });
  expect(idleDays).toEqual([96, 0, 3]);
});

test('treats a last access slightly in the future as zero idle time', () => {
  const clock = new UsageClock();
  for (const now of [NOW, Math.floor(NOW / MINUTE) * MINUTE]) {
    clock.now = now;
    const usage = clock.first();
    for (const ms of [1, 1000, MINUTE, 60 * MINUTE]) {
      clock.now = now - ms;
      expect([clock.idleSeconds(usage), clock.frequency(usage)]).toEqual([0, 5]);
    }
  }
});

test('the frequency counter grows logarithmically with the number of accesses', () => {
  const clock = new UsageClock();
  clock.now = NOW;
  let usage = clock.first();
  const after = new Map<number, number>();
  for (let uses = 0; uses <= 1_000_000; uses++) {
    if ([0, 100, 1000, 100_000, 1_000_000].includes(uses)) after.set(uses, clock.frequency(usage));
    usage = clock.next(usage);
  }
  // The expected counters (10, 18, 142 and 255) are those that Redis measured for an `lfu-log-factor` of 10.
  expect(after.get(0)).toBe(5);
  expect(Math.abs(after.get(100)! - 10)).toBeLessThan(5);
  expect(Math.abs(after.get(1000)! - 18)).toBeLessThan(8);
  expect(Math.abs(after.get(100_000)! - 142)).toBeLessThan(25);
  expect(after.get(1_000_000)).toBe(255);
});

test('the frequency counter decays by one for each idle minute', () => {
  const clock = new UsageClock();
  clock.now = NOW;
  const usage = clock.first();
  clock.now = NOW + 2 * MINUTE;
  expect(clock.frequency(usage)).toBe(3);
  const again = clock.next(usage);
  expect([3, 4]).toContain(clock.frequency(again));
  clock.now = NOW + 100 * MINUTE;
  expect(clock.frequency(again)).toBe(0);
});

test('the access time and frequency of a key fit into a small integer, which V8 stores without an allocation', () => {
  const clock = new UsageClock();
  for (let day = 0; day < 200; day++) {
    clock.now = NOW + day * 24 * 60 * MINUTE;
    const usage = clock.next(clock.first());
    expect(usage).toBeGreaterThanOrEqual(0);
    expect(usage).toBeLessThan(2 ** 31);
  }
});
