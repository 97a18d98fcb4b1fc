/** The library and its alternatives behind one interface, and the data that the benchmarks give them. */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { ClassicLevel } from 'classic-level';
import { open as openLmdb } from 'lmdb';
import { open, type Store } from '../src/embedded/index.ts';

export type Durability = 'none' | 'process' | 'power';

/** A store under test. A method that returns no promise is done when it returns. */
export interface Subject {
  get(key: string): string | undefined;
  set(key: string, value: string): Promise<unknown> | void;
  batch(pairs: readonly (readonly [string, string])[]): Promise<unknown> | void;
  /**
   * Counts the keys with this prefix, and reads each value. Null if the store would have to scan all keys.
   */
  scan: ((prefix: string) => number | Promise<number>) | null;
  /** Deletes the keys with this prefix. */
  clear?(prefix: string): Promise<unknown> | void;
  /** Reads and writes a key in a transaction. */
  update?(key: string, value: string): Promise<unknown> | void;
  close(): Promise<unknown> | void;
}

export interface System {
  readonly name: string;
  /** Returns null if the system has no such durability. */
  open(directory: string, durability: Durability): Promise<Subject | null>;
}

const FILL_KEYS = 1000;

/**
 * Returns a flat copy of the string, like those read from files and sockets. V8 keeps a concatenated string
 * as a rope for a while.
 */
const flatten = (text: string): string => Buffer.from(text, 'latin1').latin1Slice();
export const keyOf = (at: number): string => flatten(`user:${String(at).padStart(11, '0')}`);
const textOf = (at: number): string => flatten(String(at).padStart(100, 'value '));
const endOf = (prefix: string): string => `${prefix}\u{10FFFF}`;

export interface Data {
  readonly size: number;
  readonly keys: readonly string[];
  readonly texts: readonly string[];
  /** Every index once, in pseudo-random order. */
  readonly shuffled: Int32Array;
}

export const dataOf = (size: number): Data => ({
  size,
  keys: Array.from({ length: size }, (_, at) => keyOf(at)),
  texts: Array.from({ length: size }, (_, at) => textOf(at)),
  shuffled: shuffle(size),
});

export const systems: readonly System[] = [
  {
    name: 'Map',
    open: async (_directory, durability) => {
      if (durability !== 'none') return null;
      const map = new Map<string, string>();
      return {
        get: (key) => map.get(key),
        set: (key, value) => void map.set(key, value),
        batch: (pairs) => {
          for (const [key, value] of pairs) map.set(key, value);
        },
        scan: null,
        close() {},
      };
    },
  },
  {
    name: 'kvorum',
    open: async (directory, durability) => subjectOf(await openStore(directory, durability), durability),
  },
  {
    name: 'lmdb',
    open: async (directory, durability) => {
      const db = openLmdb<string, string>({
        path: join(directory, 'data'),
        encoding: 'string',
        noSync: durability !== 'power',
        mapSize: 4 * 1024 ** 3,
      });
      return {
        get: (key) => db.get(key),
        // LMDB groups concurrent writes into one transaction, which is flushed before the promise resolves.
        set: (key, value) => db.put(key, value),
        batch: (pairs) =>
          db.batch(() => {
            for (const [key, value] of pairs) void db.put(key, value);
          }),
        scan: (prefix) => {
          let count = 0;
          for (const { value } of db.getRange({ start: prefix, end: endOf(prefix) }))
            if (value !== '') count++;
          return count;
        },
        clear: (prefix) =>
          db.transaction(() => {
            for (const key of Array.from(db.getKeys({ start: prefix, end: endOf(prefix) })))
              db.removeSync(key);
          }),
        update: (key, value) => db.transaction(() => void (db.get(key), db.putSync(key, value))),
        close: () => db.close(),
      };
    },
  },
  {
    name: 'classic-level',
    open: async (directory, durability) => {
      const db = new ClassicLevel(join(directory, 'data'));
      await db.open();
      const sync = durability === 'power';
      return {
        get: (key) => db.getSync(key),
        set: (key, value) => db.put(key, value, { sync }),
        batch: (pairs) =>
          db.batch(
            pairs.map(([key, value]) => ({ type: 'put', key, value })),
            { sync },
          ),
        scan: async (prefix) => (await db.values({ gte: prefix, lt: endOf(prefix) }).all()).length,
        clear: (prefix) => db.clear({ gte: prefix, lt: endOf(prefix) }),
        close: () => db.close(),
      };
    },
  },
  {
    name: 'SQLite',
    open: async (directory, durability) => {
      const db = new DatabaseSync(join(directory, 'data'));
      db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = ${durability === 'power' ? 'FULL' : 'OFF'}`);
      db.exec('CREATE TABLE IF NOT EXISTS entries (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID');
      const get = db.prepare('SELECT value FROM entries WHERE key = ?');
      const put = db.prepare(
        'INSERT INTO entries VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value',
      );
      const range = db.prepare('SELECT value FROM entries WHERE key >= ? AND key < ?');
      const clear = db.prepare('DELETE FROM entries WHERE key >= ? AND key < ?');
      return {
        get: (key) => get.get(key)?.['value'] as string | undefined,
        set: (key, value) => void put.run(key, value),
        batch: (pairs) => {
          db.exec('BEGIN');
          for (const [key, value] of pairs) put.run(key, value);
          db.exec('COMMIT');
        },
        scan: (prefix) => range.all(prefix, endOf(prefix)).length,
        clear: (prefix) => void clear.run(prefix, endOf(prefix)),
        update: (key, value) => {
          db.exec('BEGIN');
          get.get(key);
          put.run(key, value);
          db.exec('COMMIT');
        },
        close: () => db.close(),
      };
    },
  },
];

export function openStore(directory: string, durability: Durability): Promise<Store> {
  if (durability === 'none') return open();
  return open({ directory, sync: durability === 'power' ? 'always' : 'interval' });
}

export function subjectOf(store: Store, durability: Durability): Subject {
  return {
    get: (key) => store.get(key),
    // Not awaited, because the write need not survive.
    set: (key, value) => (durability === 'none' ? void store.set(key, value) : store.set(key, value)),
    batch: (pairs) => {
      const batch = store.batch();
      for (const [key, value] of pairs) batch.put(key, value);
      return batch.write();
    },
    scan: (prefix) => {
      let count = 0;
      for (const value of store.values({ prefix })) if (value !== '') count++;
      return count;
    },
    clear: (prefix) => store.clear({ prefix }),
    update: (key, value) => store.transaction((tx) => void (tx.get(key), tx.set(key, value))),
    close: () => store.close(),
  };
}

/** Writes entries that only the store holds. */
export async function fill(store: Store, entries: number): Promise<void> {
  for (const [count, at] of shuffle(entries).entries()) {
    void store.set(keyOf(at), textOf(at));
    if ((count + 1) % FILL_KEYS === 0) await store.flush();
  }
  await store.flush();
}

/** Every number below `count` once, the same order in every run. */
function shuffle(count: number): Int32Array {
  const order = Int32Array.from({ length: count }, (_, at) => at);
  let seed = 1;
  for (let at = count - 1; at > 0; at--) {
    seed = (Math.imul(seed, 1103515245) + 12345) & 0x7fffffff;
    const other = seed % (at + 1);
    const kept = order[at] ?? 0;
    order[at] = order[other] ?? 0;
    order[other] = kept;
  }
  return order;
}
