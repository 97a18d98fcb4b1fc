/**
 * All keys of a database in byte order. Copies of their names could take as much memory as the data, so this
 * only divides the keys into short ranges. A range refers to its keys in no order, and their names are read
 * from the store and sorted when they are needed.
 *
 * A request reports its changes when it commits, so the store may be ahead of `add` and `delete`.
 */
import { copyOf } from '../../store/base/latin1.ts';
import { Tree } from '../../store/base/tree.ts';
import { BUCKET_COUNT } from '../../store/keyspace/entry-table.ts';
import type { KeyReference, KeyTable } from '../../store/keyspace/key-table.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { isInRange, type KeyRange } from './key-range.ts';

/** A new range has from `least` to `most` keys. It is rebuilt when it is `full`, or may have become empty. */
const RANGE_KEYS = { least: 16, most: 48, full: 64 } as const;
/** Memory of a range, without the characters of its start. */
const RANGE_BYTES = 700;

/** The keys from `start` up to the start of the next range. */
interface ShortRange {
  readonly start: string;
  /** May include the hashes of deleted keys. */
  readonly references: KeyReference[];
  deletions: number;
}

export class SortedKeys {
  /** Estimated memory. */
  bytes = 0;
  readonly #store: StateMachine;
  readonly #database: number;
  /** The first one starts at the empty key. */
  readonly #ranges = new Tree<ShortRange>();
  /** The first bucket of the key table whose keys may still be missing. */
  #bucket = 0;

  constructor(store: StateMachine, database: number) {
    this.#store = store;
    this.#database = database;
    this.clear();
  }

  get isComplete(): boolean {
    return this.#bucket === BUCKET_COUNT;
  }

  get #table(): KeyTable {
    return this.#store.databases.at(this.#database).table;
  }

  /** Adds the keys of the next bucket. */
  addBucket(): void {
    for (const key of this.#table.keysBetween(this.#bucket++, '', null)) this.add(key);
  }

  add(key: string): void {
    const at = this.#indexOf(key);
    const { references } = this.#rangeAt(at);
    const reference = this.#table.referenceTo(key);
    if (!references.includes(reference) && references.push(reference) === RANGE_KEYS.full) this.#rebuild(at);
  }

  delete(key: string): void {
    const at = this.#indexOf(key);
    const range = this.#rangeAt(at);
    // A hash stays, because another key of the range may have it too.
    const position = range.references.indexOf(key);
    if (position !== -1) range.references.splice(position, 1);
    if (++range.deletions === RANGE_KEYS.least) this.#rebuild(at);
  }

  /** Call when the database has no keys. */
  clear(): void {
    this.#ranges.clear();
    this.bytes = 0;
    this.#insert(0, '', []);
  }

  /** Starts again from the first bucket. */
  discard(): void {
    this.clear();
    this.#bucket = 0;
  }

  /** Visits the keys of the range until `visit` returns false. Returns {@link isComplete}. */
  visit(range: KeyRange, visit: (key: string) => boolean): boolean {
    if (!this.isComplete) return false;
    const { from, to, reverse } = range;
    const [first, last] = [this.#indexOf(from), to === null ? this.#ranges.size - 1 : this.#indexOf(to)];
    for (let done = 0; done <= last - first; done++) {
      const keys = reverse ? this.#keysAt(last - done).reverse() : this.#keysAt(first + done);
      for (const key of keys) if (isInRange(key, range) && !visit(key)) return true;
    }
    return true;
  }

  #indexOf(key: string): number {
    return this.#ranges.countBefore(({ start }) => start > key) - 1;
  }

  #rangeAt(at: number): ShortRange {
    return this.#ranges.at(at) as ShortRange;
  }

  /** Returns the keys of a range in order, without those of slots that this shard does not own. */
  #keysAt(at: number): string[] {
    const { start, references } = this.#rangeAt(at);
    const end = this.#ranges.at(at + 1)?.start;
    const { shard } = this.#store;
    return this.#table
      .keysOf(references)
      .filter((key) => key >= start && (end === undefined || key < end) && !shard.hides(key))
      .sort()
      .filter((key, position, keys) => position === 0 || key !== keys[position - 1]);
  }

  /**
   * Drops the references to deleted keys. Merges a short range with the previous ones, and splits a long one.
   */
  #rebuild(last: number): void {
    let first = last;
    let keys = this.#keysAt(last);
    while (keys.length < RANGE_KEYS.least && first > 0) keys = this.#keysAt(--first).concat(keys);
    const { start } = this.#rangeAt(first);
    for (let at = last; at >= first; at--) this.bytes -= RANGE_BYTES + this.#ranges.deleteAt(at).start.length;
    const count = Math.max(1, Math.ceil(keys.length / RANGE_KEYS.most));
    for (let part = 0, from = 0; part < count; part++) {
      const to = Math.floor(((part + 1) * keys.length) / count);
      // A slice would keep the whole name alive.
      const own = part === 0 ? start : copyOf(separatorOf(keys[from - 1] ?? '', keys[from] ?? ''));
      this.#insert(first + part, own, keys.slice(from, to));
      from = to;
    }
  }

  #insert(at: number, start: string, keys: readonly string[]): void {
    const references = keys.map((key) => this.#table.referenceTo(key));
    this.#ranges.insertAt(at, { start, references, deletions: 0 });
    this.bytes += RANGE_BYTES + start.length;
  }
}

/** Returns the shortest prefix of `after` that is greater than `before`. */
export function separatorOf(before: string, after: string): string {
  let same = 0;
  while (before.charCodeAt(same) === after.charCodeAt(same)) same++;
  return after.slice(0, same + 1);
}
