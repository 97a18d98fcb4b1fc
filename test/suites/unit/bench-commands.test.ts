import { expect, test } from 'vitest';
import { allCases, NOT_REPEATABLE, ROWS } from '../../../bench/commands/cases.ts';
import { reportOf } from '../../../bench/commands/report.ts';

const cases = allCases();

test('every command has a case in the benchmark, or a reason to have none', () => {
  const measured = new Set(cases.flatMap(({ commands }) => commands.map(({ name }) => name)));
  const others = ROWS.map(({ name }) => name).filter((name) => !measured.has(name));
  expect(others.toSorted()).toEqual([...NOT_REPEATABLE.keys()].toSorted());
});

test('the report lists slow commands, those that grow faster than in Redis, and those without a ratio', () => {
  const measured = (title: string, ...costs: [kvorum: number | string, redis: number][]) => ({
    case: cases.find((each) => each.title === title)!,
    bySize: new Map(costs.map(([kvorum, redis], at) => [at, { kvorum, redis }])),
  });
  const results = [
    measured('RANDOMKEY', [9, 1], [9, 1]),
    measured('BITCOUNT bits', [9, 1], [900, 100]),
    measured('BLPOP list 1', [99, 1], [99, 1]),
    measured('LLEN list', [1, 1], [5, 1]),
    measured('DBSIZE', ['ERR no', 1]),
  ];
  const [, above, serial, growing, , gaps] = reportOf(results, [0, 1], {
    listsAll: false,
    isComplete: true,
  }).split('## ');
  const titles = (section = ''): unknown => section.match(/(?<=^\| )[A-Z]+/gm);
  expect([above, serial, growing].map(titles)).toEqual([['RANDOMKEY'], ['BLPOP'], ['LLEN']]);
  expect(gaps).toContain('Not measured: ERR no: DBSIZE');
  expect(gaps).toMatch(/HAS NO CASE: get, /);
});
