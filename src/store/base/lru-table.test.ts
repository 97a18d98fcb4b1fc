import { expect, test } from 'vitest';
import { LruTable } from './lru-table.ts';

test('keeps its keys in the order of their last use, after any sequence of five operations', () => {
  const [keys, operations] = [3, 6];
  for (let sequence = 0; sequence < operations ** 5; sequence++) {
    const table = new LruTable<number, true>(2, Infinity);
    let model: number[] = [];
    for (let step = 0; step < 5; step++) {
      const operation = Math.floor(sequence / operations ** step) % operations;
      const key = operation % keys;
      model = model.filter((each) => each !== key);
      if (operation >= keys) table.delete(key);
      else {
        if (table.use(key) === undefined) table.add(key, true, 0);
        model = [...model, key].slice(-2);
      }
    }
    expect([...table].map(([key]) => key)).toEqual(model);
  }
});
