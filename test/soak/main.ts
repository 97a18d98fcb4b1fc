/**
 * Runs a workload under faults: see `run.ts`. `--faults` lists kinds or names from `faults.ts`, `migration`
 * or `all`; each workload has its own default. `full-disk` needs permission to mount.
 *
 *   npm run soak -- keys|locks|transactions|permissions|watches|replicas
 *     [--faults all] [--minutes 5] [--rounds 1] [--seed 1] [--size 3] [--verbose]
 *   npm run soak -- transactions [--backups 0] [--clients 8]
 */
import { watches } from '../http/watches.ts';
import { locks } from '../locks/run.ts';
import { permissions } from '../permissions/run.ts';
import { replicas } from '../replicas/run.ts';
import { keys } from '../shards/load.ts';
import { soak, SoakError } from '../support/soak.ts';
import { transactions } from '../transactions/run.ts';
import { runSoak, type Soak } from './run.ts';

// An interrupted run must not leave paused nodes or mounted disks behind.
const interrupted = new Promise<never>((_, reject) => process.on('SIGINT', reject).on('SIGTERM', reject));
interrupted.catch(() => {});

const FLAGS = { faults: '', minutes: 5, rounds: 1, seed: 1, size: 3, verbose: false, backups: 0, clients: 8 };
await soak(FLAGS, async ({ faults, verbose, ...flags }, [name]) => {
  const all = { keys, locks, transactions: transactions(flags), permissions, watches, replicas: replicas() };
  const workload = new Map(Object.entries(all)).get(name ?? '');
  if (workload === undefined) throw new SoakError(`name a workload: ${Object.keys(all).join(', ')}`);
  const options = { ...flags, ...(faults !== '' && { faults }), ...(verbose && { say: console.log }) };
  const run = (started: Soak) => Promise.race([workload.run(started), interrupted]);
  console.log((await runSoak({ ...workload, run }, options)).summary(`${name} passed`));
});
// The clients of a failed run may still be retrying.
process.exit();
