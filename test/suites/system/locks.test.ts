/** A short run of the lock test. `npm run soak -- locks` runs for as long as requested. */
import { expect, test } from 'vitest';
import { locks } from '../../soak/locks/run.ts';
import { runSoak } from '../../soak/run.ts';

test('locks keep their guarantees while nodes and clients fail and slots migrate', async () => {
  const { counts } = await runSoak(locks, { minutes: 0.4 });
  expect(counts.get('handoffs')).toBeGreaterThan(0);
  expect(counts.get('acceptedWrites')).toBeGreaterThan(0);
}, 240_000);
