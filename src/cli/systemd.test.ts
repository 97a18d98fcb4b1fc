import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Notifier } from './systemd.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("a starting node extends systemd's start timeout, and a ready node pings the watchdog even without a leader", () => {
  const sent: string[] = [];
  const notifier = new Notifier((message) => sent.push(message) > 0, 8000);
  const after = (ms: number, obstacle: string | null): string[] => {
    notifier.obstacle = () => obstacle;
    vi.advanceTimersByTime(ms);
    return sent.splice(0);
  };
  const extend = 'EXTEND_TIMEOUT_USEC=60000000';
  expect(after(20_000, 'waiting\nfor n2')).toEqual([
    'STATUS=starting',
    extend,
    'STATUS=waiting for n2',
    extend,
  ]);
  expect(after(100, null)).toEqual(['STATUS=serving', 'READY=1', 'WATCHDOG=1']);
  expect(after(8000, 'no leader').filter((message) => message === 'WATCHDOG=1')).toHaveLength(4);
  notifier.stopping();
  expect(after(8000, null)).toEqual(['STOPPING=1']);
});

test('a slow request extends the start timeout without a turn of the event loop', () => {
  const sent: string[] = [];
  const notifier = new Notifier((message) => sent.push(message) > 0, 60_000);
  vi.clearAllTimers();
  sent.length = 0;
  for (let second = 0; second < 30; second++) {
    vi.advanceTimersByTime(1000);
    notifier.beat();
  }
  expect(sent).toEqual(Array(2).fill('EXTEND_TIMEOUT_USEC=60000000'));
});

test('READY is retried if it could not be sent', () => {
  const send = vi.fn((message: string): boolean => message !== 'READY=1');
  new Notifier(send, Infinity).obstacle = () => null;
  vi.advanceTimersByTime(100_000);
  send.mockClear().mockReturnValue(true);
  vi.advanceTimersByTime(1000);
  expect(send).toHaveBeenCalledWith('READY=1');
});

test('READY is repeated for a while, because systemd before 246 can lose it', () => {
  const sent: string[] = [];
  new Notifier((message) => sent.push(message) > 0, Infinity).obstacle = () => null;
  vi.advanceTimersByTime(45_000);
  expect(sent.splice(0).filter((message) => message === 'READY=1').length).toBeGreaterThan(10);
  vi.advanceTimersByTime(45_000);
  expect(sent).toEqual([]);
});
