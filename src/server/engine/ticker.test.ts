import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { Node } from '../../raft/state.ts';
import { systemClock } from '../clock.ts';
import { Ticker } from './ticker.ts';

let node: {
  role: { name: string; heartbeatAt?: number; since?: number; leaseWaitEnd?: number | null };
  electionDeadline: number;
  now: number;
};
let ticker: Ticker;
let ticks: number[];

beforeEach(() => {
  vi.useFakeTimers();
  ticks = [];
  node = { role: { name: 'follower' }, electionDeadline: 1000, now: 0 };
  ticker = new Ticker(Object.assign(node, { options: { heartbeatMs: 100 } }) as Node, systemClock, () => {
    ticks.push((node.now = performance.now()));
    ticker.update();
  });
  ticker.start();
  ticker.update();
});
afterEach(() => {
  ticker.stop();
  vi.useRealTimers();
});

test('a follower whose election is far off ticks once per heartbeat interval, on one timer', () => {
  vi.advanceTimersByTime(350);
  expect(ticks).toEqual([100, 200, 300]);
  expect(vi.getTimerCount()).toBe(1);
});

test('an election deadline gets its own tick, which repeats until the deadline moves', () => {
  node.electionDeadline = 147;
  vi.advanceTimersByTime(199);
  expect(ticks).toEqual([100, 148, 169, 190]);
});

test('a leader needs no tick besides the regular ones for its heartbeats', () => {
  node.role = { name: 'leader', heartbeatAt: 60, since: 0, leaseWaitEnd: null };
  ticker.update();
  vi.advanceTimersByTime(350);
  expect(ticks).toEqual([100, 200, 300]);
});

test('a new leader ticks for its first heartbeat, also if a later tick is pending', () => {
  vi.advanceTimersByTime((node.now = 10));
  ticker.tickBy(90);
  node.role = { name: 'leader', heartbeatAt: 0, since: 10, leaseWaitEnd: null };
  ticker.update();
  vi.advanceTimersByTime(5);
  expect(ticks).toEqual([11]);
});

test('a new leader ticks when it may begin to commit', () => {
  node.role = { name: 'leader', heartbeatAt: 90, leaseWaitEnd: 55 };
  ticker.update();
  vi.advanceTimersByTime(56);
  expect(ticks).toEqual([56]);
});

test('a stopped ticker leaves no timer', () => {
  ticker.tickBy(50);
  ticker.stop();
  ticker.tickBy(0);
  expect(vi.getTimerCount()).toBe(0);
});
