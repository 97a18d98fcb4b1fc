/** Writes or checks the files that are generated from the code. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** With `--check` on the command line, writes nothing and sets exit code 1 if the file differs. */
export function writeOrCheck(path: string, text: string): void {
  const file = join(import.meta.dirname, '..', path);
  if (!process.argv.includes('--check')) writeFileSync(file, text);
  else if (readFileSync(file, 'utf8') !== text) {
    console.error(`${path} is stale: run npm run docs and commit the result`);
    process.exitCode = 1;
  } else console.log(`${path} is up to date`);
}
