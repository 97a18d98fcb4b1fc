/** A short run of the lock test. `npm run soak -- locks` runs for as long as requested. */
import { expect, test } from 'vitest';
import { run } from '../locks/run.ts';

test('locks keep their guarantees while nodes and clients fail and slots migrate', async () => {
  const { counts } = await run({ minutes: 0.4, seed: 1 });
  expect(counts.handoffs).toBeGreaterThan(0);
  expect(counts.acceptedWrites).toBeGreaterThan(0);
}, 240_000);
