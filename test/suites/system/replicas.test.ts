/** A short run of the replica test. `npm run soak -- replicas` runs as long as requested. */
import { test } from 'vitest';
import { replicas } from '../../soak/replicas/run.ts';
import { runSoak } from '../../soak/run.ts';

test('all nodes hold identical data after random commands, while one is restarted', async () => {
  await runSoak(replicas(8), { rounds: 2, faults: 'shutdown', faultMs: 0 });
});
