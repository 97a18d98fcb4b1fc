import { AssertionError } from 'node:assert';
import { expect, test } from 'vitest';
import { Model } from './model.ts';
import { RULES } from './shard.ts';

const SEEDS = 100;

test('two-phase commit is strictly serializable, and every cut is consistent', () => {
  const totals = { decisions: 0, reads: 0, resolves: 0, migrations: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { counts } = new Model(seed).run();
    for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += counts[name];
  }
  for (const total of Object.values(totals)) expect(total).toBeGreaterThan(SEEDS);
});

test.for(RULES)('the model fails without the rule that %s', (rule) => {
  expect(() => {
    for (let seed = 1; seed <= 200; seed++) new Model(seed, rule).run();
  }).toThrow(AssertionError);
});
