/**
 * The command line of the shard simulator and the crash loop simulator:
 *
 *   [--seeds N] [--from K] [--all]     N seeds, starting at K; with --all, continues after a failure
 *   --seed K                           one seed, with its trace
 *   --workload NAME                    only this workload, if the simulator has several
 *   --read-lease frozen                with a read lease and broken clocks, if the simulator has them
 *
 * Prints in how many seeds each situation occurred. Exit code 1: an invariant was violated.
 */
import { setImmediate } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { LeaseMode } from './read-leases.ts';

const PROGRESS_EVERY = 1000;

export interface SeedResult {
  readonly failure: string | null;
  readonly steps: number;
  readonly situations: Iterable<string>;
}

export interface Simulator {
  readonly defaultSeeds: number;
  readonly workloads?: readonly string[];
  readonly leaseModes?: readonly LeaseMode[];
  /** Runs one seed. If `traces` is true, also prints its trace. */
  simulate(
    seed: number,
    traces: boolean,
    workload: string | undefined,
    readLease?: LeaseMode,
  ): Promise<SeedResult>;
  /** Prints further results before the summary, given the number of seeds that reached each situation. */
  report(seeds: number, seedsWith: ReadonlyMap<string, number>): void;
}

export async function runCommandLine(simulator: Simulator): Promise<void> {
  const text = { type: 'string' } as const;
  const { values } = parseArgs({
    options: {
      seeds: text,
      from: text,
      seed: text,
      workload: text,
      'read-lease': text,
      all: { type: 'boolean' },
    },
  });
  const workload = choice('workload', values.workload, simulator.workloads);
  const readLease = choice('read-lease', values['read-lease'], simulator.leaseModes);
  const traces = values.seed !== undefined;
  const from = natural('seed', values.seed, natural('from', values.from, 1));
  const count = traces ? 1 : natural('seeds', values.seeds, simulator.defaultSeeds);
  // Stack traces are disabled because nodes create an Error for every lost RPC and rejected request. Run a
  // single seed to see the stack of its failure.
  if (count > 1) Error.stackTraceLimit = 0;

  const began = performance.now();
  const seedsWith = new Map<string, number>();
  let [done, failed, totalSteps] = [0, 0, 0];
  const summary = (): string =>
    `${done} seeds from ${from}, ${failed} failed, ${totalSteps} steps, ${((performance.now() - began) / 1000).toFixed(1)} s`;
  while (done < count && (failed === 0 || values.all === true)) {
    const seed = from + done++;
    const { failure, steps, situations } = await simulator.simulate(seed, traces, workload, readLease);
    // The product's real timers keep a world from being garbage-collected until they have fired.
    await setImmediate();
    totalSteps += steps;
    for (const situation of situations) seedsWith.set(situation, (seedsWith.get(situation) ?? 0) + 1);
    if (failure !== null) {
      failed++;
      process.exitCode = 1;
      console.log(`seed ${seed}, step ${steps}: ${failure}`);
    }
    if (done % PROGRESS_EVERY === 0 && done < count) console.log(summary());
  }
  for (const situation of [...seedsWith.keys()].sort()) printCount(seedsWith.get(situation) ?? 0, situation);
  simulator.report(done, seedsWith);
  console.log(summary());
}

export function printCount(seeds: number, what: string): void {
  console.log(`${String(seeds).padStart(7)} ${what}`);
}

/** Parses the value of the option `--name`, which must be one of `choices`. */
export function choice<Choice extends string>(
  name: string,
  text: string | undefined,
  choices: readonly Choice[] = [],
): Choice | undefined {
  const chosen = choices.find((each) => each === text);
  if (chosen === text) return chosen;
  throw new Error(`--${name} ${text}: unknown value; this simulator has ${choices.join(', ') || 'none'}`);
}

/** Parses the value of the option `--name`, which must be a positive integer. */
export function natural(name: string, text: string | undefined, otherwise: number): number {
  if (text === undefined) return otherwise;
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1)
    throw new Error(`--${name} ${text}: must be a positive integer`);
  return value;
}
