import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { LruTable } from './base/lru-table.ts';
import { IMAGE_BYTES_MAX, IMAGES_MAX, ScriptBudget } from './script-budget.ts';

test('an entry pays for code unless it is among the most recently used of that entry', async () => {
  const calls = fc.array(fc.option(fc.nat(4), { freq: 8 }), { maxLength: 40 });
  await fc.assert(
    fc.property(calls, (scripts) => {
      const budget = new ScriptBudget();
      let paid = new LruTable<number, true>(IMAGES_MAX, IMAGE_BYTES_MAX);
      let payments = 0;
      budget.spend = () => void payments++;
      for (const script of scripts) {
        if (script === null) {
          budget.renew();
          paid = new LruTable(IMAGES_MAX, IMAGE_BYTES_MAX);
          continue;
        }
        const bytes = (script * IMAGE_BYTES_MAX) / 4;
        const isDue = paid.use(script) === undefined;
        if (isDue) paid.add(script, true, bytes);
        payments = 0;
        budget.payFor(`${script}`, { steps: 1, stopped: false, bytes });
        expect(payments).toBe(Number(isDue));
      }
    }),
  );
});
