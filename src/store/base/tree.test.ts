import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { meter, PROGRESS_STEPS } from './meter.ts';
import { Tree } from './tree.ts';

const numbers = (): Tree<number> => new Tree((a, b) => a - b);

/** Operations that are applied to both a tree and an array. */
const steps = fc.array(
  fc.record({
    what: fc.constantFrom('insert', 'insert', 'push', 'unshift', 'delete', 'deleteRange', 'replace', 'fork'),
    where: fc.double({ min: 0, max: 1, noNaN: true, maxExcluded: true }),
    /** Part of the remaining elements that a range covers. Mostly small, so that some elements remain. */
    part: fc.oneof(fc.double({ min: 0, max: 0.1, noNaN: true }), fc.double({ min: 0, max: 1, noNaN: true })),
  }),
  { maxLength: 400, size: 'max' },
);

test('operations by index match an array, and do not affect copy-on-write forks', async () => {
  await fc.assert(
    fc.property(steps, fc.integer({ min: 0, max: 3000 }), (history, initial) => {
      const tree = new Tree<number>();
      const array: number[] = [];
      for (let at = 0; at < initial; at++) {
        tree.push(at);
        array.push(at);
      }
      let next = initial;
      const forks: { tree: Tree<number>; array: number[] }[] = [];
      for (const { what, where, part } of history) {
        const at = Math.floor(where * array.length);
        next++;
        if (what === 'insert') {
          tree.insertAt(at, next);
          array.splice(at, 0, next);
        } else if (what === 'push') {
          tree.push(next);
          array.push(next);
        } else if (what === 'unshift') {
          tree.insertAt(0, next);
          array.unshift(next);
        } else if (what === 'deleteRange') {
          const length = Math.floor(part * (array.length - at));
          tree.deleteRange(at, at + length);
          array.splice(at, length);
        } else if (what === 'fork') forks.push({ tree: tree.fork(), array: array.slice() });
        else if (array.length > 0 && what === 'delete') {
          expect(tree.deleteAt(at)).toBe(array.splice(at, 1)[0]);
        } else if (array.length > 0) {
          tree.replaceAt(at, next);
          array[at] = next;
        }
        expect(tree.size).toBe(array.length);
        expect(tree.at(at)).toBe(array[at]);
      }
      for (const { tree: one, array: other } of [{ tree, array }, ...forks]) {
        expect(one.slice()).toEqual(other);
        const [from, to] = [Math.floor(other.length / 3), Math.floor((2 * other.length) / 3)];
        expect(one.slice(from, to)).toEqual(other.slice(from, to));
        const backwards: number[] = [];
        one.visitBackwards(from, to, (element) => void backwards.push(element));
        expect(backwards).toEqual(other.slice(from, to).reverse());
      }
    }),
    { numRuns: 60 },
  );
});

test('ordered operations match a sorted set', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.boolean(), fc.integer({ min: 0, max: 2000 })), { maxLength: 4000, size: 'max' }),
      (history) => {
        const tree = numbers();
        const set = new Set<number>();
        for (const [puts, value] of history) {
          if (puts) expect(tree.put(value)).toBe(set.has(value) ? value : undefined);
          else expect(tree.delete(value)).toBe(set.has(value) ? value : undefined);
          if (puts) set.add(value);
          else set.delete(value);
        }
        const sorted = [...set].sort((a, b) => a - b);
        expect(tree.slice()).toEqual(sorted);
        for (const probe of [0, 7, 500, 1999, 3000]) {
          const before = sorted.filter((value) => value < probe).length;
          expect(tree.rank(probe)).toBe(before);
          expect(tree.countBefore((value) => value >= probe)).toBe(before);
          expect(tree.countBeforeUncached((value) => value >= probe, Number)).toBe(before);
          expect(tree.get(probe)).toBe(set.has(probe) ? probe : undefined);
        }
      },
    ),
    { numRuns: 30 },
  );
});

describe('a tree that grows at one end', () => {
  test.each(['push', 'unshift'] as const)(
    'is filled with %s and emptied from the other end in order',
    (end) => {
      const tree = new Tree<number>();
      for (let at = 0; at < 20_000; at++) tree.insertAt(end === 'push' ? tree.size : 0, at);
      expect(tree.at(end === 'push' ? 12_345 : 19_999 - 12_345)).toBe(12_345);
      for (let at = 0; at < 20_000; at++) expect(tree.deleteAt(end === 'push' ? 0 : tree.size - 1)).toBe(at);
      expect([tree.size, tree.slice(), tree.at(0)]).toEqual([0, [], undefined]);
    },
  );
});

test('a visit stops when the callback returns false', () => {
  const tree = numbers();
  for (let at = 0; at < 1000; at++) tree.push(at);
  const seen: number[] = [];
  tree.visit(100, 1000, (element) => seen.push(element) < 3);
  tree.visitBackwards(100, 1000, (element) => seen.push(element) < 6);
  expect(seen).toEqual([100, 101, 102, 999, 998, 997]);
});

test('deleteRange works for trees and ranges of various sizes', () => {
  for (const size of [1, 63, 64, 65, 1000, 5000]) {
    for (const [from, to] of [
      [0, size],
      [0, size >> 1],
      [size >> 1, size],
      [size >> 2, size - (size >> 2)],
      [size >> 1, size >> 1],
      [1, size],
      [0, size - 1],
    ] as const) {
      if (from > to) continue;
      const tree = numbers();
      const array = Array.from({ length: size }, (_, at) => at);
      for (const element of array) tree.push(element);
      const fork = tree.fork();
      tree.deleteRange(from, to);
      const rest = array.toSpliced(from, to - from);
      expect(tree.slice()).toEqual(rest);
      for (const element of array) tree.put(element);
      expect(tree.slice()).toEqual(array);
      expect(fork.slice()).toEqual(array);
    }
  }
});

test.each([
  ['emptied', (at: number): boolean => at < 64 || (at >= 192 && at < 320) || at >= 8192],
  ['merged', (at: number): boolean => at % 10 === 3],
])('lookups work after leaves and branches were %s', (_what, stays) => {
  const tree = numbers();
  for (let at = 0; at < 10_000; at++) tree.push(at);
  for (let at = 9_999; at >= 0; at--) if (!stays(at)) expect(tree.delete(at)).toBe(at);
  const rest = Array.from({ length: 10_000 }, (_, at) => at).filter(stays);
  expect(tree.slice()).toEqual(rest);
  for (const [rank, element] of rest.entries()) {
    expect(tree.get(element)).toBe(element);
    expect(tree.rank(element)).toBe(rank);
  }
  for (let at = 0; at < 10_000; at++) tree.put(at);
  expect(tree.slice()).toEqual(Array.from({ length: 10_000 }, (_, at) => at));
});

test.each([
  ['even', (value: number): number => value],
  ['skewed', (value: number): number => 1.05 ** value],
  ['repeated', (value: number): number => Math.floor(value / 150) || -Infinity],
])('with %s keys, every element is found in a three-level tree and in its fork', (_what, keyOf) => {
  const tree = new Tree<number>((a, b) => a - b, keyOf);
  const all = Array.from({ length: 20_011 }, (_, at) => at);
  const shuffled = all.map((at) => (at * 7919 + 5000) % all.length);
  for (const value of shuffled) tree.put(value);
  const fork = tree.fork();
  tree.deleteRange(3000, 9000);
  for (const value of shuffled) if (value % 5 !== 0) tree.delete(value);
  expect(tree.slice()).toEqual(all.toSpliced(3000, 6000).filter((value) => value % 5 === 0));
  for (const value of shuffled) tree.put(value);
  for (const each of [tree, fork])
    expect(all.filter((at) => each.get(at) !== at || each.rank(at) !== at || each.at(at) !== at)).toEqual([]);
});

test('an insertion is correct even if the progress hook searches another tree', () => {
  const [tree, other] = [new Tree<number>((a, b) => a - b), new Tree<number>()];
  other.push(0);
  const { onProgress } = meter;
  meter.onProgress = () => void other.at(0);
  onTestFinished(() => void (meter.onProgress = onProgress));
  const numbers = Array.from({ length: 1000 }, (_, at) => at);
  for (const number of numbers) {
    // Makes the insertion's own step call the hook.
    meter.progress(PROGRESS_STEPS);
    meter.progress(PROGRESS_STEPS - 1);
    tree.put(number);
  }
  expect(tree.slice()).toEqual(numbers);
});
