/**
 * `npm run test:sim:shards`: runs seeds of the shard simulator (`world.ts`) with the options of
 * `command-line.ts`. Also prints how many seeds reached the rarest situation of each scenario. With
 * `--workload locks`, every seed runs the clients of leases and locks, and no others.
 */
import { printCount, runCommandLine } from '../command-line.ts';
import { SCENARIOS } from './scenarios.ts';
import { LOCKS_ONLY, simulate } from './world.ts';

await runCommandLine({
  defaultSeeds: 200,
  workloads: ['locks'],
  async simulate(seed, traces, workload) {
    const plan = workload === 'locks' ? LOCKS_ONLY : {};
    const { failure, counts, events } = await simulate(seed, plan, traces ? console.log : undefined);
    return { failure, steps: events, situations: counts.keys() };
  },
  report(seeds, seedsWith) {
    for (const [name, , ...situations] of seeds > 1 ? SCENARIOS : [])
      printCount(Math.min(...situations.map((one) => seedsWith.get(one) ?? 0)), `scenario ${name}`);
  },
});
