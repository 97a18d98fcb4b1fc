/**
 * A program that bundles `src/console`, and prints the texts of the page's files as JSON. `npm run build`
 * saves the output; a node that runs from the sources starts the program itself, see `files.ts`.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'rolldown';

const ROOT = join(import.meta.dirname, '../../..');
const SOURCES = join(ROOT, 'src/console');
const read = (name: string): string => readFileSync(join(SOURCES, name), 'utf8');

const { output } = await build({
  input: join(SOURCES, 'main.tsx'),
  tsconfig: join(SOURCES, 'tsconfig.json'),
  output: { minify: true },
  write: false,
});
const license = readFileSync(join(ROOT, 'node_modules/preact/LICENSE'), 'utf8');

console.log(
  JSON.stringify({
    '/': read('index.html'),
    '/console/app.js': `${output[0].code}\n/* Contains Preact.\n\n${license}*/\n`,
    '/console/app.css': read('base.css') + read('pages.css'),
    '/console/icon.svg': read('icon.svg'),
  }),
);
