import { expect, test } from 'vitest';
import { Catalogue, nameOf } from './catalogue.ts';
import { completeTimeOf } from './complete-time.ts';

test('parsing a long listing yields to the event loop many times', async () => {
  const names = Array.from({ length: 10_000 }, (_, at) =>
    nameOf({ kind: 'log', first: at, last: at, time: at }),
  );
  let turns = 0;
  let counter = setImmediate(function count() {
    turns += 1;
    counter = setImmediate(count);
  });
  const { logs } = await Catalogue.of(names, null);
  clearImmediate(counter);
  expect(logs).toHaveLength(names.length);
  expect(turns).toBeGreaterThanOrEqual(9);
});

test('a backup that is newer than its log does not extend the complete time of several shards', async () => {
  const files = (time: number) => [
    nameOf({ kind: 'backup', first: 1, last: 1, time: 1000 }),
    nameOf({ kind: 'log', first: 2, last: 5, time }),
  ];
  const newest = nameOf({ kind: 'backup', first: 1, last: 5, time: 2010 });
  const one = await Catalogue.of([...files(2000), newest], null);
  const other = await Catalogue.of(files(3000), null);
  expect([completeTimeOf([one]), completeTimeOf([one, other])]).toEqual([2010, 2000]);
});
