import { expect, test } from 'vitest';
import { Ranking } from './ranking.ts';

test('an item that becomes frequent late comes first, although few rows are kept', () => {
  const ranking = new Ranking<null>('count');
  for (let at = 0; at < 1000; at++) ranking.add(`early${at}`, null, 10, 0);
  for (let at = 0; at < 100_000; at++) ranking.add(at % 200 === 0 ? 'late' : `once${at}`, null, 1, 0);
  const rows = ranking.top(Infinity);
  expect(rows.length).toBeLessThanOrEqual(1024);
  expect(rows[0]?.id).toBe('late');
  expect(rows[0]?.count).toSatisfy((count: number) => count > 450 && count <= 500);
});
