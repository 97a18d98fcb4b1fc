/** Short forms of `npm run test:shards`. */
import { onTestFinished, test } from 'vitest';
import { canMount } from '../integration/small-disk.ts';
import { survive } from '../shards/faults.ts';
import { grow } from '../shards/growth.ts';
import { ReleaseBefore } from '../upgrade/release.ts';

const PATIENCE_MS = 300_000;

test('a cluster of the first release grows to three shards and shrinks again, under load', {
  timeout: PATIENCE_MS,
}, async () => {
  const before = await ReleaseBefore.checkOut();
  onTestFinished(() => before.remove());
  await grow({ before, size: 1, keys: 3000, rate: 1100 });
});

test.runIf(canMount())(
  'a handover survives a killed leader, cut links and full disks',
  { timeout: PATIENCE_MS },
  () =>
    survive([
      ['kill', 'released'],
      ['cut', 'accepted'],
      ['full', 'closing'],
    ]),
);
