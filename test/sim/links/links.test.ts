/** `LINK_SEEDS` sets the number of seeds, and `LINK_SEED` the first. */
import { expect, test } from 'vitest';
import { runSeed } from './world.ts';

const FIRST = Number(process.env['LINK_SEED'] ?? 1);
const SEEDS = Array.from({ length: Number(process.env['LINK_SEEDS'] ?? 25) }, (_, at) => FIRST + at);

test.each(SEEDS)(
  'the clients of a gateway get the replies of a node that never fails: seed %i',
  async (seed) => {
    const { expected, received } = await runSeed(seed);
    expect(received).toEqual(expected);
  },
);
