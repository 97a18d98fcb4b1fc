import { expect, test } from 'vitest';
import { ManualClock } from '../testing/clock.ts';
import { Stalls } from './stalls.ts';

test('stopped requests that are not logged are counted in the next message', () => {
  const clock = new ManualClock();
  const messages: unknown[] = [];
  const stalls = new Stalls(clock, { warn: (_fields: unknown, text?: unknown) => messages.push(text) });
  for (const now of [0, 1, 2, 1000, 2000]) {
    clock.now = now;
    stalls.addRequest('SORT', {}, 3, 'ERR');
  }
  expect(messages).toEqual([
    'SORT was stopped after 3 ms: ERR',
    'SORT was stopped after 3 ms (and 2 more since the last message): ERR',
    'SORT was stopped after 3 ms: ERR',
  ]);
});
