import { readdirSync } from 'node:fs';

/** Returns the names of the clusters' folders in a backup location. */
export function foldersIn(location: string): string[] {
  return readdirSync(location, { withFileTypes: true }).flatMap((each) =>
    each.isDirectory() ? each.name : [],
  );
}
