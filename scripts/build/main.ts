/**
 * `npm run build`: writes the bundles and the type declarations to `dist`. With `--install DIRECTORY`, it
 * also copies them there, together with the dependencies.
 */
import { execFileSync } from 'node:child_process';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { bundle } from './bundle.ts';
import { install } from './installation.ts';

const ROOT = resolve(import.meta.dirname, '../..');

const { values } = parseArgs({ options: { install: { type: 'string' } } });
const bundled = await bundle(ROOT);
execFileSync(process.execPath, ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json'], {
  cwd: ROOT,
  stdio: 'inherit',
});
if (values.install !== undefined) install(ROOT, values.install, bundled);
