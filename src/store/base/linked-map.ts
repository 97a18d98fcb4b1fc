/**
 * A map in exact insertion order, which finds its oldest key and moves a key to the end in constant time. A
 * `Map` does neither: each new iterator first skips all deleted entries, and see `TombstoneMap`.
 *
 * During an iteration, the only change allowed is to delete the current key.
 */
import { type MapView, type PrimitiveKey, TombstoneMap } from './tombstone-map.ts';

interface Link<Key, Value> {
  readonly key: Key;
  value: Value;
  older: Link<Key, Value> | null;
  newer: Link<Key, Value> | null;
}

export class LinkedMap<Key extends PrimitiveKey, Value> implements MapView<Key, Value> {
  readonly #links = new TombstoneMap<Key, Link<Key, Value>>();
  #oldest: Link<Key, Value> | null = null;
  #newest: Link<Key, Value> | null = null;

  get size(): number {
    return this.#links.size;
  }

  get oldestKey(): Key | undefined {
    return this.#oldest?.key;
  }

  get(key: Key): Value | undefined {
    return this.#links.get(key)?.value;
  }

  has(key: Key): boolean {
    return this.#links.has(key);
  }

  /** An existing key keeps its place. */
  set(key: Key, value: Value): void {
    const link = this.#links.get(key);
    if (link !== undefined) link.value = value;
    else this.#links.set(key, this.#append({ key, value, older: null, newer: null }));
  }

  /** Makes the key the newest one if it exists, and returns its value. */
  moveToEnd(key: Key): Value | undefined {
    const link = this.#links.get(key);
    if (link === undefined || link === this.#newest) return link?.value;
    this.#unlink(link);
    return this.#append(link).value;
  }

  /** Returns false if the key did not exist. */
  delete(key: Key): boolean {
    const link = this.#links.get(key);
    if (link === undefined) return false;
    this.#unlink(link);
    return this.#links.delete(link.key);
  }

  clear(): void {
    this.#links.clear();
    this.#oldest = this.#newest = null;
  }

  *keys(): IterableIterator<Key> {
    for (let link = this.#oldest; link !== null; link = link.newer) yield link.key;
  }

  *values(): IterableIterator<Value> {
    for (let link = this.#oldest; link !== null; link = link.newer) yield link.value;
  }

  *[Symbol.iterator](): IterableIterator<readonly [Key, Value]> {
    for (let link = this.#oldest; link !== null; link = link.newer) yield [link.key, link.value];
  }

  #append(link: Link<Key, Value>): Link<Key, Value> {
    link.older = this.#newest;
    link.newer = null;
    if (this.#newest === null) this.#oldest = link;
    else this.#newest.newer = link;
    this.#newest = link;
    return link;
  }

  /** The link itself stays as it is, so that an iteration can continue from it. */
  #unlink({ older, newer }: Link<Key, Value>): void {
    if (older === null) this.#oldest = newer;
    else older.newer = newer;
    if (newer === null) this.#newest = older;
    else newer.older = older;
  }
}
