/**
 * The command `npm run bench` compares kvorum with Redis and etcd on this machine.
 * docs/reference/benchmarks.md describes the method, the suites and the options. The report goes to stdout,
 * and progress to stderr.
 */
import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';

import { CLI } from './processes.ts';
import { markdownOf } from './report/markdown.ts';
import type { Report } from './results.ts';
import { runWorkloads, type Started, startSystems } from './suites/commands.ts';
import { runScenario, scenarioTitle } from './suites/sizes.ts';
import { SUITES } from './suites/table.ts';
import { PEERS, redisOf, type System, systemsOf } from './systems.ts';
import { titleOf } from './workloads.ts';

/** With fewer keys, one stage of the `growth` scenario would have none. */
const KEYS_MIN = 20;

const OPTIONS = {
  suite: { type: 'string', default: 'core,size' },
  seconds: { type: 'string', default: '1.5' },
  'warm-up': { type: 'string', default: '3000' },
  reuse: { type: 'boolean', default: false },
  rounds: { type: 'string', default: '3' },
  only: { type: 'string' },
  match: { type: 'string', default: '' },
  keys: { type: 'string', default: 'Infinity' },
  kvorum: { type: 'string', default: CLI },
  flags: { type: 'string', default: '' },
  against: { type: 'string' },
  'against-flags': { type: 'string', default: '' },
  redis8: { type: 'string' },
  together: { type: 'boolean', default: false },
  out: { type: 'string', default: 'bench-results' },
  json: { type: 'boolean', default: false },
} as const;

const options = parsedOptions();

const keysMax = Math.max(KEYS_MIN, Math.ceil(positive('--keys', options.keys)));
const warmUpEntries = Math.ceil(positive('--warm-up', options['warm-up']));
const suites = chosen('--suite', options.suite, SUITES);
const titled = new Map(suites.flatMap((suite) => suite.workloads ?? []).map((each) => [titleOf(each), each]));
const workloads = [...titled]
  .filter(([title]) => new RegExp(options.match).test(title))
  .map(([, each]) => capped(each));
const scenarios = suites
  .flatMap((suite) => suite.scenarios ?? [])
  .filter((each) => new RegExp(options.match).test(scenarioTitle(each)))
  .map(capped);
const systems = chosenSystems().filter(isInstalled);
const report: Report = {
  machine: `${availableParallelism()} × ${cpus()[0]?.model ?? 'unknown CPU'}, Node ${process.version}`,
  seconds: positive('--seconds', options.seconds),
  rounds: Math.ceil(positive('--rounds', options.rounds)),
  together: options.together,
  systems: systems.map(({ name, promise, version }) => ({ name, promise, version: version() ?? '' })),
  results: [],
  sizes: [],
};

mkdirSync(options.out, { recursive: true });
let started: Started[] = [];
for (let round = 1; round <= report.rounds; round += 1) {
  console.error(`round ${round} of ${report.rounds}, after ${Math.round(process.uptime())} s`);
  const order = round % 2 === 1 ? systems : systems.toReversed();
  started =
    started.length > 0 ? started.toReversed() : await startSystems(order, workloads, warmUpEntries, report);
  await runWorkloads(started, workloads, report);
  if (!options.reuse || round === report.rounds)
    await Promise.all(started.splice(0).map(({ running }) => running.stop()));
  for (const scenario of scenarios) await runScenario(order, scenario, report);
  if (report.results.length + report.sizes.length === 0)
    fail('nothing to measure: widen --suite, --only or --match');
  // Save after each round, so that an interrupted run keeps its completed rounds.
  save({ ...report, rounds: round });
}
console.error(`bench.md and bench.json are in ${options.out}, after ${Math.round(process.uptime())} s\n`);
console.log(options.json ? JSON.stringify(report, null, 2) : markdownOf(report));

function parsedOptions(): ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>['values'] {
  try {
    return parseArgs({ options: OPTIONS }).values;
  } catch (error) {
    return fail(`${(error as Error).message}\nThe options are in docs/reference/benchmarks.md.`);
  }
}

function save(soFar: Report): void {
  writeFileSync(join(options.out, 'bench.json'), `${JSON.stringify(soFar, null, 2)}\n`);
  writeFileSync(join(options.out, 'bench.md'), `${markdownOf(soFar)}\n`);
}

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

function positive(flag: string, text: string): number {
  return Number(text) > 0 ? Number(text) : fail(`${flag}: ${text} is not a positive number`);
}

function capped<Sized extends { readonly keys: number }>(sized: Sized): Sized {
  return { ...sized, keys: Math.min(sized.keys, keysMax) };
}

function chosen<Value>(flag: string, names: string, known: ReadonlyMap<string, Value>): Value[] {
  return [...new Set(names.split(','))].map(
    (name) => known.get(name) ?? fail(`${flag}: ${name} is not known; use ${[...known.keys()].join(', ')}`),
  );
}

function chosenSystems(): System[] {
  const redis8 = options.redis8 === undefined ? [] : [redisOf('redis8-1', options.redis8)];
  const all = [...redis8, ...PEERS, ...systemsOf('kvorum', programAt(options.kvorum), options.flags)];
  if (options.against !== undefined)
    all.push(...systemsOf('other', programAt(options.against), options['against-flags']));
  return options.only === undefined
    ? all
    : chosen('--only', options.only, new Map(all.map((system) => [system.name, system])));
}

/** Resolves the CLI entry script. `path` is a built checkout, or the script itself. */
function programAt(path: string): string {
  const program = resolve(path, existsSync(path) && statSync(path).isDirectory() ? 'dist/cli/main.js' : '');
  return existsSync(program) ? program : fail(`${program} is missing; run npm run build in its checkout`);
}

function isInstalled({ name, version }: System): boolean {
  const there = version() !== null;
  if (!there) console.error(`\n*** ${name} IS SKIPPED: its program is not installed on this machine ***\n`);
  return there;
}
