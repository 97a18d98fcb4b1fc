import { test } from 'vitest';
import { expectEqualCharges, LAYOUT_GROUPS } from '../../support/steps/equal-charges.ts';
import { SEED } from '../../support/seed.ts';

test.each(LAYOUT_GROUPS)('$name cost the same on nodes with different histories', (group) =>
  expectEqualCharges(group, SEED, 12),
);
