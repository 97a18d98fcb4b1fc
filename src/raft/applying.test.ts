import { expect, test } from 'vitest';
import { Trio } from './testing/trio.ts';

test('nothing is applied during a pause, and reads wait for it to end', () => {
  const trio = Trio.ledBy('a');
  trio.feed('a', { type: 'applyPaused', entryMs: 0 });
  trio.propose('a', 'x');
  trio.propose('a', 'y');
  trio.feed('a', { type: 'read', id: 1 });
  expect([trio.values('a'), trio.reported('a', 'readReady')]).toEqual([[], []]);
  trio.feed('a', { type: 'applyMore' });
  expect(trio.values('a')).toEqual(['x', 'y']);
  expect(trio.reported('a', 'readReady')).toEqual([{ type: 'readReady', ids: [1] }]);
});

test('a backlog that exceeds the cache is dropped from memory, and read from disk when its turn comes', () => {
  const trio = new Trio(undefined, { cacheBytes: 1000 });
  trio.elect('a');
  trio.feed('b', { type: 'applyPaused', entryMs: 0 });
  const values = Array.from({ length: 100 }, (_, at) => `value ${at}`);
  for (const value of values) trio.propose('a', value);
  trio.pass(200);
  const { log } = trio.node('b');
  expect(log.lastIndex - log.cacheFirst).toBeLessThan(15);
  trio.feed('b', { type: 'applyMore' });
  expect(trio.values('b')).toEqual(values);
});
