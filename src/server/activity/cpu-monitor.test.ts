import { expect, test } from 'vitest';
import { SHORTAGE_MS } from './cpu-monitor.ts';
import { Stalls } from './stalls.ts';

const DATA_BYTES = 500 * 2 ** 20;
const NOTHING = { usedMs: 0, queuedMs: 0, idleMs: 0, pausedMs: 0, fullCollections: 0 };
const THROTTLED = { usedMs: 250, queuedMs: 750 };

/** Returns a node that has been idle for a while. */
function start() {
  const total = { ...NOTHING };
  const messages: unknown[] = [];
  const clock = {
    monotonic: () => total.usedMs + total.queuedMs + total.idleMs + total.pausedMs,
    waited: () => total.idleMs,
    cpuUsage: () => total,
  };
  const stalls = new Stalls(clock, {
    info: () => {},
    warn: (_fields: unknown, text?: unknown) => messages.push(text),
  });
  const spend = (spent: Partial<typeof NOTHING>): void => {
    for (const [name, value] of Object.entries(spent)) total[name as keyof typeof total] += value;
  };
  const repeat = (times: number, spent: Partial<typeof NOTHING>): void => {
    for (let left = times; left > 0; left--) {
      spend(spent);
      stalls.update();
    }
  };
  repeat(10, { idleMs: 1000 });
  return { stalls, cpu: stalls.cpu, messages, spend, repeat };
}

test('a throttled node expects a stall in proportion to its data, until a while after the shortage', () => {
  const { cpu, repeat } = start();
  repeat(2, THROTTLED);
  expect([cpu.slowdown, cpu.expectedStallMs(DATA_BYTES), cpu.expectedStallMs(0)]).toEqual([4, 20_000, 0]);
  repeat(1, { idleMs: SHORTAGE_MS - 1 });
  expect([cpu.slowdown, cpu.expectedStallMs(DATA_BYTES)]).toEqual([1, 20_000]);
  repeat(1, { idleMs: 1 });
  expect(cpu.expectedStallMs(DATA_BYTES)).toBe(0);
});

test.each([
  ['a pause', 1, { pausedMs: 10_000 }],
  ['a busy core', 10, { usedMs: 800, queuedMs: 200 }],
  ['one throttled second', 1, THROTTLED],
])('%s is not a shortage', (_, times, spent) => {
  const { cpu, repeat } = start();
  repeat(times, spent);
  expect(cpu.expectedStallMs(DATA_BYTES)).toBe(0);
});

test.each([
  [{ usedMs: 900, pausedMs: 990 }, 'this process was paused or swapped out, so entry 7 took 1000 ms'],
  [THROTTLED, 'this process is short of CPU, so entry 7 took 1000 ms'],
  [{ idleMs: 900, usedMs: 1000 }, 'entry 7 blocked this node for 1000 ms'],
])('a stall with %o is logged as "%s"', (spent, message) => {
  const { stalls, spend, messages } = start();
  spend(spent);
  stalls.addEntry(7, 1000);
  expect(messages).toEqual([expect.stringContaining(message)]);
});

test('a full collection is logged only if it coincides with a stall', () => {
  const { stalls, repeat, messages } = start();
  stalls.addEntry(7, 1000);
  repeat(5, { usedMs: 1000, fullCollections: 1 });
  expect(messages.slice(1)).toEqual([expect.stringContaining('garbage collection')]);
});
