/**
 * Tracks key names while several databases are merged into one. A key may overwrite a key of the same name
 * from another database. It must not modify that key's value, and deleting it must not delete the other key
 * too.
 */
import { keyReferences } from '../../store/key-specs.ts';
import { dataCommandOf } from '../../store/table.ts';
import type { Command } from '../commands.ts';
import { quoted } from '../format.ts';

/**
 * Memory limit for tracked names. An untracked name is assumed to exist in every database that has untracked
 * names.
 */
const NAMES_BYTES_MAX: number = 256 * 1024 * 1024;
const BYTES_PER_NAME = 128;

interface Name {
  /** The source database whose version of the key is in the target. */
  readonly owner: number;
  /** Whether the key has been deleted in the database `owner`. */
  readonly gone: boolean;
  /** Other source databases that also have a key of this name, which was overwritten in the target. */
  readonly hidden: readonly number[];
}

const NONE: readonly number[] = [];

export class MergedNames {
  /** Keys that may be missing from the target although they still exist in a source database. */
  readonly lost: Set<string> = new Set();
  /** The first key that replaced a key of the same name from another database. */
  firstReplaced: string | null = null;
  readonly #names = new Map<string, Name>();
  /**
   * Maps each database that SWAPDB has affected to its original number, by which this class identifies it.
   */
  readonly #swapped = new Map<number, number>();
  /** Databases with names that are untracked because of the memory limit. */
  readonly #overflowed = new Set<number>();
  /**
   * The most recent name that was not tracked because of the memory limit. It is remembered because a value
   * is often built by several commands in a row.
   */
  #last: readonly [string, Name] | null = null;
  #freeBytes: number;

  constructor(bytesMax: number = NAMES_BYTES_MAX) {
    this.#freeBytes = bytesMax;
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
        if (!deletes) return `would mix the keys ${quoted(key)} of two databases`;
      } else if (!deletes || this.lost.size > this.#names.size)
        return `may mix keys of two databases: their names take more than ${NAMES_BYTES_MAX} bytes`;
    }
    for (const { key, position, flags, database } of uses) {
      if (flags.includes('RO')) continue;
      const known = this.#find(key, database);
      if (known.owner !== database && !known.gone && this.#names.has(key)) this.firstReplaced ??= key;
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
    const [owner = database, ...hidden] = [...this.#overflowed].filter((each) => each !== database);
    return { owner, hidden: hidden.length > 0 ? hidden : NONE, gone: false };
  }

  #keep(key: string, name: Name): void {
    if (!this.#names.has(key)) {
      if (this.#freeBytes <= 0) {
        this.#overflowed.add(name.owner);
        this.#last = [key, name];
        return;
      }
      this.#freeBytes -= BYTES_PER_NAME + key.length;
    }
    // Copies the key, because a slice of an inline command would keep the whole line in memory.
    this.#names.set(Buffer.from(key, 'latin1').toString('latin1'), name);
  }

  #forget(key: string): void {
    if (this.#names.delete(key)) this.#freeBytes += BYTES_PER_NAME + key.length;
    this.#last = null;
  }
}

/** Whether the command overwrites the key at this position, regardless of its previous value. */
function replaces(name: string, args: Command, position: number): boolean {
  const has = (option: RegExp, from: number): boolean => args.slice(from).some((arg) => option.test(arg));
  if (name === 'SET') return !has(/^(?:[nx]x|keepttl|if\w+)$/i, 3);
  if (name === 'RESTORE') return has(/^replace$/i, 4);
  if (name === 'COPY') return position === 2 && (args[1] === args[2] || has(/^replace$/i, 3));
  return name === 'RENAME' ? position === 2 : /^(?:MSET|P?SETEX|GETSET)$/.test(name);
}
