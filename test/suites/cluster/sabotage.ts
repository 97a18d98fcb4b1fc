/** Deliberately broken builds: a `dist` like the one in the image, but with one safety guard removed. */
import { cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { bundle } from '../../../scripts/build/bundle.ts';
import { MUTATIONS } from '../../sim/mutation/mutations.ts';

const ROOT = resolve(import.meta.dirname, '../../..');

export interface BrokenBuild {
  readonly dist: string;
  remove(): Promise<void>;
}

/**
 * Builds a copy of the sources without the guard of this name (see test/sim/mutation). Fails if there is no
 * such guard.
 */
export async function buildWithout(guard: string): Promise<BrokenBuild> {
  const mutation = MUTATIONS.find(({ name }) => name === guard);
  if (mutation === undefined)
    throw new Error(`there is no guard named ${guard} in test/sim/mutation/mutations.ts`);
  const directory = await mkdtemp(join(tmpdir(), `kvorum-without-${guard}-`));
  const copies = ['src', 'package.json', 'tsconfig.json'];
  await Promise.all(copies.map((name) => cp(join(ROOT, name), join(directory, name), { recursive: true })));
  await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
  const file = join(directory, 'src', mutation.file);
  const parts = (await readFile(file, 'utf8')).split(mutation.find);
  if (parts.length !== 2)
    throw new Error(`the text of ${guard} occurs ${parts.length - 1} times in ${mutation.file}`);
  await writeFile(file, parts.join(mutation.replace));
  await bundle(directory);
  return {
    dist: join(directory, 'dist'),
    remove: () => rm(directory, { recursive: true }),
  };
}
