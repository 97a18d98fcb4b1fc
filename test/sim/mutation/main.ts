/**
 * Removes the safety guards one at a time, and runs the simulator to find the resulting bug:
 *
 *   npm run test:mutation [-- --group NAME --only NAME,NAME --seeds N --jobs N]
 *
 * For each guard, prints the first seed that detects its removal, and the violated invariant. Where seeds
 * detect nothing, the simulator's golden scripts run instead, each of which provokes one risky situation on
 * purpose. The rules in `slow-entries.ts` and `unit-tested.ts` have one test each instead. Exit code 1: the
 * removal of a guard was not detected, or the seed, script or test that detected it also fails with the guard
 * in place.
 */
import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ALL, GROUPS, type Mutations } from './groups.ts';
import { MUTATION_VARIABLE } from './mutate.ts';
import type { Edit, Mutation, TestedMutation } from './mutations.ts';

/** Maximum number of seeds to try for detecting the removal of a guard, for each of the three simulators. */
const DEFAULT_SEEDS = { core: 3000, node: 300, shards: 3000 } as const;
const HOOK = new URL('./hook.ts', import.meta.url).href;
const SIMULATOR = fileURLToPath(new URL('../main.ts', import.meta.url));
const SHARDS_SIMULATOR = fileURLToPath(new URL('../shards/main.ts', import.meta.url));
const SCRIPTS = fileURLToPath(new URL('./scripts.ts', import.meta.url));
/** Patterns for an invariant violation in the output of the simulator and of the scripts. */
const SEED_FINDING = /^(seed (\d+)), step \d+: (.*)$/m;
const SCRIPT_FINDING = /^(script (\S+)): (.*)$/m;
/** Vitest's output for the first failed test. */
const TEST_FINDING = /^\s*(FAIL\s+(\S+) .*)\n+(.*)$/m;
/** Timeout of a test, in ms. If a test times out only without its guard, the removal counts as detected. */
const TEST_MS_MAX = 60_000;
const VITEST = fileURLToPath(new URL('../../../node_modules/vitest/vitest.mjs', import.meta.url));
const VITEST_CONFIG = fileURLToPath(new URL('vitest.config.ts', import.meta.url));

/** A failure that a run reported. `where` is the seed, script or test that failed. */
interface Finding {
  readonly where: string;
  readonly what: string;
}

interface Outcome {
  readonly mutation: Edit;
  /** `null` if the mutation was not detected. */
  readonly finding: Finding | null;
  /** True if the run also fails with the guard in place. The finding then says nothing about the guard. */
  readonly false: boolean;
  readonly seconds: number;
}

/**
 * Runs a program with one guard removed or, if `mutation` is null, unmodified. Returns the failure that it
 * reported. `msMax` is the timeout in ms, or 0 for none.
 */
function play(
  mutation: Edit | null,
  pattern: RegExp,
  args: readonly string[],
  msMax: number = 0,
): Promise<Finding | null> {
  const env: NodeJS.ProcessEnv = { ...process.env, NO_COLOR: '1' };
  if (mutation !== null) env[MUTATION_VARIABLE] = mutation.name;
  const child = spawn(process.execPath, ['--import', HOOK, ...args], {
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: msMax,
    killSignal: 'SIGKILL',
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
  }
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code, signal) => {
      const found = pattern.exec(output);
      if (found !== null) resolve({ where: found[1] ?? '', what: found[3] ?? '' });
      else if (code === 0) resolve(null);
      else if (msMax > 0 && signal === 'SIGKILL')
        resolve({ where: 'its test', what: `runs for more than ${msMax / 1000} s` });
      else {
        reject(
          new Error(`${mutation?.name ?? 'all guards'}: ${args.join(' ')} ended with ${code}:\n${output}`),
        );
      }
    });
  });
}

async function examine(mutation: Mutation, seeds: string | undefined): Promise<Outcome> {
  const began = performance.now();
  const { world, readLease } = mutation;
  let finding: Finding | null;
  let same: Finding | null = null;
  if (world === 'scripts') {
    finding = await play(mutation, SCRIPT_FINDING, [SCRIPTS]);
    same = await play(null, SCRIPT_FINDING, [SCRIPTS]);
  } else {
    const simulator =
      world === 'shards' ? [SHARDS_SIMULATOR] : [SIMULATOR, '--world', world, '--workers', '1'];
    if (readLease !== undefined) simulator.push('--read-lease', readLease);
    finding = await play(mutation, SEED_FINDING, [
      ...simulator,
      '--seeds',
      seeds ?? `${DEFAULT_SEEDS[world]}`,
    ]);
    if (finding !== null)
      same = await play(null, SEED_FINDING, [...simulator, '--seed', finding.where.replace('seed ', '')]);
  }
  return { mutation, finding, false: same !== null, seconds: (performance.now() - began) / 1000 };
}

function argsOfTest(file: string, title: string): string[] {
  return [VITEST, 'run', '--config', VITEST_CONFIG, '--bail', '1', file, '-t', title];
}

/** By test file: the result of its tests with all guards in place. */
const controls = new Map<string, Promise<Finding | null>>();

/** Runs the tests of a file that the mutations name, without a mutation. They run only once. */
function control(file: string, mutations: Mutations): Promise<Finding | null> {
  const titles = mutations.flatMap((each) => ('test' in each && each.test === file ? [each.title] : []));
  const result = controls.get(file) ?? play(null, TEST_FINDING, argsOfTest(file, titles.join('|')));
  controls.set(file, result);
  return result;
}

/** Runs the test that covers the guard. `mutations`: all that were chosen. */
async function test(mutation: TestedMutation, mutations: Mutations): Promise<Outcome> {
  const began = performance.now();
  const same = await control(mutation.test, mutations);
  const finding =
    same ?? (await play(mutation, TEST_FINDING, argsOfTest(mutation.test, mutation.title), TEST_MS_MAX));
  return { mutation, finding, false: same !== null, seconds: (performance.now() - began) / 1000 };
}

function groupNamed(name: string): Mutations {
  const group = GROUPS[name];
  if (group !== undefined) return group;
  throw new Error(`--group ${name}: unknown group; choose from ${Object.keys(GROUPS).join(', ')}`);
}

function chosen({ group, only }: { readonly group?: string; readonly only?: string }): Mutations {
  if (only === undefined) return group === undefined ? ALL : groupNamed(group);
  return only.split(',').map((name) => {
    const mutation = ALL.find((one) => one.name === name);
    if (mutation !== undefined) return mutation;
    throw new Error(`--only ${name}: unknown mutation; choose from ${ALL.map((one) => one.name).join(', ')}`);
  });
}

function printOutcome({ mutation: { name, fault }, finding, false: inVain, seconds }: Outcome): void {
  const time = `${seconds.toFixed(1)} s`;
  if (finding === null) console.log(`SURVIVED ${name} (${fault}); not detected (${time})`);
  else if (inVain)
    console.log(`FALSE ${name} (${fault}): ${finding.where} fails with the guard, too (${time})`);
  else console.log(`found ${name} (${fault}): ${finding.where}: ${finding.what.slice(0, 160)} (${time})`);
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      group: { type: 'string' },
      only: { type: 'string' },
      seeds: { type: 'string' },
      jobs: { type: 'string' },
    },
  });
  const mutations = chosen(values);
  const queue = [...mutations];
  const total = queue.length;
  let detected = 0;
  const work = async (): Promise<void> => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const outcome = await ('test' in next ? test(next, mutations) : examine(next, values.seeds));
      printOutcome(outcome);
      if (outcome.finding !== null && !outcome.false) detected += 1;
    }
  };
  await Promise.all(Array.from({ length: Number(values.jobs ?? availableParallelism()) }, work));
  console.log(`${detected} of ${total} mutations were detected`);
  if (detected < total) process.exitCode = 1;
}

await main();
