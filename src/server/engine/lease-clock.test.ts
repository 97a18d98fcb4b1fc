import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { FORMAT_MAX } from '../../store/entry-format.ts';
import { Harness } from '../../store/testing/harness.ts';
import { systemClock } from '../clock.ts';
import { LeaseClock } from './lease-clock.ts';

let kv: Harness;
let clock: LeaseClock;
/** The ticks of all proposals, in ms. */
let ticks: (number | null)[];

function propose(): void {
  const tick = clock.nextTick();
  ticks.push(tick === null ? null : Number(tick.args[1]) / 1000);
  if (tick !== null) kv.write(tick);
}

/** Lets time pass, with the checks of a leader. */
function lead(ms: number): void {
  for (let left = ms; left > 0; left -= 100) {
    clock.check();
    vi.advanceTimersByTime(100);
  }
}

beforeEach(() => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  kv = new Harness(FORMAT_MAX);
  clock = new LeaseClock(kv.store, { ...systemClock, monotonic: () => Date.now() }, propose);
  ticks = [];
});

function grant(ttl: number): void {
  propose();
  kv.run('KVORUM.LEASE', 'GRANT', `${ttl}`);
  ticks = [];
}

test('an idle leader ticks twice a second and at a deadline, and not without leases', () => {
  lead(2000);
  propose();
  expect(ticks).toEqual([null]);
  grant(1230);
  lead(3000);
  expect(ticks).toEqual([500, 500, 230]);
});

test('a tick never covers time from before the previous proposal, even one without a tick', () => {
  propose();
  vi.advanceTimersByTime(700);
  grant(1000);
  vi.advanceTimersByTime(30);
  propose();
  expect(ticks).toEqual([30]);
});

test('time under another leader does not count, and a stall counts for one second', () => {
  grant(5000);
  clock.leadershipLost();
  vi.advanceTimersByTime(800);
  clock.check();
  vi.advanceTimersByTime(9000);
  propose();
  expect(ticks).toEqual([0, 1000]);
});

test('time stands still while clients are paused', () => {
  grant(5000);
  vi.advanceTimersByTime(40);
  clock.setPaused(true);
  lead(3000);
  clock.setPaused(false);
  vi.advanceTimersByTime(2);
  propose();
  clock.setPaused(true);
  lead(300);
  propose();
  lead(300);
  clock.setPaused(false);
  vi.advanceTimersByTime(7);
  propose();
  expect(ticks).toEqual([42, 0, 7]);
});
