/** A short run of the permissions test. `npm run soak -- permissions` runs as many trials as requested. */
import { test } from 'vitest';
import { run } from '../permissions/run.ts';

test('no reply violates the ACL rules while they change and a node is frozen, lagging or partitioned', async () => {
  await run({ seed: 4, tries: 4, disturbances: ['frozen', 'behind', 'cut off'] });
});
