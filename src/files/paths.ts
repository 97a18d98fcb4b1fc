/**
 * Resolves a path when it is given, so that a later change of the working directory or of a symbolic link
 * does not redirect it.
 */
import { realpathSync } from 'node:fs';
import { basename, dirname, join, normalize, sep } from 'node:path';
import { fileURLToPath, URL } from 'node:url';

/** Returns the absolute path without symbolic links. The directory need not exist. */
export function resolvedDirectory(directory: string): string {
  return resolved(normalize(directory));
}

/**
 * Resolves the directory of a file. Its name stays, even if it is a link, because the name can determine the
 * format. Anything but the name of a file is returned unchanged, for the error of the call that uses it.
 */
export function resolvedFile(file: string | URL): string {
  if (file instanceof URL) return resolvedFile(fileURLToPath(file));
  if (typeof file !== 'string' || file === '' || file.endsWith(sep)) return file;
  return join(resolved(dirname(file)), basename(file));
}

function resolved(path: string): string {
  try {
    return realpathSync.native(path);
  } catch {
    const parent = dirname(path);
    return parent === path ? path : join(resolved(parent), basename(path));
  }
}
