/** Finds the packages that `dist` loads from `node_modules`. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Returns the names of the `dependencies` of the package in `folder`. */
export function dependenciesOf(folder: string): string[] {
  const text = readFileSync(join(folder, 'package.json'), 'utf8');
  return Object.keys((JSON.parse(text) as { dependencies?: object }).dependencies ?? {});
}

/** Returns the folders of all direct and indirect dependencies, relative to `root`. */
export function dependencyFolders(root: string): string[] {
  const find = (name: string, from: string): string => {
    const folder = join(from, 'node_modules', name);
    if (existsSync(join(root, folder))) return folder;
    if (from === '.') throw new Error(`${name} is not installed: run npm ci`);
    return find(name, dirname(from));
  };
  const folders = new Set(dependenciesOf(root).map((name) => find(name, '.')));
  for (const folder of folders)
    for (const name of dependenciesOf(join(root, folder))) folders.add(find(name, folder));
  return [...folders].sort();
}
