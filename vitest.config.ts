import { availableParallelism } from 'node:os';
import { defineConfig, type ViteUserConfig } from 'vitest/config';

const setupFiles = ['test/fast-check.ts'];
const PROCESSES = { setupFiles, testTimeout: 120_000, hookTimeout: 60_000 };
/** These tests wait most of the time, but each file runs several nodes. */
const IN_PAIRS = { ...PROCESSES, maxWorkers: 2 };

/** Tests live beside what they test (`src`, unit) or in a folder per kind of environment (`test`). */
const config: ViteUserConfig = defineConfig({
  test: {
    // How long something may take says what the machine does besides.
    expect: { poll: { timeout: 15_000 } },
    // By default one core is left free, which is half of a small machine.
    maxWorkers: availableParallelism(),
    projects: [
      {
        test: {
          name: 'unit',
          include: ['src/**/*.test.ts', 'test/unit/**/*.test.ts'],
          setupFiles,
          testTimeout: 30_000,
        },
      },
      { test: { name: 'sim', include: ['test/sim/**/*.test.ts'], setupFiles, testTimeout: 120_000 } },
      { test: { name: 'integration', include: ['test/integration/**/*.test.ts'], ...PROCESSES } },
      {
        test: {
          name: 'system',
          include: ['test/system/**/*.test.ts', 'test/upgrade/**/*.test.ts', 'test/http/**/*.test.ts'],
          // Ports of their own, because CI runs these tests beside the others.
          env: { TEST_PORTS_FROM: process.env['TEST_PORTS_FROM'] ?? '10000' },
          ...IN_PAIRS,
        },
      },
      { test: { name: 'libraries', include: ['test/libraries/**/*.test.ts'], ...IN_PAIRS } },
      { test: { name: 'console', include: ['test/console/*.test.ts'], ...PROCESSES, maxWorkers: 1 } },
      {
        // Containers: an image is built first, and one cluster at a time has the machine to itself.
        test: {
          name: 'cluster',
          include: ['test/cluster/**/*.test.ts'],
          globalSetup: ['test/cluster/setup.ts'],
          // Its own helper container would have to be pulled, and the tests clean up by themselves.
          env: { TESTCONTAINERS_RYUK_DISABLED: 'true', TESTCONTAINERS_HOST_OVERRIDE: '127.0.0.1' },
          testTimeout: 180_000,
          hookTimeout: 300_000,
          maxWorkers: 1,
          fileParallelism: false,
        },
      },
    ],
  },
});

export default config;
