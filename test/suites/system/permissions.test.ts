/** A short run of the permissions test. `npm run soak -- permissions` runs as many trials as requested. */
import { test } from 'vitest';
import { permissions } from '../../soak/permissions/run.ts';
import { runSoak } from '../../soak/run.ts';

test('no reply violates the ACL rules while they change and a node is frozen, lagging or partitioned', async () => {
  await runSoak(permissions, { seed: 4, rounds: 4, faults: 'freeze,no-inbound,disconnection' });
});
