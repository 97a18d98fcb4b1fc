/**
 * Changes users and permissions while a node is frozen, lagging, partitioned, restarted or joining, and
 * clients of all kinds send requests to it.
 *
 *   npm run soak -- permissions [--tries 1000] [--seed 1] [--only frozen,behind]
 *
 * If a reply violates the rules in force, the run exits with code 1 and keeps the directories and logs.
 */
import { soak } from '../support/soak.ts';
import { run } from './run.ts';

await soak({ tries: 100, seed: 1, only: '' }, ({ tries, seed, only }) =>
  run({ seed, tries, ...(only !== '' && { disturbances: only.split(',') }), say: console.log }),
);
