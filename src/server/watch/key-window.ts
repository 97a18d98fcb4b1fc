/** The first few keys of a database from some key on, in byte order. */
import { Tree } from '../../store/base/tree.ts';
import { BUCKET_COUNT } from '../../store/keyspace/entry-table.ts';
import type { StateMachine } from '../../store/state-machine.ts';

export class KeyWindow {
  readonly #store: StateMachine;
  readonly #database: number;
  readonly #keys = new Tree<string>((one, other) => (one < other ? -1 : one === other ? 0 : 1));
  readonly #from: string;
  readonly #max: number;
  /** The smallest key that was left out because there were more than the maximum. */
  #end: string | null = null;
  /** The first bucket of the key table whose keys may still be missing. */
  #bucket = 0;

  /** Keeps at most `max` keys, the smallest that are not less than `from`. */
  constructor(store: StateMachine, database: number, from: string, max: number) {
    this.#store = store;
    this.#database = database;
    this.#from = from;
    this.#max = max;
  }

  get isComplete(): boolean {
    return this.#bucket === BUCKET_COUNT;
  }

  /** Adds the keys of the next bucket. */
  addBucket(): void {
    const { databases, shard } = this.#store;
    // Skip the keys of slots that this shard does not own. They become visible only when their slots migrate
    // here, and the index is then discarded.
    for (const key of databases.at(this.#database).table.keysBetween(this.#bucket++, this.#from, this.#end))
      if (!shard.hides(key)) this.add(key);
  }

  add(key: string): void {
    if (!this.#covers(key)) return;
    this.#keys.put(key);
    if (this.#keys.size > this.#max) this.#end = this.#keys.deleteAt(this.#max);
  }

  delete(key: string): void {
    this.#keys.delete(key);
  }

  /** Call when the database has no keys. */
  clear(): void {
    this.#keys.clear();
    this.#end = null;
  }

  /** Starts again from the first bucket. */
  discard(): void {
    this.clear();
    this.#bucket = 0;
  }

  /**
   * Visits the keys that are not less than `from` until `visit` returns false. Returns false if it would have
   * needed keys that are not known here.
   */
  visit(from: string, visit: (key: string) => boolean): boolean {
    if (!this.isComplete || from < this.#from) return false;
    let wantsMore = true;
    this.#keys.visit(
      this.#keys.countBefore((key) => key >= from),
      this.#keys.size,
      (key) => (wantsMore = visit(key)),
    );
    return !wantsMore || this.#end === null;
  }

  #covers(key: string): boolean {
    return key >= this.#from && (this.#end === null || key < this.#end);
  }
}
