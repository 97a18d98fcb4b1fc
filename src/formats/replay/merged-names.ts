/**
 * Follows the names of keys while several databases are merged into one. A key may replace its namesake of
 * another database. It must not build on that value, nor take it along when it is deleted.
 */
import { keyReferences } from '../../store/key-specs.ts';
import { dataCommandOf } from '../../store/table.ts';
import type { Command } from '../commands.ts';
import { quoted } from '../format.ts';

/** Memory for names. A name that finds no room may be in any database that has such names. */
const NAMES_BYTES_MAX: number = 256 * 1024 * 1024;
const BYTES_PER_NAME = 128;

interface Name {
  /** The database whose state of the key the target has. */
  readonly owner: number;
  /** Whether the owner has deleted the key. */
  readonly gone: boolean;
  /** Other databases that have the key. */
  readonly hidden: readonly number[];
}

const NONE: readonly number[] = [];

export class MergedNames {
  /** Keys that may be gone from the target although a database has them. */
  readonly lost: Set<string> = new Set();
  readonly #names = new Map<string, Name>();
  /** Databases go by the numbers that they had before any SWAPDB. */
  readonly #swapped = new Map<number, number>();
  /** Databases with names that found no room. */
  readonly #overflown = new Set<number>();
  /** The last of those names, because a value is often built by several commands in a row. */
  #last: readonly [string, Name] | null = null;
  #room: number;

  constructor(bytesMax: number = NAMES_BYTES_MAX) {
    this.#room = bytesMax;
  }

  /** Returns the reason why the command can't be merged, or null. `name`: in upper case. */
  follow(name: string, args: Command, source: number, destination: number): string | null {
    const from = this.#swapped.get(source) ?? source;
    const to = this.#swapped.get(destination) ?? destination;
    if (name === 'SWAPDB') this.#swapped.set(source, to).set(destination, from);
    const command = dataCommandOf(args);
    if (command?.write !== true) return null;
    const deletes = name === 'DEL' || name === 'UNLINK';
    const uses = keyReferences(command, args).map(({ position, flags }) => {
      const database = position === 1 ? from : to;
      return { key: args[position] ?? '', position, flags, database };
    });
    for (const { key, position, database } of uses) {
      if (this.#find(key, database).owner === database || replaces(name, args, position)) continue;
      if (this.#names.has(key)) {
        if (!deletes) return `would blend the keys ${quoted(key)} of two databases`;
      } else if (!deletes || this.lost.size > this.#names.size)
        return `may blend keys of two databases: their names take more than ${NAMES_BYTES_MAX} bytes`;
    }
    for (const { key, position, flags, database } of uses) {
      if (flags.includes('RO')) continue;
      const known = this.#find(key, database);
      const hidden =
        known.owner === database
          ? known.hidden
          : [...known.hidden.filter((each) => each !== database), ...(known.gone ? NONE : [known.owner])];
      const gone = deletes || name === 'GETDEL' || (name === 'RENAME' && position === 1);
      if (hidden.length > 0 && name !== 'MOVE' && (gone || flags.includes('delete'))) this.lost.add(key);
      else if (!/EXPIRE|PERSIST/.test(name)) this.lost.delete(key);
      if (gone && hidden.length === 0) this.#forget(key);
      else this.#keep(key, { owner: name === 'MOVE' ? to : database, hidden, gone });
    }
    return null;
  }

  #find(key: string, database: number): Name {
    const known = this.#names.get(key) ?? (this.#last?.[0] === key ? this.#last[1] : null);
    if (known !== null) return known;
    const [owner = database, ...hidden] = [...this.#overflown].filter((each) => each !== database);
    return { owner, hidden: hidden.length > 0 ? hidden : NONE, gone: false };
  }

  #keep(key: string, name: Name): void {
    if (!this.#names.has(key)) {
      if (this.#room <= 0) {
        this.#overflown.add(name.owner);
        this.#last = [key, name];
        return;
      }
      this.#room -= BYTES_PER_NAME + key.length;
    }
    // A copy, because a piece of a typed line would keep the whole line in memory.
    this.#names.set(Buffer.from(key, 'latin1').toString('latin1'), name);
  }

  #forget(key: string): void {
    if (this.#names.delete(key)) this.#room += BYTES_PER_NAME + key.length;
    this.#last = null;
  }
}

/** Whether the key at this position gets a value that owes nothing to its former one. */
function replaces(name: string, args: Command, position: number): boolean {
  const has = (option: RegExp, from: number): boolean => args.slice(from).some((arg) => option.test(arg));
  if (name === 'SET') return !has(/^(?:[nx]x|keepttl|if\w+)$/i, 3);
  if (name === 'RESTORE') return has(/^replace$/i, 4);
  if (name === 'COPY') return position === 2 && (args[1] === args[2] || has(/^replace$/i, 3));
  return name === 'RENAME' ? position === 2 : /^(?:MSET|P?SETEX|GETSET)$/.test(name);
}
