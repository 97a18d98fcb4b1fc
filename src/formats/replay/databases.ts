/**
 * Maps the commands of a file to the databases of a target. Most commands affect only the selected database.
 * The exceptions are FLUSHALL, MOVE, COPY with DB, SWAPDB, and the function and script commands.
 *
 * An import of one database needs --lossy for SWAPDB, and for a MOVE or COPY into that database. One that
 * merges all databases needs it for a command that would change or delete another database's key.
 */
import type { Command } from '../commands.ts';
import type { ReadCommand } from '../format.ts';
import { MergedNames } from './merged-names.ts';

/**
 * Which databases of a file to import. Null: all, and each key keeps its database. A number: only that
 * database. `all`: all, merged into one.
 */
export type Choice = number | 'all' | null;

const SERVER_WIDE: ReadonlySet<string> = new Set(['FUNCTION', 'SCRIPT']);

/** Whether a command does the same in any selected database. */
export function runsAnywhere([typed = '']: Command): boolean {
  const name = typed.toUpperCase();
  return SERVER_WIDE.has(name) || name === 'SWAPDB' || name === 'FLUSHALL';
}

/** Returns the position of the number in COPY's option DB; 0 if there is none. */
function copyOption(args: Command): number {
  return 1 + args.findIndex((arg, at) => at > 2 && arg.toUpperCase() === 'DB');
}

/**
 * Returns the source and destination databases of a command, which are the same for most. `name`: in upper
 * case.
 */
export function databasesOf(
  name: string,
  { args, database }: ReadCommand,
): readonly [from: number, to: number] {
  if (name === 'SWAPDB') return [numberOf(args[1]), numberOf(args[2])];
  const at = name === 'MOVE' ? 2 : name === 'COPY' ? copyOption(args) : 0;
  return [database, at === 0 ? database : numberOf(args[at])];
}

function numberOf(text = ''): number {
  return /^\d{1,9}$/.test(text) ? Number(text) : NaN;
}

export class DatabaseChoice {
  /** Number of commands for each database of the target. */
  readonly counts: Map<number, number> = new Map();
  /** Number of commands for databases that were not chosen. */
  skipped = 0;
  readonly #choice: Choice;
  readonly #into: number | null;
  /** The first database that the file uses. */
  #first: number | null = null;
  #names = new MergedNames();
  /** When all databases are merged into one: the databases of the file that may have keys. */
  readonly #filled = new Set<number>();

  /** `into`: the target database for the chosen data, or for a file that has only one database. */
  constructor(choice: Choice, into: number | null = null) {
    this.#choice = choice;
    this.#into = into ?? (choice === null ? null : 0);
  }

  /** Keys that merging may have deleted although they still exist in one of the source databases. */
  get lost(): ReadonlySet<string> {
    return this.#names.lost;
  }

  get firstReplaced(): string | null {
    return this.#names.firstReplaced;
  }

  /** Returns the command for the target, null if none is needed, or the reason why it can't be imported. */
  route(command: ReadCommand): ReadCommand | string | null {
    const name = (command.args[0] ?? '').toUpperCase();
    const choice = this.#choice;
    const into = this.#into;
    if (SERVER_WIDE.has(name)) return { ...command, database: 0 };
    if (name === 'FLUSHALL') {
      this.#filled.clear();
      this.#names = new MergedNames();
      if (into === null) return { ...command, database: 0 };
      this.#count(into);
      return { ...command, args: ['FLUSHDB'], database: into };
    }
    const [from, to] = databasesOf(name, command);
    if (Number.isNaN(from + to)) return 'names no database';
    if (into === null) {
      this.#count(from);
      if (to !== from) this.#count(to);
      return name === 'SWAPDB' ? { ...command, database: 0 } : command;
    }
    this.#first ??= from;
    if (choice === null && (from !== this.#first || to !== from))
      return 'uses a second database (pass --db <number> or --db all with --to-db)';
    const args =
      choice === 'all'
        ? this.#merged(name, command.args, from, to)
        : this.#forChosenDatabase(name, command.args, from, to);
    if (args === null || typeof args === 'string') return args;
    this.#count(into);
    return { ...command, args, database: into };
  }

  #count(database: number): void {
    this.counts.set(database, (this.counts.get(database) ?? 0) + 1);
  }

  #forChosenDatabase(name: string, args: Command, from: number, to: number): Command | string | null {
    const choice = this.#choice ?? this.#first;
    if (from === choice && to === choice) return withinOne(name, args);
    if (to === choice || (from === choice && name === 'SWAPDB'))
      return `needs the keys of database ${to === choice ? from : to} (import into a server without --db)`;
    // An append-only file contains MOVE only if the key was really moved, so the key has left the chosen
    // database.
    if (from === choice && name === 'MOVE') return ['DEL', args[1] ?? ''];
    this.skipped++;
    return null;
  }

  #merged(name: string, args: Command, from: number, to: number): Command | string | null {
    const filled = this.#filled;
    if (name !== 'FLUSHDB') {
      const clash = this.#names.follow(name, args, from, to);
      if (clash !== null) return `${clash} (import into a server without --db)`;
      filled.add(from).add(to);
      return withinOne(name, args);
    }
    const hadKeys = filled.delete(from);
    if (filled.size === 0) {
      this.#names = new MergedNames();
      return args;
    }
    return hadKeys
      ? `empties only database ${from} of those that --db all merges (import into a server without --db)`
      : null;
  }
}

/**
 * Rewrites a command for the case that its source and destination databases are the same; null if it is then
 * a no-op.
 */
function withinOne(name: string, args: Command): Command | null {
  if (name === 'MOVE' || name === 'SWAPDB') return null;
  const at = name === 'COPY' ? copyOption(args) : 0;
  if (at === 0) return args;
  return args[1] === args[2] ? null : args.toSpliced(at - 1, 2);
}
