/** Makes a folder that runs without npm, for the archive and the image. */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { componentsOf, noticesOf } from './components.ts';
import { dependencyFolders } from './dependencies.ts';
import type { Component } from './licenses.ts';

/** Copies the build at `root`, and its dependencies as they are installed there. */
export function copyBuild(root: string, target: string): void {
  for (const name of ['dist', 'package.json', 'LICENSE', ...dependencyFolders(root)]) {
    const nested = join(root, name, 'node_modules');
    cpSync(join(root, name), join(target, name), { recursive: true, filter: (path) => path !== nested });
  }
}

/** Copies the build, with licences and a bill of materials that cover both `others` and the dependencies. */
export function install(root: string, target: string, others: readonly Component[]): void {
  copyBuild(root, target);
  const manifests = dependencyFolders(root).map((folder) => join(root, folder, 'package.json'));
  for (const [name, text] of noticesOf(root, [...others, ...componentsOf(manifests)]))
    writeFileSync(join(target, 'dist', name), text);
}
