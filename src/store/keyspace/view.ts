/**
 * All keys as they were at one moment, read one after the other while writes go on.
 *
 * Databases and shards are read in order, and the keys of a shard in the order of their bytes. The order
 * inside the table is no part of the state, and the same state must make the same snapshot. Before a key
 * changes in a shard that was not read yet, its old value is kept (a pointer to a string, a fork of a
 * collection). Reading the shard takes such an image instead of the present value, and drops it. So memory is
 * needed only for keys that change ahead of the reader, and no write has to wait.
 */
import { type Entry, TimedEntry } from './entry.ts';
import { type EntryTable, SHARD_COUNT } from './entry-table.ts';
import { fnv1a } from '../base/fnv.ts';
import type { Keyspace, View } from './keyspace.ts';
import { bytesOf, forkOf, type Value } from '../types/value.ts';
import type { Databases } from './databases.ts';

/** The state of a key at that moment. */
export interface Image {
  readonly value: Value;
  readonly expiresAt: number;
  readonly version: number;
  /** In ms since 1970. Null if the store keeps no times. */
  readonly times: { readonly createdAt: number; readonly updatedAt: number } | null;
}

export interface FrozenKey {
  readonly database: number;
  readonly key: string;
  readonly image: Image;
}

const NO_KEYS: readonly FrozenKey[] = [];
/** A fork of a large collection shares most of its memory with the original, and counts only so much. */
const FORK_BYTES_MAX = 64 * 1024;

export class KeyspaceView {
  /** The databases that were not read to their end, the next one last. */
  readonly #views: DatabaseView[];

  constructor({ all }: Databases) {
    this.#views = all
      .flatMap((keyspace) => (keyspace.size > 0 ? [new DatabaseView(keyspace)] : []))
      .reverse();
  }

  /** Number of images held, of keys that changed ahead of the reader. */
  get images(): number {
    return this.#views.reduce((sum, { images }) => sum + images, 0);
  }

  /** Estimated memory that only this view keeps alive. */
  get heldBytes(): number {
    return this.#views.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
  }

  /** Returns the next key without taking it. Undefined at the end. */
  peek(): FrozenKey | undefined {
    for (; this.#views.length > 0; this.#views.pop()?.close()) {
      const next = this.#views.at(-1)?.peek();
      if (next !== undefined) return next;
    }
    return undefined;
  }

  /** Moves on to the key after the next one. */
  take(): void {
    this.#views.at(-1)?.take();
  }

  /** All remaining keys. Each is taken before it is returned. */
  *[Symbol.iterator](): IterableIterator<FrozenKey> {
    for (let next = this.peek(); next !== undefined; next = this.peek()) {
      this.take();
      yield next;
    }
  }

  /** Drops all images and receives no further changes. */
  close(): void {
    for (const view of this.#views.splice(0)) view.close();
  }
}

class DatabaseView implements View {
  /** The number at that moment: SWAPDB may give the keyspace another. */
  readonly #database: number;
  readonly #keyspace: Keyspace;
  readonly #table: EntryTable;
  /** Images of changed keys, for each shard that was not read yet. Null: the key did not exist. */
  readonly #images: (Map<string, Image | null> | undefined)[] = [];
  /** The first shard whose keys have not been collected. */
  #nextShard = 0;
  /** Keys of the last collected shard, and how many of them were taken. */
  #collected: readonly FrozenKey[] = NO_KEYS;
  #taken = 0;
  #imageCount = 0;
  #heldBytes = 0;

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
    this.#database = keyspace.database;
    this.#table = keyspace.table;
    keyspace.addView(this);
  }

  get images(): number {
    return this.#imageCount;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  peek(): FrozenKey | undefined {
    while (this.#taken === this.#collected.length && this.#nextShard < SHARD_COUNT) {
      this.#collected = this.#collect(this.#nextShard);
      this.#taken = 0;
      this.#nextShard++;
    }
    return this.#collected[this.#taken];
  }

  take(): void {
    this.#taken++;
  }

  close(): void {
    this.#keyspace.removeView(this);
  }

  beforeChange(shard: number, key: string, entry: Entry | undefined): void {
    if (shard < this.#nextShard) return;
    const images = (this.#images[shard] ??= new Map());
    if (images.has(key)) return;
    const image = entry === undefined ? null : imageOf(entry);
    images.set(key, image);
    this.#heldBytes += bytesHeld(key, image);
    this.#imageCount++;
  }

  /** The old table is never changed again, so no images are needed from now on. */
  beforeClear(): void {
    this.#heldBytes += this.#keyspace.bytes;
    this.#keyspace.removeView(this);
  }

  /** Returns the keys of a shard as they were at that moment. */
  #collect(at: number): readonly FrozenKey[] {
    const images = this.#images[at];
    // True of most shards of a small store.
    if (images === undefined && this.#table.sizeOf(at) === 0) return NO_KEYS;
    this.#images[at] = undefined;
    this.#imageCount -= images?.size ?? 0;
    for (const [key, image] of images ?? []) this.#heldBytes -= bytesHeld(key, image);
    const database = this.#database;
    const found: FrozenKey[] = [];
    for (const entry of this.#table.entriesOf(at)) {
      const { key } = entry;
      const image = images?.get(key);
      if (image !== null) found.push({ database, key, image: image ?? imageOf(entry) });
    }
    for (const [key, image] of images ?? [])
      if (image !== null && this.#table.get(key, fnv1a(key)) === undefined)
        found.push({ database, key, image });
    return found.sort((one, other) => (one.key < other.key ? -1 : 1));
  }
}

function bytesHeld(key: string, image: Image | null): number {
  const value = image?.value ?? '';
  return Math.min(bytesOf(key, value), typeof value === 'string' ? Infinity : FORK_BYTES_MAX);
}

function imageOf(entry: Entry): Image {
  const { value, expiresAt, version } = entry;
  const times =
    entry instanceof TimedEntry ? { createdAt: entry.createdAt, updatedAt: entry.updatedAt } : null;
  return { value: forkOf(value), expiresAt, version, times };
}
