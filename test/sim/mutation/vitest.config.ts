/**
 * Configuration for tests of mutated code. `hook.ts` handles modules that Node.js loads, this file those that
 * Vitest loads.
 */
import { defineConfig, type ViteUserConfig } from 'vitest/config';
import { hideAws } from '../../support/no-aws.ts';
import { isMutated, mutated } from './mutate.ts';

hideAws();

const pathOf = (id: string): string => id.split('?')[0] ?? '';

const config: ViteUserConfig = defineConfig({
  plugins: [
    {
      name: 'mutation',
      enforce: 'pre',
      // The cache is keyed by file contents, which a mutation does not change on disk.
      configureVitest: ({ defineCacheKeyGenerator }) =>
        defineCacheKeyGenerator(({ id }) => (isMutated(pathOf(id)) ? false : undefined)),
      transform(source, id) {
        const path = pathOf(id);
        return isMutated(path) ? mutated(path, source) : null;
      },
    },
  ],
  test: {
    include: ['{src,test/sim,test/suites/unit}/**/*.test.ts'],
    setupFiles: ['test/support/fast-check.ts'],
    testTimeout: 20_000,
    // Run everything in one process, so that `main.ts` can stop all tests by killing it.
    pool: 'threads',
    fsModuleCache: true,
    fsModuleCachePath: '.cache/mutation',
  },
});

export default config;
