import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';

/** Returns the absolute path if it exists, or else its nearest ancestor that does. */
export function nearestPath(path: string): string {
  let nearest = resolve(path);
  while (!existsSync(nearest) && nearest !== dirname(nearest)) nearest = dirname(nearest);
  return nearest;
}
