/** Runs a range of seeds and reports the result. This is the work of one worker thread. */
import type { Mutation } from './disk.ts';
import { type NodeRunResult, runNodes } from './node-world/run.ts';
import { run, type RunOptions, type RunResult } from './simulation.ts';
import type { LeaseMode } from './read-leases.ts';

/** Out of this many seeds, two (one in each world) are run twice. Both runs must produce the same trace. */
const REPEAT_EVERY = 20;

/** With `mixed`, the seed determines the world. */
export const WORLDS = ['mixed', 'core', 'node'] as const;
export type World = (typeof WORLDS)[number];

/** In `mixed` mode, one in this many seeds runs in the node world, which takes several times as long. */
const NODE_WORLD_EVERY = 4;

/** The world in which a seed runs. */
export function worldOf(seed: number, world: World): 'core' | 'node' {
  if (world !== 'mixed') return world;
  return seed % NODE_WORLD_EVERY === 0 ? 'node' : 'core';
}

export interface Settings {
  readonly steps: number;
  /** Only supported in the core world. With a mutation, all seeds run there. */
  readonly mutation: Mutation | null;
  readonly world: World;
  readonly readLease?: LeaseMode | undefined;
  /** See `NodeWorldOptions.sharesModules`. */
  readonly sharesModules?: boolean;
}

/** The seeds `first`, `first + 1`, … */
export interface SeedRange {
  readonly first: number;
  readonly count: number;
}

/** The first failing seed of a range. */
export interface Finding {
  readonly seed: number;
  readonly step: number;
  readonly what: string;
  /** Stack of a failed assertion of the core; empty for other failures. */
  readonly stack: string;
  /** Whether the seed also fails without the mutation. Such a failure says nothing about the guard. */
  readonly failsAnyway: boolean;
}

/** Plain data, because it is passed between threads. */
export interface Report {
  readonly seeds: number;
  readonly steps: number;
  readonly virtualMs: number;
  readonly coverage: ReadonlyMap<string, number>;
  readonly finding: Finding | null;
}

/** Runs the seeds in order and stops at the first failure. */
export async function runSeeds({ first, count }: SeedRange, settings: Settings): Promise<Report> {
  const { mutation } = settings;
  const coverage = new Map<string, number>();
  let stepsDone = 0;
  let virtualMs = 0;
  for (let seed = first; seed < first + count; seed += 1) {
    const result = await runSeed(seed, settings).catch((cause: unknown) => {
      throw new Error(`the simulator itself failed in seed ${seed}`, { cause });
    });
    stepsDone += result.steps;
    virtualMs += result.virtualMs;
    for (const [event, times] of result.coverage.counts) {
      const name = `${worldOf(seed, settings.world)}: ${event}`;
      coverage.set(name, (coverage.get(name) ?? 0) + times);
    }
    const report = (finding: Finding): Report => {
      return { seeds: seed - first + 1, steps: stepsDone, virtualMs, coverage, finding };
    };
    const { failure } = result;
    if (failure !== null) {
      const failsAnyway =
        mutation !== null && (await runSeed(seed, { ...settings, mutation: null })).failure !== null;
      const stack = failure.cause instanceof Error ? (failure.cause.stack ?? '') : '';
      return report({ seed, step: result.steps, what: failure.message, stack, failsAnyway });
    }
    if (count > 1 && seed % REPEAT_EVERY > 1) continue;
    if ((await runSeed(seed, settings)).hash === result.hash) continue;
    const what = 'two runs of this seed differ: something depends on more than the seed';
    return report({ seed, step: result.steps, what, stack: '', failsAnyway: false });
  }
  return { seeds: count, steps: stepsDone, virtualMs, coverage, finding: null };
}

/** Runs one seed in its world. */
export async function runSeed(
  seed: number,
  { steps, mutation, world, readLease, sharesModules = false }: Settings,
  watch: RunOptions['watch'] = null,
): Promise<RunResult | NodeRunResult> {
  if (worldOf(seed, world) === 'core') return run({ seed, steps, mutation, readLease, watch });
  return runNodes({ seed, steps, watch, readLease, sharesModules });
}
