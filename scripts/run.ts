/**
 * Starts the programs behind `npm test`, `npm run sim`, `npm run soak` and `npm run bench`. The first
 * argument after `--` names the program, and the others are passed on. See docs/internals/testing.md.
 */
import { spawnSync } from 'node:child_process';

interface Group {
  /** Whether the programs start nodes from `dist`. */
  readonly builds: boolean;
  /** The arguments for Node, by name. The empty name is the default. */
  readonly programs: Readonly<Record<string, string>>;
}

/** The programs of `soak` that accept `--faults`. */
const WORKLOADS = ['applications', 'keys', 'locks', 'transactions', 'permissions', 'watches', 'replicas'];

const GROUPS: Readonly<Record<string, Group>> = {
  sim: {
    builds: false,
    programs: {
      '': 'test/sim/main.ts',
      crashes: 'test/sim/node-world/crash-loops/main.ts',
      locks: 'test/sim/node-world/locks/main.ts',
      shards: '--min-semi-space-size=64 --single-threaded-gc test/sim/shards/main.ts',
    },
  },
  soak: {
    builds: true,
    programs: {
      ...Object.fromEntries(WORKLOADS.map((name) => [name, `test/soak/main.ts ${name}`])),
      cpu: 'test/soak/cpu/main.ts',
      endurance: 'test/soak/age/endurance.ts',
      extremes: 'test/soak/extremes/main.ts',
      http: 'test/soak/http/main.ts',
      large: 'test/soak/large/main.ts',
      memory: 'test/soak/memory/main.ts',
      shards: 'test/soak/shards/main.ts',
      upgrade: 'test/soak/upgrade/main.ts',
      week: 'test/soak/age/week.ts',
    },
  },
  bench: {
    builds: true,
    programs: {
      '': 'bench/main.ts',
      applications: 'bench/applications/main.ts',
      blocking: '--expose-gc bench/blocking.ts',
      changes: 'bench/changes.ts',
      commands: 'bench/commands/main.ts',
      'durable-jobs': 'bench/durable-jobs/main.ts',
      failover: 'bench/failover.ts',
      installed: 'bench/installed/main.ts',
      interfaces: 'bench/interfaces/main.ts',
      jobs: 'bench/jobs.ts',
      library: '--expose-gc bench/library.ts',
      locks: 'bench/locks/main.ts',
      memory: 'bench/memory/main.ts',
      metrics: 'bench/metrics.ts',
      rolling: 'bench/rolling.ts',
      routes: 'bench/routes/main.ts',
      shards: 'bench/shards.ts',
      start: 'bench/start.ts',
      idle: 'bench/idle.ts',
      builds: 'bench/builds.ts',
      tables: 'bench/tables/main.ts',
      transactions: 'bench/transactions.ts',
      transfer: 'bench/transfer.ts',
      'warm-up': 'bench/warm-up.ts',
    },
  },
};

const DEFAULT_PROJECTS = ['old-data', 'unit-shared', 'unit', 'unit-mocking', 'integration'];
/** The Vitest projects that have a package of their own in `test/suites`. */
const PACKAGES = ['libraries', 'console'];

/** Exits if the command fails. */
function run(command: string, ...args: readonly string[]): void {
  const { status, error } = spawnSync(command, args, { stdio: 'inherit' });
  if (error !== undefined) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

function runTests(args: readonly string[]): void {
  const words = args.flatMap((arg) => arg.split('='));
  const projects = words.filter((_, at) => words[at - 1] === '--project');
  for (const name of PACKAGES.filter((each) => projects.includes(each))) {
    run('npm', 'ci', '--prefix', `test/suites/${name}`);
    run('tsc', '-p', `test/suites/${name}`);
  }
  const defaults = ['--reporter=dot', ...DEFAULT_PROJECTS.flatMap((name) => ['--project', name])];
  run(
    process.execPath,
    'node_modules/vitest/vitest.mjs',
    'run',
    ...(projects.length > 0 ? [] : defaults),
    ...args,
  );
}

function runProgram({ builds, programs }: Group, args: readonly string[]): void {
  const name = args[0]?.startsWith('-') === false ? args[0] : '';
  const program = programs[name];
  if (program === undefined) {
    console.error(
      `'${name}' is not known; after --, name one of ${Object.keys(programs).filter(Boolean).join(', ')}`,
    );
    process.exit(1);
  }
  if (builds) run(process.execPath, 'scripts/build/main.ts');
  run(process.execPath, ...program.split(' '), ...args.slice(name === '' ? 0 : 1));
}

const [group = '', ...args] = process.argv.slice(2);
const known = GROUPS[group];
if (process.platform === 'win32' && group !== 'sim') {
  console.error(`npm run ${group} needs Unix signals and a POSIX shell; on Windows, run it in WSL 2`);
  process.exit(1);
}
if (known === undefined) runTests(args);
else runProgram(known, args);
