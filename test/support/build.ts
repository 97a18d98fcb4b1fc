/** Tests of real processes run the build that users get. This is also their global setup. */
import { cpSync } from 'node:fs';
import { join, resolve } from 'node:path';

const ROOT = resolve(import.meta.dirname, '../..');

/** The `kvorum` command. */
export const MAIN: string = join(ROOT, 'dist/cli/main.js');
/** What `import 'kvorum'` loads, as a URL. */
export const LIBRARY: string = new URL('../../dist/embedded/index.js', import.meta.url).href;

/** Makes `directory` an installation of the package. */
export function copyBuildTo(directory: string): void {
  for (const name of ['dist', 'package.json'])
    cpSync(join(ROOT, name), join(directory, name), { recursive: true });
}

let building: Promise<void> | undefined;

export function setup(): Promise<void> {
  return (building ??= import('../../scripts/build/bundle.ts').then(({ bundle }) => bundle(ROOT)));
}
