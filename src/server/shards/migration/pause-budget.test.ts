import { expect, test } from 'vitest';
import { MOVE } from '../../../store/testing/moving.ts';
import { BLOCKED_MS_MAX, PAUSE_MS_LIMIT_DEFAULT, PauseBudget } from './pause-budget.ts';

const MB = 1_000_000;

/** Each chunk copies `changes` changes, while the source stays 100 changes ahead with this backlog. */
function after(chunks: number, changes: number, bytes: number, pauseMsLimit: number): PauseBudget {
  const budget = new PauseBudget({ ...MOVE, pauseMsLimit });
  const backlog = { bytes, largest: { key: 'queue', bytes } };
  for (let at = 0; at < chunks; at++)
    budget.update({ backlog, lastChange: at * changes + 100 }, at * changes, 0);
  return budget;
}

test('the allowed write pause of a cutover grows if the backlog of changes stays too large', () => {
  expect(after(30, 100, 5 * MB, PAUSE_MS_LIMIT_DEFAULT).bytes).toBeGreaterThan(5 * MB);
});

test('the allowed write pause of a cutover does not grow during the first pass over a large backlog', () => {
  expect(after(100, 1, 5 * MB, PAUSE_MS_LIMIT_DEFAULT).bytes).toBe(4 * MB);
});

test.each([
  [5 * MB, MOVE.pauseMsMax],
  [500 * MB, PAUSE_MS_LIMIT_DEFAULT],
])('a backlog of %i bytes fails a migration whose pause is limited to %i ms', (bytes, limit) => {
  const budget = after(30, 100, bytes, limit);
  expect(budget.bytes).toBeLessThan(bytes);
  expect([budget.hasFailed(BLOCKED_MS_MAX - 1), budget.hasFailed(BLOCKED_MS_MAX)]).toEqual([false, true]);
  expect(`${budget.obstacle} ${budget.remedy}`).toMatch(
    new RegExp(`key of ${bytes} bytes.*--max-pause \\d+`),
  );
});
