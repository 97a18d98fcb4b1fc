/**
 * Runs shards as real processes under a verified load. `faults` needs permission to mount.
 *
 *   npm run soak -- shards growth [--keys 100000] [--rate 500]
 *   npm run soak -- shards faults [--only kill,cut,full,apart]
 */
import { soak } from '../../support/soak.ts';
import { PreviousRelease } from '../../support/release.ts';
import { survive } from './processes.ts';
import { grow } from './growth.ts';
import { type Fault, FAULTS, trialsOf } from './trials.ts';

// Nine nodes on two cores are saturated by 1,100 requests per second, each of which is a separate log entry.
await soak({ keys: 100_000, rate: 500, only: FAULTS.join() }, async ({ keys, rate, only }, [name]) => {
  if (name === 'faults') return survive(trialsOf(only.split(',') as Fault[]), console.log);
  if (name !== 'growth') throw new Error('specify the run: growth or faults');
  await using before = await PreviousRelease.checkOut();
  await grow({ before, size: 3, keys, rate, say: console.log });
});
