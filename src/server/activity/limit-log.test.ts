import { expect, test } from 'vitest';
import { busy, diskFull } from '../errors.ts';
import { judgeLimits } from '../health/recent-limits.ts';
import { LOG_EVERY_MS } from '../logging/log-throttle.ts';
import { ManualClock } from '../testing/clock.ts';
import { LimitLog, RECENT_MS } from './limit-log.ts';

function setUp() {
  const clock = new ManualClock();
  const lines: object[] = [];
  return { clock, lines, log: new LimitLog(clock, { warn: (fields) => lines.push(fields) }) };
}

test('a frequent cause takes one line per interval, and hides no other cause', () => {
  const { clock, lines, log } = setUp();
  for (let at = 0; at < 1000; at++) log.addError(busy(1), { name: `worker${at}` });
  log.addError(diskFull(), { name: 'x'.repeat(1000) });
  clock.pass(3 * LOG_EVERY_MS);
  expect(lines).toMatchObject([
    { limit: 'busy', count: 1, name: 'worker0' },
    { limit: 'disk_full', count: 1, name: 'x'.repeat(128) },
    { limit: 'busy', count: 999, name: 'worker999' },
  ]);
  expect(clock.alarms).toBe(0);
});

test('doctor forgets a cause after an hour, but the metric does not', () => {
  const { clock, log } = setUp();
  for (const name of ['first', 'second']) log.addError(diskFull(), { name });
  clock.pass(5000);
  expect(judgeLimits(log.recent)).toMatchObject([
    { level: 'warning', message: expect.stringMatching(/: 2 times, most recently 5 s ago, name second$/) },
  ]);
  clock.pass(RECENT_MS);
  expect(judgeLimits(log.recent)).toMatchObject([{ level: 'ok' }]);
  log.addError(diskFull(), {});
  expect([log.recent[0]?.count, log.totals.get('disk_full')]).toEqual([1, 3]);
});

test('doctor lists a request that clients often probe, but does not warn of it', () => {
  const { log } = setUp();
  log.addError('ERR REPLICAOF not allowed in cluster mode', {});
  expect(judgeLimits(log.recent)).toMatchObject([
    { level: 'ok', message: expect.stringContaining('REPLICAOF'), remedy: expect.any(String) },
  ]);
});
