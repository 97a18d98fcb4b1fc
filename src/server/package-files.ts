/**
 * Locates the package's own files. This module is one folder below `src`, and every chunk of the build is one
 * folder below `dist`, so the same relative paths hold in both.
 *
 * All other modules must locate files through this one, because a bundled module is no longer in its source
 * folder.
 */
import { fileURLToPath } from 'node:url';

/** False when Node runs the TypeScript sources. */
export const IS_BUILD: boolean = !import.meta.url.endsWith('.ts');

/** `path` is relative to `src` or `dist`. */
export function packageFile(path: string): string {
  return fileURLToPath(new URL(`../${path}`, import.meta.url));
}

/** Programs that are started by path. The build gives each an entry point. */
export const PROGRAMS = [
  'cli/main',
  'cli/dev/with-parent',
  'cli/dev/supervisor/preload',
  'cli/shell/watchdog/main',
  'cli/shell/watchdog/spawner',
] as const;

/** Programs that must start quickly, so they share no chunk with the others. */
export const COURIER_PROGRAM = 'transport/courier-thread';
export const SUPERVISOR_PROGRAM = 'cli/dev/supervisor/main';

export function programFile(
  name: (typeof PROGRAMS)[number] | typeof COURIER_PROGRAM | typeof SUPERVISOR_PROGRAM,
): string {
  return packageFile(`${name}${IS_BUILD ? '.js' : '.ts'}`);
}
