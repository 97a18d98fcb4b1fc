/**
 * `npm run sim -- crashes`: runs seeds of the crash loop simulator (`world.ts`) with the options of
 * `command-line.ts`. Prints the trace of a seed that fails. Also exits with code 1 if a situation never
 * occurred although there were enough seeds.
 */
import { inspect } from 'node:util';
import { printCount, runCommandLine } from '../../command-line.ts';
import { SITUATIONS } from './coverage.ts';
import { simulateCrashLoops } from './world.ts';

/** With at least this many seeds, every situation must occur. */
const COVERING_SEEDS = 300;

await runCommandLine({
  defaultSeeds: COVERING_SEEDS,
  async simulate(seed, traces) {
    const { failure, steps, reached, trace } = await simulateCrashLoops(seed);
    if (traces || failure !== null) console.log(trace.join('\n'));
    return { failure: failure === null ? null : inspect(failure), steps, situations: reached };
  },
  report(seeds, seedsWith) {
    const missing = SITUATIONS.filter((situation) => !seedsWith.has(situation));
    for (const situation of missing) printCount(0, situation);
    if (seeds < COVERING_SEEDS || missing.length === 0) return;
    console.log('a situation did not occur');
    process.exitCode = 1;
  },
});
