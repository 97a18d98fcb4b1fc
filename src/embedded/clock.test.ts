import { expect, onTestFinished, test, vi } from 'vitest';
import type { Store } from './index.ts';
import { folder, opened } from './testing/stores.ts';

const NOW = "local t = redis.call('TIME') local now = t[1] * 1000000 + t[2]";
const RECORD = `${NOW} redis.call('RPUSH', 'times', string.format('%.0f', now)) return now`;

/** Returns the times of scripts that write and that read in turn, all in one turn of the event loop. */
function timesIn(store: Store): number[] {
  return Array.from({ length: 200 }, (_, at) =>
    store.execute(at % 2 === 0 ? ['EVAL', RECORD, 0] : ['EVAL_RO', `${NOW} return now`, 0]),
  ) as number[];
}

const increasing = (times: readonly number[]): number[] => [...new Set(times)].sort((a, b) => a - b);

test('TIME in scripts increases, follows the clock within one log entry, and is replayed', async () => {
  const directory = folder();
  const store = await opened({ directory, persistence: 'wal' });
  const times = timesIn(store);
  for (const until = Date.now() + 3; Date.now() < until; );
  const before = Date.now();
  times.push(...timesIn(store));
  expect(times).toEqual(increasing(times));
  expect(times[200]).toBeGreaterThanOrEqual(before * 1000);
  await store.close();
  const reopened = await opened({ directory, persistence: 'wal' });
  const written = times.filter((_, at) => at % 2 === 0).map(String);
  expect(reopened.execute(['LRANGE', 'times', 0, -1])).toEqual(written);
});

test.each(['wal', 'snapshot'] as const)(
  'TIME increases after a restart with an earlier clock: %s',
  async (persistence) => {
    const directory = folder();
    const store = await opened({ directory, persistence });
    const times = timesIn(store).slice(0, -1);
    await store.close();
    const clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - 3_600_000);
    onTestFinished(() => clock.mockRestore());
    times.push(...timesIn(await opened({ directory, persistence })));
    expect(times).toEqual(increasing(times));
  },
);

test('a script late in a turn of the event loop sets expiry times by its own TIME', async () => {
  const store = await opened();
  void store.set('a', '1');
  for (const until = Date.now() + 5; Date.now() < until; );
  const script = `${NOW} redis.call('PEXPIRE', 'a', 9000) return redis.call('PEXPIRETIME', 'a') - now / 1000`;
  expect(store.execute(['EVAL', script, 0])).toBeGreaterThanOrEqual(8998);
});

test('TIME is valid if a test runner has replaced the properties of performance with empty functions', async () => {
  vi.stubGlobal('performance', { timeOrigin() {}, now: () => 0 });
  onTestFinished(() => void vi.unstubAllGlobals());
  const times = timesIn(await opened());
  expect(times).toEqual(increasing(times));
  expect(times[0]! / 1000).toBeCloseTo(Date.now(), -6);
});
