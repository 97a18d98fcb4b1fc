import { expect, test } from 'vitest';
import { LargeArray } from './large-array.ts';

test('has the same elements as an array while it grows and shrinks across chunks', () => {
  const array = new LargeArray<number>();
  let model: number[] = [];
  const expectModel = (): void =>
    expect(Array.from({ length: array.length + 1 }, (_, at) => array.get(at))).toEqual([...model, undefined]);
  for (const length of [13_000, 4096, 4097, 4095, 8192, 0, 9000]) {
    while (model.length < length) array.push(model.push(model.length) - 1);
    const popped = model.splice(length).reverse();
    expect(popped.map(() => array.pop())).toEqual(popped);
    expectModel();
  }
  for (const isKept of [(element: number) => element % 3 > 0, () => false]) {
    array.retain(isKept);
    model = model.filter(isKept);
    expectModel();
  }
  expect([array.pop(), array.length]).toEqual([undefined, 0]);
});
