/**
 * Builds `dist` after `npm ci`, and for an installation from a Git URL. This file is JavaScript, because it
 * runs on the machine's own Node where the one from npm cannot start, as on Alpine.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';

const PRIVATE_NODE = 'node_modules/.bin/node';

// With `--omit=dev`, there is nothing to build with.
if (!existsSync('node_modules/rolldown')) process.exit(0);

if (process.platform === 'linux' && existsSync(PRIVATE_NODE) && spawnSync(PRIVATE_NODE, ['-v']).status !== 0) {
  rmSync(PRIVATE_NODE);
  console.error(`kvorum: the Node from npm needs glibc, so the npm scripts use ${process.execPath}`);
}
if (!process.features.typescript) {
  console.error(
    `kvorum: Node ${process.versions.node} at ${process.execPath} can't run TypeScript; install Node 24, or build the Docker image`,
  );
  process.exit(1);
}
await import('./main.ts');
