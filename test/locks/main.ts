/**
 * Locks on real processes, with kills, partitions, pauses, clock jumps and slot migrations: see `run.ts`.
 *
 *   npm run soak -- locks [--minutes 2] [--seed 1] [--verbose]
 *
 * If a guarantee is violated, the run exits with code 1 and keeps the histories, directories and logs.
 */
import { soak } from '../support/soak.ts';
import { run } from './run.ts';

await soak({ minutes: 2, seed: 1, verbose: false }, async ({ minutes, seed, verbose }) => {
  const { counts, faults } = await run({ minutes, seed, ...(verbose && { say: console.log }) });
  console.log('no violation', { ...faults, ...counts });
});
