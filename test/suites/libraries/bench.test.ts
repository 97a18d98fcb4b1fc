/** Runs the benchmarks that need libraries at a tiny size. The values of their figures are not checked. */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { run } from '../../support/processes.ts';

test('the benchmark of applications reports the load and the round trips of each', async () => {
  const program = join(import.meta.dirname, '../../../bench/applications/main.ts');
  const tiny = '--callers 2 --rounds 1 --seconds 0.01 --warm-up 0.01 --round-trips 0 --long-round-trip 2';
  const printed = await run(process.execPath, [program, ...tiny.split(' ')]);
  for (const name of ['BullMQ', 'list queue', 'rate limiter', 'sessions']) {
    expect(printed).toMatch(new RegExp(`${name} \\| kvorum, leader \\| 2 \\| \\d`));
    expect(printed).toMatch(new RegExp(`${name} \\| [\\d.]+ \\| [\\d.]+ \\|`));
  }
});

test('the benchmark of durable jobs reports a steady flow and a backlog', async () => {
  const program = join(import.meta.dirname, '../../../bench/durable-jobs/main.ts');
  const printed = await run(process.execPath, [
    program,
    ...'--callers 5 --jobs 20 --rounds 1 --warm-up 0.01'.split(' '),
  ]);
  expect(printed).toMatch(/\| kvorum +\| \d/);
});
