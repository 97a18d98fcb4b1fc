import { expect, test } from 'vitest';
import { SeenSamples } from './seen-samples.ts';

const IDLE = { reads: 0, writes: 0, refused: 0, commitMs: null, readRoundMs: null, fsyncMs: null };

test("a member's samples outlast its crash and its restart, until they leave the chart", () => {
  const seen = new SeenSamples();
  const agesAt = (now: number, ...ages: number[]): number[] =>
    seen
      .merge(
        'n1',
        ages.map((ageMs) => ({ ...IDLE, ageMs })),
        now,
      )
      .map(({ ageMs }) => ageMs);
  expect(agesAt(0, 500)).toEqual([500]);
  expect(agesAt(2100, 2500, 500)).toEqual([2500, 500]);
  expect(agesAt(12_100)).toEqual([12_500, 10_500]);
  expect(agesAt(22_100, 100)).toEqual([22_500, 20_500, 100]);
  expect(agesAt(312_100)).toEqual([290_100]);
});
