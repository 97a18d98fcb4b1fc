import { expect, test } from 'vitest';
import { simulateCrashLoops } from './world.ts';

test.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'nodes get out of the crash loops of seed %i with equal data',
  async (seed) => {
    const { failure, trace } = await simulateCrashLoops(seed);
    expect(failure, trace.join('\n')).toBeNull();
  },
);
