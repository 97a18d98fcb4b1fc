import type { DatabaseKey } from '../store/keyspace/databases.ts';

/** Items by their database and key. */
export class KeyMap<Item extends DatabaseKey> {
  readonly #byDatabase: (Map<string, Item> | undefined)[] = [];

  get isEmpty(): boolean {
    return this.#byDatabase.length === 0;
  }

  get(database: number, key: string): Item | undefined {
    return this.#byDatabase[database]?.get(key);
  }

  add(item: Item): Item {
    (this.#byDatabase[item.database] ??= new Map()).set(item.key, item);
    return item;
  }

  *[Symbol.iterator](): IterableIterator<Item> {
    for (const items of this.#byDatabase) yield* items?.values() ?? [];
  }
}
