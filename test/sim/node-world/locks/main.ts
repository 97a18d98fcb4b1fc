/**
 * `npm run sim -- locks`: runs seeds of the lock workload (`world.ts`) with the options of
 * `command-line.ts`. Also exits with code 1 if a situation never occurred although there were enough seeds.
 */
import { inspect } from 'node:util';
import { printCount, runCommandLine } from '../../command-line.ts';
import { formatRecord } from '../../trace.ts';
import { simulateLocks, SITUATIONS } from './world.ts';

/** With at least this many seeds, every situation must occur. */
const COVERING_SEEDS = 200;

const totals = new Map<string, number>();

await runCommandLine({
  defaultSeeds: COVERING_SEEDS,
  leaseModes: ['frozen'],
  async simulate(seed, traces, _workload, readLease) {
    const { failure, steps, counts } = await simulateLocks(
      seed,
      traces ? (record) => console.log(formatRecord(record)) : null,
      readLease,
    );
    for (const [what, times] of counts) totals.set(what, (totals.get(what) ?? 0) + times);
    return { failure: failure === null ? null : inspect(failure), steps, situations: counts.keys() };
  },
  report(seeds) {
    console.log('above: seeds with each situation; below: occurrences in all seeds');
    for (const what of SITUATIONS) printCount(totals.get(what) ?? 0, what);
    if (seeds < COVERING_SEEDS || SITUATIONS.every((what) => totals.has(what))) return;
    console.log('a situation did not occur');
    process.exitCode = 1;
  },
});
