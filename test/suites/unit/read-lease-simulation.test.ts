/** A few seeds of `npm run sim -- --world core --read-lease MODE`. */
import { expect, test } from 'vitest';
import { Coverage } from '../../sim/coverage.ts';
import { replay, run } from '../../sim/simulation.ts';

const SEEDS = 10;
/** Further seeds run only until the situation has occurred. */
const SEEDS_MAX = 100;
const OPTIONS = { steps: 3000, mutation: null, watch: null };

test.each([
  ['bounded', 'leased reads at a deposed leader'],
  ['frozen', 'stale leased reads'],
] as const)('with %s clocks, %s violate no invariant', (readLease, situation) => {
  const total = new Coverage();
  for (let seed = 1; seed <= (total.of(situation) > 0 ? SEEDS : SEEDS_MAX); seed++) {
    const { failure, coverage } = run({ ...OPTIONS, seed, readLease });
    expect(failure, `seed ${seed}`).toBeNull();
    total.add(coverage);
  }
  expect(total.of(situation)).toBeGreaterThan(0);
});

test('replaying the recorded actions reproduces a run with leases', () => {
  const { hash, recording } = run({ ...OPTIONS, seed: 8, readLease: 'frozen' });
  expect(replay(recording, null).hash).toBe(hash);
});
