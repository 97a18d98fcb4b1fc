/** The first few keys of a range of a database, in the direction of that range. */
import { Tree } from '../../store/base/tree.ts';
import { BUCKET_COUNT } from '../../store/keyspace/entry-table.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { isInRange, type KeyRange, lowerOf } from './key-range.ts';

export class KeyWindow {
  /** The most keys that it keeps. */
  readonly max: number;
  readonly #store: StateMachine;
  readonly #database: number;
  readonly #keys = new Tree<string>((one, other) => (one < other ? -1 : one === other ? 0 : 1));
  readonly #wanted: KeyRange;
  /** The part of the wanted range that remains after keys beyond the maximum were left out. */
  #kept: KeyRange;
  /** The first bucket of the key table whose keys may still be missing. */
  #bucket = 0;

  constructor(store: StateMachine, database: number, range: KeyRange, max: number) {
    this.#store = store;
    this.#database = database;
    this.#wanted = this.#kept = range;
    this.max = max;
  }

  get isComplete(): boolean {
    return this.#bucket === BUCKET_COUNT;
  }

  /** Adds the keys of the next bucket. */
  addBucket(): void {
    const { databases, shard } = this.#store;
    const { from, to } = this.#kept;
    // Skip the keys of slots that this shard does not own. They become visible only when their slots migrate
    // here, and the index is then discarded.
    for (const key of databases.at(this.#database).table.keysBetween(this.#bucket++, from, to))
      if (!shard.hides(key)) this.add(key);
  }

  add(key: string): void {
    const [keys, kept] = [this.#keys, this.#kept];
    if (!isInRange(key, kept)) return;
    keys.put(key);
    if (keys.size <= this.max) return;
    this.#kept = kept.reverse
      ? { ...kept, from: `${keys.deleteAt(0)}\0` }
      : { ...kept, to: keys.deleteAt(this.max) };
  }

  delete(key: string): void {
    this.#keys.delete(key);
  }

  /** Call when the database has no keys. */
  clear(): void {
    this.#keys.clear();
    this.#kept = this.#wanted;
  }

  /**
   * Whether a reader of the range starts in this window and in its direction, and ends in the range that it
   * was made for. The reader may have reached the end of the keys that were kept.
   */
  serves({ from, to, reverse }: KeyRange): boolean {
    const [wanted, kept] = [this.#wanted, this.#kept];
    if (reverse !== wanted.reverse || from < wanted.from || lowerOf(to, wanted.to) !== to) return false;
    return reverse ? to === null || to >= kept.from : kept.to === null || from <= kept.to;
  }

  /**
   * Visits the keys of the range until `visit` returns false. Returns false if it would have needed keys that
   * are not known here.
   */
  visit(range: KeyRange, visit: (key: string) => boolean): boolean {
    if (!this.isComplete || !this.serves(range)) return false;
    const { from, to, reverse } = range;
    const keys = this.#keys;
    let wantsMore = true;
    keys[reverse ? 'visitBackwards' : 'visit'](
      keys.countBefore((key) => key >= from),
      keys.countBefore((key) => to !== null && key >= to),
      (key) => (wantsMore = visit(key)),
    );
    return !wantsMore || (from >= this.#kept.from && lowerOf(to, this.#kept.to) === to);
  }
}
