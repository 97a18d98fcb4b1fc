/**
 * Runs random commands of all types on three nodes that are snapshotted, restarted and replaced. All nodes
 * must hold the same data.
 *
 *   npm run soak -- replicas [--minutes 60] [--seed 1]
 *
 * If the nodes differ or a node exits unexpectedly, the run exits with code 1 and keeps the directories and
 * logs.
 */
import { forMinutes, soak } from '../support/soak.ts';
import { run } from './run.ts';

await soak({ minutes: 5, seed: 1 }, ({ minutes, seed }) =>
  run({ seed, shouldContinue: forMinutes(minutes), say: console.log }),
);
