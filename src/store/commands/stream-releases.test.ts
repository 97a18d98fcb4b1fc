import { expect, test } from 'vitest';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { KIND } from '../rdb/kinds.ts';
import { Harness, type Reply, restored, snapshotOf } from '../testing/harness.ts';

const BEFORE = FORMAT_OF.releasedEntries - 1;
const run = (harness: Harness, line: string): Reply => harness.run(...line.split(' '));

/** Returns a store with a group that has released entries and no consumer. */
function withReleased(ids = '3 1 2'): Harness {
  const harness = new Harness(FORMAT_MAX);
  for (const id of [1, 2, 3]) run(harness, `XADD s ${id} f v`);
  run(harness, 'XGROUP CREATE s g $');
  run(harness, `XNACK s g FATAL IDS 3 ${ids} FORCE`);
  return harness;
}

test('a snapshot keeps the order of releases', () => {
  const { store } = withReleased();
  const copy = restored(snapshotOf(store));
  expect([copy.digest(), copy.bytes]).toEqual([store.digest(), store.bytes]);
  expect(copy.digest()).not.toBe(withReleased('1 2 3').store.digest());
});

test('a copy has released entries of its own', () => {
  const harness = withReleased();
  const dump = run(harness, 'DUMP s');
  run(harness, 'COPY s t');
  run(harness, 'XNACK t g FAIL IDS 1 3');
  expect(run(harness, 'DUMP s')).toBe(dump);
});

test('DUMP and XINFO use the forms of Redis 8.8 only while entries are released', () => {
  const harness = withReleased();
  const forms = () => [
    String(run(harness, 'DUMP s')).charCodeAt(0),
    /nacked-count,\d+/.exec(String(run(harness, 'XINFO STREAM s FULL')))?.[0],
  ];
  expect(forms()).toEqual([KIND.stream5, 'nacked-count,3']);
  run(harness, 'XAUTOCLAIM s g c 0 0');
  expect(forms()).toEqual([KIND.stream2, undefined]);
});

test.each([
  [BEFORE, [['', '3']], -(2n ** 63n)],
  [FORMAT_MAX, [], 2n ** 63n - 1n],
])('RESTORE and the largest delivery count follow the rules of format %i', (format, consumers, count) => {
  const harness = new Harness(format);
  harness.run('RESTORE', 's', '0', String(run(withReleased(), 'DUMP s')));
  expect(run(harness, 'XPENDING s g')).toEqual([3, '1-0', '3-0', consumers]);
  run(harness, 'XCLAIM s g c 0 1');
  expect(run(harness, 'XPENDING s g - + 1')).toEqual([['1-0', 'c', 0, count]]);
});
