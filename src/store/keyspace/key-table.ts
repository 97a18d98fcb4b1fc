/**
 * Stores the keys of a database, either packed into off-heap buffers or as objects on V8's heap.
 *
 * The garbage collector visits every object repeatedly, so a server packs the most numerous values: short
 * strings and small collections. Large values are few, and stay on the heap. A key that has moved to the heap
 * stays there, unless it holds a collection that shrinks again. Keys with a lease are always on the heap, so
 * that cells need no space for one.
 *
 * Where a key is stored may differ between nodes, and is invisible to commands.
 *
 * The library keeps all keys on the heap, because it returns their strings without copying them.
 */
import { fnv1a, fnv1aOfBytes } from '../base/fnv.ts';
import type { Collection } from '../types/collection.ts';
import { Lock } from '../types/lock.ts';
import { PACKED_STRING_BYTES_MAX, savedBytesOf, type Value } from '../types/value.ts';
import { BucketSizes } from './bucket-sizes.ts';
import type { Address } from '../base/cells.ts';
import { bucketOf, RANK_COUNT } from './scan-order.ts';
import type { StoredString } from './stored-string.ts';
import { ExpiryHeap } from './expiry-heap.ts';
import { attributesOf, type Entry, HeapEntry, type KeyAttributes, TimedEntry } from './entry.ts';
import { EntryTable } from './entry-table.ts';
import { LeasedKeys } from './leased-keys.ts';
import { LockIndex } from './lock-index.ts';
import { PackedEntry } from './packed-entry.ts';
import { suspended } from './packed-expiry-heap.ts';
import { type CellValue, PackedTable } from './packed-table.ts';

const KEY_BYTES_MAX = 1024;
/**
 * Number of random timers that `anyExpiring` tries, because up to half of those in the expiry heap may be
 * stale.
 */
const TIMERS_TRIED = 4;
const NO_KEYS = new BucketSizes();

/** Stands for a key wherever it is stored: its hash, or its name if a search by hash would be slow. */
export type KeyReference = number | string;

/** The keys of one database. The `hash` parameter of its methods must be {@link fnv1a} of the key. */
export class KeyTable {
  /** The off-heap keys. Null in a store that keeps all keys on the heap. */
  readonly packed: PackedTable | null;
  readonly leased: LeasedKeys = new LeasedKeys();
  readonly locks: LockIndex = new LockIndex();
  readonly #heap = new EntryTable();
  #heapSize = 0;
  readonly #deadlines = new ExpiryHeap();
  readonly #timed: boolean;

  /** `timed`: whether entries are {@link TimedEntry}. */
  constructor(timed: boolean, packs: boolean) {
    this.#timed = timed;
    this.packed = packs ? new PackedTable() : null;
  }

  /** Number of keys with a TTL. */
  get expiring(): number {
    return this.#deadlines.count + (this.packed?.deadlines.count ?? 0);
  }

  /** In ms since 1970, or Infinity. */
  get earliestExpiry(): number {
    return Math.min(this.#deadlines.earliest(), this.packed?.deadlines.earliest ?? Infinity);
  }

  sizeOf(bucket: number): number {
    return this.#heap.sizeOf(bucket) + (this.packed?.index.sizeOf(bucket) ?? 0);
  }

  /** Returns the first bucket from `from` on that has a key, or the number of buckets. */
  nextOccupied(from: number): number {
    return this.#heap.sizes.nextOccupied(from, this.packed?.index.sizes ?? NO_KEYS);
  }

  /** Returns the bucket of the key at an index, in the order of buckets. */
  bucketAt(index: number): number {
    return this.#heap.sizes.bucketAt(index, this.packed?.index.sizes ?? NO_KEYS);
  }

  get(key: string, hash: number): Entry | undefined {
    const { packed } = this;
    const address = packed === null ? 0 : packed.find(key, hash);
    if (packed === null || address === 0) return this.#heapSize === 0 ? undefined : this.#heap.get(key, hash);
    return new PackedEntry(packed, this.#heap, address, hash, key);
  }

  /** Faster than `get`, because a lock is never packed. */
  hasLock(key: string): boolean {
    return this.locks.size > 0 && this.#heap.get(key, fnv1a(key))?.value instanceof Lock;
  }

  /**
   * Returns the entries of a bucket in no particular order. Read-only, and valid only until the next change.
   */
  entriesOf(bucket: number): Entry[] {
    const entries: Entry[] = this.#heap.entriesOf(bucket);
    const { packed } = this;
    if (packed === null || packed.index.sizeOf(bucket) === 0) return entries;
    const slots = packed.index.slotsOf(bucket);
    for (let at = 0; at < slots.length; at += 2) {
      const address = slots[at + 1] ?? 0;
      if (address !== 0) entries.push(new PackedEntry(packed, this.#heap, address, slots[at] ?? 0));
    }
    return entries;
  }

  /** Returns the keys of a bucket in the same order on every node. */
  sortedKeysOf(bucket: number): string[] {
    return this.keysBetween(bucket, '', null).sort();
  }

  /** See `EntryTable.keysWithPrefix`. For the library, whose keys are all on the heap. */
  heapKeysWithPrefix(prefix: string): string[] {
    return this.#heap.keysWithPrefix(prefix);
  }

  /** Returns the keys of a bucket in the range `[from, end)`, in no particular order. `null`: no end. */
  keysBetween(bucket: number, from: string, end: string | null): string[] {
    const keys: string[] = [];
    for (const { key } of this.#heap.entriesOf(bucket))
      if (key >= from && (end === null || key < end)) keys.push(key);
    const { packed } = this;
    packed?.prefetchBucket(bucket);
    packed?.index.visit(bucket, (_hash, address) => {
      if ((end === null || packed.isKeyBefore(address, end)) && !packed.isKeyBefore(address, from))
        keys.push(packed.keyAt(address));
    });
    return keys;
  }

  referenceTo(key: string): KeyReference {
    if (key.length > KEY_BYTES_MAX) return key;
    const hash = fnv1a(key);
    return this.#heap.isCrowded(bucketOf(hash)) ? key : hash;
  }

  /** Returns the names among the references, and all current keys that have one of the hashes. */
  keysOf(references: readonly KeyReference[]): string[] {
    const keys: string[] = [];
    const { packed } = this;
    const addPacked = (address: Address): unknown => packed && keys.push(packed.keyAt(address));
    for (const reference of references) {
      if (typeof reference === 'string') keys.push(reference);
      else {
        packed?.index.visitByHash(reference, addPacked);
        if (this.#heapSize > 0) this.#heap.collectKeys(reference, keys);
      }
    }
    return keys;
  }

  /** Like `entriesOf`, for the ranks `[from, to)`: see `scan-order.ts`. */
  entriesByRank(bucket: number, from: number, to: number): Entry[] {
    if (to - from === RANK_COUNT) return this.entriesOf(bucket);
    const entries: Entry[] = this.#heap.entriesByRank(bucket, from, to);
    const { packed } = this;
    packed?.index.visitByRank(bucket, from, to, (hash, address) =>
      entries.push(new PackedEntry(packed, this.#heap, address, hash)),
    );
    return entries;
  }

  /** Adds a key, which must not exist yet. */
  add(key: string, hash: number, value: Value, version: number, usage: number, createVersion = 0): Entry {
    const { packed } = this;
    const content = pack(value);
    if (packed === null || content === null || key.length > KEY_BYTES_MAX)
      return this.#addToHeap(key, hash, value, version, usage, createVersion);
    const address = packed.add(key, hash, content);
    if (address === 0) return this.#addToHeap(key, hash, value, version, usage, createVersion);
    packed.initialize(address, version, createVersion, usage);
    return new PackedEntry(packed, this.#heap, address, hash, key).placed(address, value);
  }

  /** Like `add`, for a key that has existed elsewhere. */
  insert(key: string, hash: number, value: Value, attributes: KeyAttributes, usage: number): Entry {
    const { version, createVersion, expiresAt, lease } = attributes;
    const entry = this.add(key, hash, value, version, usage, createVersion);
    if (expiresAt !== 0) this.setExpiry(entry, expiresAt);
    this.setLease(entry, lease);
    return entry;
  }

  setValue(entry: Entry, value: Value): void {
    const content = pack(value);
    if (!isPacked(entry)) {
      const held = onHeap(entry);
      this.#trackLock(held.key, held.value, value);
      held.value = value;
      return;
    }
    entry.close();
    if (content !== null) {
      const address = entry.table.setValue(entry.address, entry.hash, content);
      if (address !== 0) return void entry.placed(address, value);
    }
    this.#unpack(entry, value);
  }

  /**
   * Stores the changes that a command has made to a collection in place. Moves it back to a cell if it has
   * become small, which invalidates its heap entry.
   */
  storeChanges(entry: Entry, value: Value): void {
    this.setValue(entry, value);
    if (this.packed === null || isPacked(entry) || typeof value === 'string' || value.vanishes) return;
    const { key, usage } = entry;
    if (key.length > KEY_BYTES_MAX || entry.lease !== 0 || pack(value) === null) return;
    const [hash, attributes] = [fnv1a(key), attributesOf(entry)];
    this.delete(entry, hash);
    this.insert(key, hash, value, attributes, usage);
  }

  /**
   * Copies a key of a snapshot straight into a cell. Returns false without adding it if it doesn't fit into
   * one, or may exist already.
   */
  addStored(stored: StoredString, usage: number): boolean {
    const { packed } = this;
    const { bytes, keyAt, keyLength, valueLength } = stored;
    if (packed === null || stored.lease !== 0) return false;
    if (keyLength > KEY_BYTES_MAX || valueLength > PACKED_STRING_BYTES_MAX) return false;
    const hash = fnv1aOfBytes(bytes, keyAt, keyAt + keyLength);
    if (this.#heap.sizeOf(bucketOf(hash)) > 0 && this.#heap.get(stored.key, hash) !== undefined) return false;
    return packed.addStored(stored, hash, usage);
  }

  /** `expiresAt`: in ms since 1970, 0 for none. */
  setExpiry(entry: Entry, expiresAt: number): void {
    if (isPacked(entry)) return entry.table.setExpiry(entry.address, expiresAt);
    const held = onHeap(entry);
    this.leased.beforeExpiry(held, expiresAt);
    if (expiresAt === 0) this.#deadlines.clear(held);
    else this.#deadlines.set(held.key, held, expiresAt);
  }

  /** See `Keyspace.suspendExpiry`. The key must have a TTL. */
  suspendExpiry(entry: Entry, isSuspended: boolean): void {
    if (!isSuspended) this.setExpiry(entry, entry.expiresAt);
    else if (isPacked(entry)) entry.table.setExpiry(entry.address, suspended(entry.expiresAt));
    else this.#deadlines.suspend(entry.key, onHeap(entry));
  }

  /** `lease`: 0 for none. */
  setLease(entry: Entry, lease: number): void {
    if (lease === entry.lease) return;
    if (isPacked(entry)) this.#unpack(entry, entry.value);
    this.leased.setLease(onHeap(entry), lease);
  }

  delete(entry: Entry, hash: number): void {
    if (isPacked(entry)) {
      entry.close();
      return entry.table.delete(entry.address, hash);
    }
    const held = onHeap(entry);
    this.#heap.delete(held, hash);
    this.#heapSize--;
    this.leased.setLease(held, 0);
    this.#trackLock(held.key, held.value, '');
    this.#deadlines.clear(held);
    // A caller that still has the entry must not keep the value alive.
    held.value = '';
  }

  deleteBucket(bucket: number): void {
    for (const entry of this.#heap.entriesOf(bucket)) this.delete(entry, fnv1a(entry.key));
    this.packed?.deleteBucket(bucket);
  }

  /** Returns up to `max` keys that have expired at `now`, earliest first. */
  due(now: number, max: number): string[] {
    const keys = this.#deadlines.due(now, max);
    const { packed } = this;
    if (packed === null) return keys;
    return [
      ...keys.map((key) => this.#heap.get(key, fnv1a(key)) as Entry),
      ...packed.deadlines.due(now, max).map((address) => this.#entryAt(packed, address)),
    ]
      .sort((one, other) => one.expiresAt - other.expiresAt)
      .slice(0, max)
      .map(({ key }) => key);
  }

  /** Returns a random entry of the bucket, for reading. `random` returns numbers in [0, 1). */
  anyOf(bucket: number, random: () => number): Entry | undefined {
    const { packed } = this;
    if (packed !== null && random() * this.sizeOf(bucket) < packed.index.sizeOf(bucket))
      return this.#entryAt(packed, packed.index.anyOf(bucket, random));
    return this.#heap.anyOf(bucket, random);
  }

  /** Returns a random entry that has a TTL. May occasionally return undefined although there is one. */
  anyExpiring(random: () => number): Entry | undefined {
    const { packed } = this;
    const place = packed === null ? 0 : Math.floor(random() * this.expiring);
    if (packed !== null && place < packed.deadlines.count)
      return this.#entryAt(packed, packed.deadlines.addressAt(place));
    for (let tries = TIMERS_TRIED; tries > 0; tries--) {
      const key = this.#deadlines.at(random());
      if (key !== undefined) return this.#heap.get(key, fnv1a(key));
    }
    return undefined;
  }

  #entryAt(packed: PackedTable, address: Address): Entry {
    return new PackedEntry(packed, this.#heap, address, packed.hashAt(address));
  }

  #addToHeap(
    key: string,
    hash: number,
    value: Value,
    version: number,
    usage: number,
    createVersion: number,
  ): HeapEntry {
    const entry = this.#timed
      ? new TimedEntry(key, value, version, usage, createVersion)
      : new HeapEntry(key, value, version, usage, createVersion);
    this.#heap.add(entry, hash);
    this.#heapSize++;
    this.#trackLock(key, '', value);
    return entry;
  }

  #trackLock(key: string, old: Value, value: Value): void {
    // Checking for strings first avoids comparing their contents.
    if (typeof old !== 'string' && old === value) return;
    if (typeof old !== 'string' && old instanceof Lock) this.locks.delete(key, old);
    if (typeof value !== 'string' && value instanceof Lock) this.locks.add(key, value);
  }

  #unpack(packed: PackedEntry, value: Value): void {
    const { table, address, key, hash, version, createVersion, usage, expiresAt } = packed;
    table.delete(address, hash);
    const entry = this.#addToHeap(key, hash, value, version, usage, createVersion);
    this.setExpiry(entry, expiresAt);
  }
}

export function isPacked(entry: Entry): entry is PackedEntry {
  return entry instanceof PackedEntry && entry.address !== 0;
}

/** Like `entry.value`, but a collection stays in its cell. It must not be used after the current command. */
export function valueInPlace(entry: Entry): Value {
  return entry instanceof PackedEntry ? entry.read(true) : entry.value;
}

/** Whether the entry is a string in a cell. */
export function isPackedText(entry: Entry): entry is PackedEntry {
  return entry instanceof PackedEntry && entry.isText;
}

/** Returns the heap entry of a key that is not packed. */
export function onHeap(entry: Entry): HeapEntry {
  return entry instanceof PackedEntry ? entry.unpacked : (entry as HeapEntry);
}

/**
 * Returns what a cell would hold of the value, or null if it is too large. Packs a collection that has become
 * small, which saves memory on the heap as well.
 */
function pack(value: string | Collection): CellValue | null {
  if (typeof value === 'string') return value.length <= PACKED_STRING_BYTES_MAX ? value : null;
  const packed = value.pack?.() ?? null;
  return packed === null ? null : { packed, bytes: value.bytes, savedBytes: savedBytesOf(value) };
}
