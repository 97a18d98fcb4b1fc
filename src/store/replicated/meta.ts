/**
 * Replicated data besides keys: settings, scripts, function libraries and users. Each kind is a small table
 * of strings by name, in insertion order. The tables are the same on every node, and part of snapshots
 * and of the digest.
 */
import { type ByteReader, ByteWriter } from '../base/bytes.ts';
import { LinkedMap } from '../base/linked-map.ts';
import type { MapView } from '../base/tombstone-map.ts';
import { type DigestTerm, digestTermsOf, type StateKind, type StateRecord } from './kind.ts';

/**
 * The keys of the tables are names, except in `scripts`, where they are SHA-1 hashes. The values of `users`
 * are ACL rules.
 */
export const META_TABLES = ['settings', 'scripts', 'libraries', 'users'] as const;
export type MetaTable = (typeof META_TABLES)[number];

const RECORD_TYPE = 5;
const RECORD_BYTES = 256;

interface TableCopy {
  readonly table: MetaTable;
  readonly keys: readonly string[];
  readonly texts: readonly string[];
}

export class Meta implements StateKind {
  readonly recordTypes: readonly number[] = [RECORD_TYPE];
  readonly #tables: Map<string, LinkedMap<string, string>> = new Map(
    META_TABLES.map((table) => [table, new LinkedMap()]),
  );
  readonly #settings = this.#table('settings');
  /** Total length of the values in each table. */
  readonly #bytes = new Map<string, number>();
  /** Number of changes of each table since this object was made. Differs between nodes. */
  readonly #changes = new Map<string, number>();
  /** For each table, the last request that has saved a copy of it for a rollback. */
  readonly #copiedFor = new Map<string, number>();

  get(table: MetaTable, key: string): string | undefined {
    // Each write reads a setting.
    return (table === 'settings' ? this.#settings : this.#table(table)).get(key);
  }

  /** All entries of a table, oldest first. Don't keep the map while the table changes. */
  entries(table: MetaTable): MapView<string, string> {
    return this.#table(table);
  }

  set(table: MetaTable, key: string, value: string): void {
    this.#changed(table, value.length - (this.get(table, key)?.length ?? 0));
    this.#table(table).set(key, value);
  }

  /** Returns false if the key did not exist. */
  delete(table: MetaTable, key: string): boolean {
    this.#changed(table, -(this.get(table, key)?.length ?? 0));
    return this.#table(table).delete(key);
  }

  /**
   * Returns a function that undoes the next change of the key. Undoing a removal needs a copy of the whole
   * table to restore the insertion order; one copy per request is enough.
   */
  undoStep(table: MetaTable, key: string, removes: boolean, request: number): () => void {
    if (this.#copiedFor.get(table) === request) return () => {};
    const old = this.get(table, key);
    if (!removes) return () => void (old === undefined ? this.delete(table, key) : this.set(table, key, old));
    this.#copiedFor.set(table, request);
    const { keys, texts } = this.#copyOf(table);
    return () => {
      this.clear(table);
      keys.forEach((each, at) => this.set(table, each, texts[at] ?? ''));
    };
  }

  clear(table: MetaTable): void {
    this.#changed(table, -this.bytes(table));
    this.#table(table).clear();
  }

  /** Memory of a table's values, excluding their keys. */
  bytes(table: MetaTable): number {
    return this.#bytes.get(table) ?? 0;
  }

  /**
   * A counter that increases with every change of the table, for invalidating data that a node derives from
   * it.
   */
  changes(table: MetaTable): number {
    return this.#changes.get(table) ?? 0;
  }

  /** Number of entries in all tables. */
  get recordCount(): number {
    let size = 0;
    for (const table of this.#tables.values()) size += table.size;
    return size;
  }

  records(tables: readonly MetaTable[] = META_TABLES): Iterable<StateRecord> {
    return recordsOf(tables.map((table) => this.#copyOf(table)));
  }

  digest(tables: readonly MetaTable[] = META_TABLES): Iterable<DigestTerm> {
    return digestTermsOf(this.records(tables));
  }

  #copyOf(table: MetaTable): TableCopy {
    return { table, keys: [...this.#table(table).keys()], texts: [...this.#table(table).values()] };
  }

  restore(reader: ByteReader): void {
    const name = reader.string('the name of a table');
    const table = this.#tables.get(name);
    if (table === undefined) reader.fail(`corrupt snapshot: unknown table ${JSON.stringify(name)}`);
    const key = reader.string('a key of a table');
    if (table.has(key)) reader.fail(`corrupt snapshot: duplicate key in table ${name}`);
    const text = reader.string('a value of a table');
    table.set(key, text);
    this.#changed(name, text.length);
  }

  #changed(table: string, bytes: number): void {
    this.#bytes.set(table, (this.#bytes.get(table) ?? 0) + bytes);
    this.#changes.set(table, (this.#changes.get(table) ?? 0) + 1);
  }

  #table(name: MetaTable): LinkedMap<string, string> {
    // All tables exist from the beginning.
    return this.#tables.get(name) as LinkedMap<string, string>;
  }
}

function* recordsOf(copies: readonly TableCopy[]): Generator<StateRecord, void> {
  const writer = new ByteWriter(RECORD_BYTES);
  for (const { table, keys, texts } of copies)
    for (const [at, key] of keys.entries()) {
      writer.truncate(0);
      for (const text of [table, key, texts[at] ?? '']) writer.string(text);
      yield { type: RECORD_TYPE, body: writer.view().toString('latin1') };
    }
}
