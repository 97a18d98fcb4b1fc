import { expect, test } from 'vitest';
import { duration, rate } from '../../../src/console/base/format.ts';

test.each([
  [0, '0/s'],
  [0.01, '<0.1/s'],
  [0.999, '1/s'],
  [2.54, '2.5/s'],
  [19.98, '20/s'],
  [12_345, '12.3K/s'],
])('a rate of %d reads %s', (perSecond, text) => expect(rate(perSecond)).toBe(text));

test.each([
  [0.25, '0.25 ms'],
  [1950, '1.95 s'],
  [59_999, '1 min'],
  [117_000, '1 min 57 s'],
  [599_900, '10 min'],
  [750_100, '13 min'],
  [3_599_000, '1 h'],
  [5_400_000, '1 h 30 min'],
  [129_600_000, '1 d 12 h'],
  [863_999_000, '10 d'],
])('a duration of %d ms reads %s', (ms, text) => expect(duration(ms)).toBe(text));
