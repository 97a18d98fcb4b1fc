import { expect, test } from 'vitest';
import { FORMAT_MAX } from '../../../store/entry-format.ts';
import { requestOf } from '../../testing/requests.ts';
import { WriteBatch } from './batch.ts';

test.each([
  [0.25, 100, 250],
  [0.875, 1, 875],
  [0.875, 100, 799],
])(
  'at %d ms, the clock of %i scripts starts at %i µs, so that it stays within the millisecond',
  (fraction, scripts, start) => {
    const batch = Object.assign(new WriteBatch(), { time: 5, format: FORMAT_MAX });
    for (let at = 0; at < scripts; at++)
      for (const line of ['EVAL script 0', 'SET a 1']) batch.add(requestOf(line));
    expect(batch.setClock(5 + fraction)).toBe(5000 + start);
  },
);
