import { fileURLToPath } from 'node:url';

/** Returns the file of a library in this package. `require.resolve` misses those that are only ES modules. */
export function fileOfLibrary(name: string): string {
  return fileURLToPath(import.meta.resolve(name));
}
