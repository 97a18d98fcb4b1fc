import { expect, test } from 'vitest';
import { Recording } from './recording.ts';

test('a double does not inherit the digits of one that was dropped', () => {
  const recording = new Recording();
  recording.double(1, '1.0');
  recording.double(2, '2.0');
  recording.truncate(1);
  recording.double(3);
  expect([recording.digitsAt(0), recording.digitsAt(1)]).toEqual(['1.0', undefined]);
});
