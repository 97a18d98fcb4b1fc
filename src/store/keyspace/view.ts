/**
 * A point-in-time view of all keys, which can be iterated while writes continue.
 *
 * Databases and buckets are read in order. Before a key changes in a bucket that has not been read yet, its
 * old state (an *image*) is saved in a second table. Reading a bucket returns these images, and skips keys
 * with a newer version. So memory is needed only for existing keys that change before the reader reaches
 * them, and no write has to wait. A rollback drops the images that its request has caused.
 */
import { type Entry, type KeyAttributes, TimedEntry } from './entry.ts';
import { BUCKET_COUNT, bucketOf } from './entry-table.ts';
import { fnv1a } from '../base/fnv.ts';
import { invariant } from '../base/invariant.ts';
import { isPacked, type KeyTable } from './key-table.ts';
import { PackedEntry } from './packed-entry.ts';
import type { Keyspace, View } from './keyspace.ts';
import { forkOf, isString } from '../types/value.ts';
import type { Databases } from './databases.ts';
import { callOf, type DeferredCall } from './packed-calls.ts';
import type { UndoLog, UndoStep } from './undo-log.ts';

/** The state of a key when the view was created. */
export interface Image extends KeyAttributes, Pick<Entry, 'value' | 'expiring'> {
  /** In ms since 1970. Null if the store keeps no times. */
  readonly times: { readonly createdAt: number; readonly updatedAt: number } | null;
}

export interface FrozenKey {
  readonly database: number;
  readonly key: string;
  readonly image: Image;
}

/**
 * The keys of a bucket, in the same order on every node. They must be read before the store is used again.
 */
export interface FrozenBucket {
  readonly database: number;
  readonly entries: readonly Entry[];
}

/**
 * A copy-on-write fork of a large collection shares most of its memory with the original, so it counts as at
 * most this size.
 */
const FORK_BYTES_MAX = 64 * 1024;

export class KeyspaceView {
  /** The databases that are not completely read yet, in reverse order. */
  readonly #views: DatabaseView[];
  /** The remaining keys of the current bucket, in reverse order. */
  #keys: FrozenKey[] = [];

  constructor({ all, undo }: Databases) {
    this.#views = all
      .flatMap((keyspace) => (keyspace.size > 0 ? [new DatabaseView(keyspace, undo)] : []))
      .reverse();
  }

  /** Number of old values that are held because their keys changed before the reader reached them. */
  get images(): number {
    return this.#views.reduce((sum, { images }) => sum + images, 0);
  }

  /** Estimated memory that only this view keeps alive. */
  get heldBytes(): number {
    return this.#views.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
  }

  /** Takes the next bucket that had keys. Returns undefined at the end. */
  takeBucket(): FrozenBucket | undefined {
    for (; this.#views.length > 0; this.#views.pop()?.close()) {
      const next = this.#views.at(-1)?.takeBucket();
      if (next !== undefined) return next;
    }
    return undefined;
  }

  /** Returns the next key without taking it, in the same order on every node. Undefined at the end. */
  peek(): FrozenKey | undefined {
    const bucket = this.#keys.length === 0 ? this.takeBucket() : undefined;
    if (bucket !== undefined)
      this.#keys = bucket.entries
        .map((entry) => ({ database: bucket.database, key: entry.key, image: imageOf(entry) }))
        .reverse();
    return this.#keys.at(-1);
  }

  /** Consumes the key that `peek` has returned. */
  take(): void {
    this.#keys.pop();
  }

  /** All remaining keys. Each is taken before it is returned. */
  *[Symbol.iterator](): IterableIterator<FrozenKey> {
    for (let next = this.peek(); next !== undefined; next = this.peek()) {
      this.take();
      yield next;
    }
  }

  /** Drops all saved old values and stops tracking changes. */
  close(): void {
    this.#keys = [];
    for (const view of this.#views.splice(0)) view.close();
  }
}

class DatabaseView implements View {
  images = 0;
  heldBytes = 0;
  /** The database number when the view was created. SWAPDB may change the keyspace's number later. */
  readonly #database: number;
  readonly #writeNumber: number;
  readonly #keyspace: Keyspace;
  readonly #undo: UndoLog;
  readonly #table: KeyTable;
  #old: KeyTable | null = null;
  /**
   * By bucket: keys that were added after the view was created, although their versions may be older.
   */
  readonly #adopted = new Map<number, Set<string>>();
  /** The first bucket that has not been read, and the number of keys from there on. */
  #nextBucket = 0;
  #left: number;
  /** Whether a key that has an image may have a version from before the view. */
  #hasStaleVersions = false;

  constructor(keyspace: Keyspace, undo: UndoLog) {
    this.#undo = undo;
    this.#keyspace = keyspace;
    this.#database = keyspace.database;
    this.#writeNumber = keyspace.writeNumber;
    this.#table = keyspace.table;
    this.#left = keyspace.size;
    keyspace.addView(this);
  }

  get packedBytes(): number {
    const cleared = this.#isCleared ? this.#table.packed?.used : 0;
    return (this.#old?.packed?.used ?? 0) + (cleared ?? 0);
  }

  /** Whether the original table was replaced by a flush. If so, it never changes again. */
  get #isCleared(): boolean {
    return this.#table !== this.#keyspace.table;
  }

  /**
   * Whether the current write has a number from before the view, which a prepared transaction has reserved.
   */
  get #isWriteOlder(): boolean {
    return this.#keyspace.writeNumber <= this.#writeNumber;
  }

  takeBucket(): FrozenBucket | undefined {
    if (this.#nextBucket > 0) this.#old?.deleteBucket(this.#nextBucket - 1);
    while ((this.#nextBucket = this.#nextOccupied()) < BUCKET_COUNT) {
      const bucket = this.#nextBucket++;
      const entries = this.#old?.entriesOf(bucket) ?? [];
      this.images -= entries.length;
      for (const image of entries) this.heldBytes -= bytesHeld(image);
      this.#table.packed?.prefetchBucket(bucket);
      for (const entry of this.#table.entriesOf(bucket)) if (this.#isUnchanged(entry)) entries.push(entry);
      this.#adopted.delete(bucket);
      this.#left -= entries.length;
      if (entries.length > 0) return { database: this.#database, entries: inOrder(entries) };
    }
    invariant(this.#left === 0, `a keyspace view has missed ${this.#left} keys`);
    return undefined;
  }

  #nextOccupied(): number {
    const from = this.#nextBucket;
    return Math.min(this.#table.nextOccupied(from), this.#old?.nextOccupied(from) ?? BUCKET_COUNT);
  }

  close(): void {
    this.#keyspace.removeView(this);
  }

  beforeChange(entry: Entry, hash: number): void {
    if (bucketOf(hash) < this.#nextBucket || this.#isCleared || !this.#isUnchanged(entry)) return;
    this.#hasStaleVersions ||= this.#isWriteOlder;
    this.#old ??= this.#keyspace.newTable();
    const image = this.#old.insert(entry.key, hash, forkOf(entry.value), entry, 0);
    if (image instanceof TimedEntry) Object.assign(image, timesOf(entry));
    this.heldBytes += bytesHeld(image);
    this.images++;
    if (this.#undo.isOpen) this.#undo.addLocal(new AddedImage(this, entry.key));
  }

  dropImage(key: string): void {
    const hash = fnv1a(key);
    const image = this.#old?.get(key, hash);
    if (image === undefined) return;
    this.heldBytes -= bytesHeld(image);
    this.images--;
    this.#old?.delete(image, hash);
  }

  beforeAdd(key: string, hash: number): void {
    if (this.#isWriteOlder) this.beforeAdopt(key, hash);
  }

  beforeAdopt(key: string, hash: number): void {
    const bucket = bucketOf(hash);
    if (bucket < this.#nextBucket || this.#isCleared) return;
    this.#adopted.set(bucket, (this.#adopted.get(bucket) ?? new Set<string>()).add(key));
  }

  beforeClear(): void {
    if (this.#isCleared) return;
    const { bytes } = this.#keyspace;
    this.heldBytes += bytes;
    if (this.#undo.isOpen) this.#undo.addLocal({ undo: () => void (this.heldBytes -= bytes) });
  }

  /** Returns the key's image if it is a string, or the elements of a packed collection. */
  textOf(key: string): string | undefined {
    const value = this.#old?.get(key, fnv1a(key))?.value;
    if (value === undefined || typeof value === 'string') return value;
    return isString(value) ? undefined : value.pack?.()?.elements.toString();
  }

  #isUnchanged(entry: Entry): boolean {
    if (entry.version > this.#writeNumber) return false;
    if (this.#adopted.size > 0 && this.#adopted.get(bucketOf(fnv1a(entry.key)))?.has(entry.key) === true)
      return false;
    // An unchanged version proves that a string or a cell is unchanged, unless a write had an older number.
    // Other values can be changed in place without a new version, so check whether an old value was saved.
    if (this.#old === null || (!this.#hasStaleVersions && isUnshared(entry))) return true;
    return this.#old.get(entry.key, fnv1a(entry.key)) === undefined;
  }
}

/**
 * Sorts the keys of a bucket, because the same state must produce the same snapshot or export. Sorts by hash,
 * which avoids copying keys that are stored off-heap.
 */
function inOrder(entries: readonly Entry[]): readonly Entry[] {
  const count = entries.length;
  if (count === 1) return entries;
  const ranks = new Float64Array(count);
  entries.forEach((entry, at) => {
    const hash = entry instanceof PackedEntry ? entry.hash : fnv1a(entry.key);
    ranks[at] = Math.floor((hash >>> 0) / BUCKET_COUNT) * 2 ** 32 + at;
  });
  ranks.sort();
  const sorted: Entry[] = [];
  for (let at = 0, first = 0; at < count; at++) {
    const rank = ranks[at] ?? 0;
    sorted.push(entries[rank >>> 0] as Entry);
    if (at + 1 < count && (ranks[at + 1] ?? 0) - rank < count) continue;
    if (first < at)
      for (const twin of sorted.splice(first).sort((one, other) => (one.key < other.key ? -1 : 1)))
        sorted.push(twin);
    first = at + 1;
  }
  return sorted;
}

/** Without this step, a packed key would take its memory twice after a rollback. */
class AddedImage implements UndoStep {
  readonly #view: DatabaseView;
  readonly #key: string;

  constructor(view: DatabaseView, key: string) {
    this.#view = view;
    this.#key = key;
  }

  undo(): void {
    dropImage(this.#view, this.#key);
  }

  toCall(): DeferredCall {
    return callOf(dropImage, this.#view, this.#key);
  }
}

function dropImage(view: DatabaseView, key: string): void {
  view.dropImage(key);
}

/** Whether the value is a plain string or in a cell, and therefore never shares memory with a fork. */
function isUnshared(entry: Entry): boolean {
  return isPacked(entry) || typeof entry.value === 'string';
}

function bytesHeld(image: Entry): number {
  const bytes = image.bytes - image.savedBytes;
  return isUnshared(image) ? bytes : Math.min(bytes, FORK_BYTES_MAX);
}

function timesOf(entry: Entry): Image['times'] {
  return entry instanceof TimedEntry ? { createdAt: entry.createdAt, updatedAt: entry.updatedAt } : null;
}

/** Returns a copy of a key's current state that later writes do not affect. */
export function imageOf(entry: Entry): Image {
  const { expiresAt, version, createVersion, lease } = entry;
  const value = forkOf(entry.value);
  const expiring = typeof value === 'string' ? null : value.expiring;
  return { value, expiresAt, expiring, version, createVersion, lease, times: timesOf(entry) };
}
