/**
 * `npm run sim -- shards`: runs seeds of the shard simulator (`world.ts`) with the options of
 * `command-line.ts`. Also prints how many seeds reached the rarest situation of each scenario. With
 * `--workload locks`, every seed runs the clients of leases and locks, and no others. With `--workload
 * transactions`, it runs transactions across shards, and the totals of all seeds are printed too.
 */
import { printCount, runCommandLine } from '../command-line.ts';
import { SCENARIOS } from './scenarios.ts';
import { COVERED } from './transaction-coverage.ts';
import { transactionPlan } from './transactions.ts';
import { LOCKS_ONLY, simulate } from './world.ts';

const totals = new Map<string, number>();

await runCommandLine({
  defaultSeeds: 200,
  workloads: ['locks', 'transactions'],
  leaseModes: ['frozen'],
  async simulate(seed, traces, workload, readLease) {
    const plan = workload === 'locks' ? LOCKS_ONLY : workload === 'transactions' ? transactionPlan(seed) : {};
    const fixed = { ...plan, hasEndlessReadLeases: readLease === 'frozen' };
    const { failure, counts, events } = await simulate(seed, fixed, traces ? console.log : undefined);
    for (const [situation, count] of workload === 'transactions' ? counts : [])
      if (situation.startsWith(COVERED)) totals.set(situation, (totals.get(situation) ?? 0) + count);
    return { failure, steps: events, situations: [...counts.keys()].filter((each) => !totals.has(each)) };
  },
  report(seeds, seedsWith) {
    if (totals.size > 0) console.log('In all seeds together:');
    for (const situation of [...totals.keys()].sort())
      printCount(totals.get(situation)!, situation.slice(COVERED.length));
    for (const [name, , ...situations] of seeds > 1 && totals.size === 0 ? SCENARIOS : [])
      printCount(Math.min(...situations.map((one) => seedsWith.get(one) ?? 0)), `scenario ${name}`);
  },
});
