import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Harness } from '../../store/testing/harness.ts';
import { StoreEvents } from '../engine/store-events.ts';
import { Turns } from '../http/turns.ts';
import { KeyOrder } from './key-order.ts';
import { KeyWindow } from './key-window.ts';

const keyOf = (number: number): string => `k${String(number).padStart(5, '0')}`;

/** Returns the first keys from `from` on; null if they are not known. */
function firstKeys(sorted: Pick<KeyOrder, 'visit'>, from: string, count: number): string[] | null {
  const keys: string[] = [];
  return sorted.visit(from, (key) => keys.push(key) < count) ? keys : null;
}

test('the first list is served before all keys are sorted, and later ones afterwards', async () => {
  const harness = new Harness();
  for (let number = 0; number < 20_000; number++) harness.run('SET', keyOf(number), 'v');
  const order = new KeyOrder(harness.store, new StoreEvents(harness.store), 0, new Turns());
  const window = order.build({ from: keyOf(500), count: 2 });
  harness.run('DEL', keyOf(500));
  await window;
  harness.run('SET', `${keyOf(501)}a`, 'v');
  expect(order.isBuilt).toBe(false);
  expect(firstKeys(order, keyOf(500), 3)).toEqual([keyOf(501), `${keyOf(501)}a`, keyOf(502)]);
  expect(firstKeys(order, keyOf(499), 1)).toBeNull();
  expect(firstKeys(order, keyOf(1400), 200)).toBeNull();
  // No further call starts the sort.
  while (!order.isBuilt) await nextTurn();
  expect(firstKeys(order, '', Infinity)).toHaveLength(20_000);
});

test('a limited set of keys gives the right keys or none, whatever changes while it is filled', () => {
  const key = fc.string({ unit: fc.constantFrom('\0', 'k', '\xff'), maxLength: 3 });
  const changes = fc.array(fc.tuple(fc.boolean(), key, fc.nat(300)), { maxLength: 40 });
  fc.assert(
    fc.property(
      fc.array(key, { maxLength: 60 }),
      changes,
      key,
      fc.integer({ min: 1, max: 12 }),
      (initial, steps, from, max) => {
        const harness = new Harness();
        const model = new Set(initial);
        for (const each of model) harness.run('SET', each, 'v');
        const sorted = new KeyWindow(harness.store, 0, from, max);
        const fill = (buckets: number): void => {
          for (let left = buckets; left > 0 && !sorted.isComplete; left--) sorted.addBucket();
        };
        for (const [adds, changed, buckets] of steps) {
          fill(buckets);
          harness.runLong(adds ? ['SET', changed, 'v'] : ['DEL', changed]);
          for (const keys of [model, sorted]) void (adds ? keys.add(changed) : keys.delete(changed));
        }
        fill(Infinity);
        const expected = [...model].filter((each) => each >= from).toSorted();
        for (let count = 1; count <= max + 1; count++) {
          const found = firstKeys(sorted, from, count);
          const mustKnow = count <= max - steps.filter(([adds]) => !adds).length;
          if (found !== null || mustKnow) expect(found).toEqual(expected.slice(0, count));
        }
      },
    ),
  );
});
