/** A short run of the replica test. `npm run soak -- replicas` runs as long as requested. */
import { test } from 'vitest';
import { run } from '../replicas/run.ts';

test('all nodes hold identical data after random commands, while one is restarted or replaced', async () => {
  await run({ seed: 1, scenes: 8, shouldContinue: (rounds) => rounds < 2 });
});
