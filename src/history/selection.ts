/** The changes that `kvorum history` shows and `kvorum undo` reverts. */
import type { Write } from './write.ts';

/** A change must match every field. An empty list matches all. Names and keys are byte strings. */
export interface Selection {
  /** Unix times in ms, both included. `since` is null for the start of the archive. */
  readonly since: number | null;
  readonly until: number;
  readonly users: readonly string[];
  readonly clients: readonly string[];
  /** In upper case. */
  readonly commands: readonly string[];
  /** A key must be one of `keys`, or start with one of `prefixes`. */
  readonly keys: readonly string[];
  readonly prefixes: readonly string[];
  readonly database: number | null;
}

export function selectsByAuthor({ users, clients }: Selection): boolean {
  return users.length + clients.length > 0;
}

export function selectsByKey({ keys, prefixes, database }: Selection): boolean {
  return keys.length + prefixes.length > 0 || database !== null;
}

export function hasAuthor({ users, clients }: Selection, { author }: Write): boolean {
  if (typeof author === 'string') return users.length + clients.length === 0;
  return (
    (users.length === 0 || users.includes(author.user)) &&
    (clients.length === 0 || clients.includes(author.client))
  );
}

/** A transaction matches if one of its calls does. */
export function hasCommand({ commands }: Selection, { command, inside }: Write): boolean {
  return (
    commands.length === 0 || commands.includes(command) || inside.some((name) => commands.includes(name))
  );
}

export function hasKey(selection: Selection, database: number, key: string): boolean {
  const { keys, prefixes } = selection;
  if (database !== (selection.database ?? database)) return false;
  if (keys.length + prefixes.length === 0 || keys.includes(key)) return true;
  for (const prefix of prefixes) if (key.startsWith(prefix)) return true;
  return false;
}
