/** A few seeds of `npm run sim -- shards --workload transactions`. */
import { expect, test } from 'vitest';
import { COVERED } from './transaction-coverage.ts';
import { transactionPlan } from './transactions.ts';
import { simulate } from './world.ts';

const SEEDS = 6;

test('transactions across shards are strictly serializable and unlock their slots under faults', async () => {
  const situations: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { failure, counts } = await simulate(seed, transactionPlan(seed));
    expect(failure, `seed ${seed}`).toBeNull();
    situations.push(...counts.keys());
  }
  expect(situations).toContain(`${COVERED}commit in 2 shards`);
  expect(situations).toContain(`${COVERED}prepare finished by a resolver`);
}, 60_000);
