import { realpathSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { defineConfig, type TestProjectInlineConfiguration, type ViteUserConfig } from 'vitest/config';
import { hideAws } from './test/support/no-aws.ts';

type Project = NonNullable<TestProjectInlineConfiguration['test']>;

// On macOS, the path has a symbolic link, which messages show resolved.
process.env['TMPDIR'] = realpathSync(tmpdir());
hideAws();

/** More than the cores: many unit tests wait for a disk or a socket, and those of old data for elections. */
const WORKERS = availableParallelism() + 2;
const FAST_CHECK = 'test/support/fast-check.ts';
/** The workers already occupy all cores, so the threads of V8's garbage collector only add work. */
const ONE_GC_THREAD = '--single-threaded-gc';
/** For tests that allocate much, and do not measure memory. */
const LARGE_HEAP = ['--min-semi-space-size=32', '--initial-old-space-size=512'];

/** Makes Node load the sources itself. Vite's module runner, which mocks need, takes 1.18 times as long. */
function withoutVite(...flags: readonly string[]): Project {
  return {
    experimental: { viteModuleRunner: false, nodeLoader: false },
    execArgv: [
      '--import',
      new URL('test/support/compile-cache.ts', import.meta.url).href,
      ONE_GC_THREAD,
      ...flags,
    ],
  };
}

const IN_PROCESS = {
  setupFiles: [FAST_CHECK, 'test/support/check-open-files.ts'],
  testTimeout: 60_000,
  maxWorkers: WORKERS,
};
const PROCESSES = {
  globalSetup: ['test/support/build.ts'],
  setupFiles: [FAST_CHECK, 'test/support/report-logs.ts'],
  testTimeout: 120_000,
  hookTimeout: 60_000,
  // These tests wait most of the time, but each file runs several nodes.
  maxWorkers: 2,
};

/**
 * These tests measure memory, or leave timers, sockets or handlers behind, so each file gets a
 * new process. The other unit tests share a worker, and load the sources only once.
 */
const ISOLATED = [
  'src/embedded/clock.test.ts',
  'src/{client,memory,transfer,transport}/**/*.test.ts',
  'src/cli/{check,cluster,compiler-flags,program,recover,status}.test.ts',
  'src/cli/{shell,target,transfer}/*.test.ts',
  'src/embedded/{capacity,directory,edges,replay,store,v8-limits}.test.ts',
  'src/server/{log,server}.test.ts',
  'src/server/{cluster,metrics,resp}/*.test.ts',
  'test/suites/unit/{block-pages,rollback-charges,stream-heap}.test.ts',
];
/** These tests mock modules, so each file gets a new process and Vite's module runner. */
const MOCKING = [
  'src/cli/command-tree.test.ts',
  'src/cli/apply/{change-plan,replicated,revocation}.test.ts',
  'src/cli/target/{installed,local}-node.test.ts',
  'src/memory/{heap-flags,idle-collector,node-capacity,process-memory}.test.ts',
  'src/transport/courier.test.ts',
];
/** These files take minutes, and wait for half of that time, so they run beside the unit tests. */
const OLD_DATA = 'test/suites/integration/old-data*.test.ts';
/** Only `.ci/full` runs these. */
const SLOW = '**/*.slow.test.ts';

/** Tests live beside what they test (`src`) or in a folder per kind of environment (`test/suites`). */
const PROJECTS: readonly Project[] = [
  { name: 'old-data', include: [OLD_DATA], ...PROCESSES, ...withoutVite(...LARGE_HEAP), maxWorkers: WORKERS },
  {
    name: 'unit-shared',
    include: ['{src,test/suites/unit}/**/*.test.ts'],
    exclude: [SLOW, ...ISOLATED, ...MOCKING],
    ...IN_PROCESS,
    isolate: false,
    ...withoutVite(...LARGE_HEAP),
  },
  { name: 'unit', include: ISOLATED, exclude: [SLOW, ...MOCKING], ...IN_PROCESS, ...withoutVite() },
  { name: 'unit-mocking', include: MOCKING, ...IN_PROCESS },
  { name: 'sim', include: ['test/sim/**/*.test.ts'], exclude: [SLOW], ...IN_PROCESS, isolate: false },
  { name: 'slow', include: [`{src,test/suites/unit,test/sim}/${SLOW}`], ...IN_PROCESS, testTimeout: 180_000 },
  {
    name: 'integration',
    include: ['test/suites/integration/*.test.ts'],
    exclude: [OLD_DATA],
    ...PROCESSES,
    ...withoutVite(),
  },
  { name: 'upgrade', include: ['test/suites/upgrade/**/*.test.ts'], ...PROCESSES },
  { name: 'system', include: ['test/suites/system/**/*.test.ts'], ...PROCESSES },
  { name: 'libraries', include: ['test/suites/libraries/*.test.ts'], ...PROCESSES },
  {
    name: 'programs',
    include: ['test/suites/programs/*.test.ts'],
    ...PROCESSES,
    testTimeout: 300_000,
    maxWorkers: 1,
  },
  {
    name: 'hosts',
    include: ['test/suites/hosts/*.test.ts'],
    ...PROCESSES,
    globalSetup: [...PROCESSES.globalSetup, 'test/suites/hosts/setup.ts'],
    testTimeout: 240_000,
    maxWorkers: 1,
  },
  { name: 'console', include: ['test/suites/console/*.test.ts'], ...PROCESSES, maxWorkers: 1 },
  {
    // Containers: an image is built first, and one cluster at a time has the machine to itself.
    name: 'cluster',
    include: ['test/suites/cluster/*.test.ts'],
    globalSetup: [...PROCESSES.globalSetup, 'test/suites/cluster/setup.ts'],
    // Its own helper container would have to be pulled, and the tests clean up by themselves.
    env: { TESTCONTAINERS_RYUK_DISABLED: 'true', TESTCONTAINERS_HOST_OVERRIDE: '127.0.0.1' },
    testTimeout: 180_000,
    hookTimeout: 300_000,
    maxWorkers: 1,
  },
];

const config: ViteUserConfig = defineConfig({
  test: {
    // A timeout only detects a hang; it says nothing about speed.
    expect: { poll: { timeout: 15_000 } },
    // No percentage is required: read the uncovered lines of a change.
    coverage: {
      include: ['src/**/*.ts'],
      exclude: ['**/testing/**'],
      reporter: ['html'],
      reportsDirectory: '.cache/coverage',
    },
    // One project after the other: nodes that starve beside CPU-bound tests elect new leaders. The first four
    // start few processes, and share the workers.
    projects: PROJECTS.map((project, at) => ({
      test: { ...project, sequence: { groupOrder: Math.max(at, 3) } },
    })),
  },
});

export default config;
