import { test } from 'vitest';
import { ALL_GROUPS, expectEqualCharges } from '../../support/steps/equal-charges.ts';
import { SEED } from '../../support/seed.ts';

const SEEDS = Number(process.env['KVORUM_CHARGES_SEEDS'] ?? 1);

test.each(ALL_GROUPS)(
  'random commands of the group $name cost the same on nodes with different histories',
  (group) => {
    for (let at = 0; at < SEEDS; at++) expectEqualCharges(group, SEED + at, 150);
  },
  SEEDS * 60_000,
);
