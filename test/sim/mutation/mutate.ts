/** Applies a mutation to its source file. */
import { fileURLToPath } from 'node:url';
import { ALL } from './groups.ts';
import type { Edit } from './mutations.ts';

/** The environment variable that names the mutation. Workers and child processes inherit it. */
export const MUTATION_VARIABLE = 'KVORUM_TEST_MUTATION';

const name = process.env[MUTATION_VARIABLE];
const chosen: Edit | null = name === undefined ? null : mutationNamed(name);
const target: string | null =
  chosen === null ? null : fileURLToPath(new URL(`../../../src/${chosen.file}`, import.meta.url));

function mutationNamed(name: string): Edit {
  const mutation = ALL.find((one) => one.name === name);
  if (mutation === undefined) throw new Error(`${MUTATION_VARIABLE}=${name}: there is no such mutation`);
  return mutation;
}

/** Whether this process mutates the file at this path. */
export function isMutated(path: string): boolean {
  return path === target;
}

/** Returns the source that this process runs: mutated for the target file, otherwise unchanged. */
export function mutated(path: string, source: string): string {
  if (chosen === null || !isMutated(path)) return source;
  const { name, file, find, replace } = chosen;
  const parts = source.split(find);
  if (parts.length !== 2) throw new Error(`${name}: its text occurs ${parts.length - 1} times in ${file}`);
  return parts.join(replace);
}
