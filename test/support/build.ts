/** Tests of real processes run the build that users get. This is also their global setup. */
import { join, resolve } from 'node:path';
import { copyBuild } from '../../scripts/build/installation.ts';

const ROOT = resolve(import.meta.dirname, '../..');

/** The `kvorum` command. */
export const MAIN: string = join(ROOT, 'dist/cli/main.js');
/** What `import 'kvorum'` loads, as a URL. */
export const LIBRARY: string = new URL('../../dist/embedded/index.js', import.meta.url).href;

/** Returns the entry script for the option `--dist`. */
export function mainOf(dist: string): string {
  return dist === '' ? MAIN : resolve(dist, 'cli/main.js');
}

/** Makes `directory` an installation of the package. */
export function copyBuildTo(directory: string): void {
  copyBuild(ROOT, directory);
}

let building: Promise<unknown> | undefined;

export async function setup(): Promise<void> {
  await (building ??= import('../../scripts/build/bundle.ts').then(({ bundle }) => bundle(ROOT)));
}
