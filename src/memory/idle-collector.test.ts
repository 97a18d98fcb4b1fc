import { expect, onTestFinished, test, vi } from 'vitest';
import { collect, collectSoon, heapUse } from './heap.ts';
import { collectWhenIdle } from './idle-collector.ts';

vi.mock('./heap.ts', () => ({ collect: vi.fn(), collectSoon: vi.fn(), heapUse: vi.fn() }));

const MIB = 2 ** 20;

test.each([
  { heldSeconds: 0, collections: 1, resident: 100 },
  { heldSeconds: 20, collections: 4, resident: 100 },
  { heldSeconds: Infinity, collections: 6, resident: 250 },
])('runs $collections collections when deleted data stays reachable for $heldSeconds s', (given) => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks().resetAllMocks());
  let resident = 250;
  vi.spyOn(process, 'cpuUsage').mockReturnValue({ user: 0, system: 0 });
  vi.spyOn(process.memoryUsage, 'rss').mockImplementation(() => resident * MIB);
  vi.mocked(collect).mockImplementation(() => {
    if (Date.now() >= given.heldSeconds * 1000) resident = 100;
  });
  const data = { bytes: 150 * MIB, packedBytes: 0 };
  collectWhenIdle(data);
  data.bytes = 0;
  vi.advanceTimersByTime(3_600_000);
  expect([vi.mocked(collect).mock.calls.length, resident]).toEqual([given.collections, given.resident]);
});

test.each([
  { added: 60, heap: 30, blocking: 0, incremental: 0 },
  { added: 70, heap: 30, blocking: 1, incremental: 0 },
  { added: 70, heap: 100, blocking: 0, incremental: 1 },
])('after a load of $added MiB with a heap of $heap MiB, collects once at most', (given) => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks().resetAllMocks());
  vi.spyOn(process, 'cpuUsage').mockReturnValue({ user: 0, system: 0 });
  vi.spyOn(process.memoryUsage, 'rss').mockReturnValue(250 * MIB);
  vi.mocked(heapUse).mockReturnValue({ used: given.heap * MIB, pages: 0, young: 0 });
  const data = { bytes: 0, packedBytes: 0 };
  collectWhenIdle(data);
  data.bytes = given.added * MIB;
  vi.advanceTimersByTime(3_600_000);
  expect(collect).toHaveBeenCalledTimes(given.blocking);
  expect(collectSoon).toHaveBeenCalledTimes(given.incremental);
});

test.each([
  { busySeconds: 4, percentAfter: 2, collections: 1 },
  { busySeconds: 0, percentAfter: 2, collections: 0 },
  { busySeconds: 4, percentAfter: 8, collections: 0 },
])('after $busySeconds s of load and at $percentAfter % of a core, collects $collections times', (given) => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks().resetAllMocks());
  const percent = () => (Date.now() <= given.busySeconds * 1000 ? 100 : given.percentAfter);
  vi.spyOn(process, 'cpuUsage').mockImplementation(() => ({ user: 20_000 * percent(), system: 0 }));
  vi.spyOn(process.memoryUsage, 'rss').mockImplementation(() => (Date.now() === 0 ? 100 : 160) * MIB);
  collectWhenIdle({ bytes: 0, packedBytes: 0 });
  vi.advanceTimersByTime((given.busySeconds + 58) * 1000);
  expect(collect).not.toHaveBeenCalled();
  vi.advanceTimersByTime(4000);
  expect(collect).toHaveBeenCalledTimes(given.collections);
  vi.advanceTimersByTime(3_600_000);
  expect(collect).toHaveBeenCalledTimes(given.collections);
});

test('collects after the load of a follower, which takes little CPU and only regrows the young generation', () => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks().resetAllMocks());
  const percent = () => (Date.now() <= 16_000 ? 8 : 1);
  vi.spyOn(process, 'cpuUsage').mockImplementation(() => ({ user: 20_000 * percent(), system: 0 }));
  vi.spyOn(process.memoryUsage, 'rss').mockImplementation(() => (Date.now() === 0 ? 135 : 148) * MIB);
  collectWhenIdle({ bytes: 0, packedBytes: 0 });
  vi.advanceTimersByTime(3_600_000);
  expect(collect).toHaveBeenCalledTimes(1);
});
