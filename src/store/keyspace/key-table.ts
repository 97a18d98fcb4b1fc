/**
 * Where the keys of a database are kept: packed, or as objects on V8's heap.
 *
 * The garbage collector visits every object again and again, so a server packs what there are many of: short
 * strings, and small hashes, sets, sorted sets and lists. A collection is unpacked when a command asks for
 * it, and packed again when enough others have followed. Large values are few, and stay on the heap.
 *
 * Where a key is kept differs between nodes. No command can tell.
 */
import { ByteWriter } from '../base/bytes.ts';
import { fnv1a } from '../base/fnv.ts';
import { bytesOf, type Value } from '../types/value.ts';
import type { Address } from './cells.ts';
import { Deadlines } from './deadlines.ts';
import { type Entry, HeapEntry, TimedEntry } from './entry.ts';
import { EntryTable } from './entry-table.ts';
import { PACKED_STRING, PACKED_TYPES, PackedEntry } from './packed-entry.ts';
import { PackedTable } from './packed-table.ts';

const KEY_BYTES_MAX = 1024;
const STRING_BYTES_MAX = 4096;
/** By its own count: some 20 elements. Unpacking more would cost several times what a command does. */
const COLLECTION_BYTES_MAX = 2560;
/** Half of the timers on the heap may be stale. */
const TIMERS_TRIED = 4;
/** Not one by one, because each walk over a `Map` first passes the places of its deleted entries. */
const PACKED_AT_ONCE = 256;

const encoded = new ByteWriter(COLLECTION_BYTES_MAX);

/** The keys of a store that are on the heap although they could be packed, oldest first. */
export class Unpacked {
  readonly tables: Map<HeapEntry, KeyTable> = new Map();
  readonly #max: number;

  constructor(max: number) {
    this.#max = max;
  }

  /** Packs the oldest keys if there are too many. Call only between commands, when nobody holds an entry. */
  trim(): void {
    if (this.tables.size <= this.#max) return;
    // More after commands that have unpacked very many, but not all in one stall.
    let left = PACKED_AT_ONCE + Math.floor((this.tables.size - this.#max) / PACKED_AT_ONCE);
    for (const [entry, table] of this.tables) {
      this.tables.delete(entry);
      table.pack(entry);
      if (--left === 0) return;
    }
  }
}

/** `hash` must always be {@link fnv1a} of the key. */
export class KeyTable {
  /** Null in a store that packs nothing. */
  readonly packed: PackedTable | null;
  readonly #heap = new EntryTable();
  #heapSize = 0;
  readonly #deadlines = new Deadlines();
  readonly #unpacked: Unpacked | null;
  readonly #timed: boolean;

  /** `timed`: whether entries are {@link TimedEntry}. `unpacked`: null if nothing is packed. */
  constructor(timed: boolean, unpacked: Unpacked | null) {
    this.#timed = timed;
    this.#unpacked = unpacked;
    this.packed = unpacked === null ? null : new PackedTable();
  }

  /** Number of keys with a deadline. */
  get expiring(): number {
    return this.#deadlines.count + (this.packed?.deadlines.count ?? 0);
  }

  /** In ms since 1970, or Infinity. */
  get earliestDeadline(): number {
    return Math.min(this.#deadlines.earliest(), this.packed?.deadlines.earliest ?? Infinity);
  }

  sizeOf(shard: number): number {
    return this.#heap.sizeOf(shard) + (this.packed?.index.sizeOf(shard) ?? 0);
  }

  /** Returns the key's entry. A collection is unpacked for it. */
  get(key: string, hash: number): Entry | undefined {
    const { packed } = this;
    const address = packed === null ? 0 : packed.find(key, hash);
    if (packed === null || address === 0) return this.#heapSize === 0 ? undefined : this.#heap.get(key, hash);
    const entry = new PackedEntry(packed, this.#heap, address, hash, key);
    return packed.typeAt(address) === PACKED_STRING ? entry : this.#unpack(entry, entry.value);
  }

  has(key: string, hash: number): boolean {
    if (this.packed !== null && this.packed.find(key, hash) !== 0) return true;
    return this.#heapSize > 0 && this.#heap.get(key, hash) !== undefined;
  }

  /** The entries of a shard in no order, for reading before the next look-up or change. */
  entriesOf(shard: number): Entry[] {
    const entries: Entry[] = this.#heap.entriesOf(shard);
    const { packed } = this;
    if (packed !== null && packed.index.sizeOf(shard) > 0)
      packed.index.visit(shard, (hash, address) =>
        entries.push(new PackedEntry(packed, this.#heap, address, hash)),
      );
    return entries;
  }

  /** Adds a new key. `isIdle`: nobody goes on to change the value, so a collection is packed at once. */
  add(key: string, hash: number, value: Value, version: number, usage: number, isIdle = false): Entry {
    const { packed } = this;
    const address =
      isIdle || typeof value === 'string' ? this.#addPacked(key, hash, value, version, usage) : 0;
    if (packed === null || address === 0) return this.#addToHeap(key, hash, value, version, usage);
    const entry = new PackedEntry(packed, this.#heap, address, hash, key);
    return typeof value === 'string' ? entry.placed(address, value) : entry;
  }

  setValue(entry: Entry, value: Value): void {
    if (!isPacked(entry)) {
      onHeap(entry).value = value;
      this.resized(entry);
      return;
    }
    if (typeof value === 'string' && value.length <= STRING_BYTES_MAX) {
      const address = entry.table.setValue(entry.address, entry.hash, value, bytesOf(entry.key, value));
      if (address !== 0) return void entry.placed(address, value);
    }
    this.#unpack(entry, value);
  }

  /** Call when a value on the heap may have become small enough to be packed. */
  resized(entry: Entry): void {
    if (this.#unpacked !== null && isPackable(entry.key, entry.value))
      this.#unpacked.tables.set(onHeap(entry), this);
  }

  /** `expiresAt`: in ms since 1970, 0 for none. */
  setDeadline(entry: Entry, expiresAt: number): void {
    if (isPacked(entry)) entry.table.setDeadline(entry.address, expiresAt);
    else if (expiresAt === 0) this.#deadlines.clear(onHeap(entry));
    else this.#deadlines.set(entry.key, onHeap(entry), expiresAt);
  }

  delete(entry: Entry, hash: number): void {
    if (isPacked(entry)) return entry.table.delete(entry.address, hash);
    const held = onHeap(entry);
    this.#heap.delete(held, hash);
    this.#heapSize--;
    this.#deadlines.clear(held);
    this.#unpacked?.tables.delete(held);
    // A caller that still has the entry must not keep the value alive.
    held.value = '';
  }

  deleteShard(shard: number): void {
    for (const entry of this.#heap.entriesOf(shard)) this.delete(entry, fnv1a(entry.key));
    this.packed?.deleteShard(shard);
  }

  /** Packs the key, if it still can be. */
  pack(entry: HeapEntry): void {
    const hash = fnv1a(entry.key);
    const address = this.#addPacked(entry.key, hash, entry.value, entry.version, entry.usage);
    if (address === 0) return;
    this.packed?.setDeadline(address, entry.expiresAt);
    this.delete(entry, hash);
  }

  /** Call when the table will never change again, so that the store does not keep it alive. */
  retire(): void {
    if (this.#unpacked === null || this.#heapSize === 0) return;
    for (const [entry, table] of this.#unpacked.tables)
      if (table === this) this.#unpacked.tables.delete(entry);
  }

  /** Up to `max` keys with a deadline at or before `now`, earliest first. */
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

  /** Returns a random entry of the shard, for reading. `random` returns numbers in [0, 1). */
  anyOf(shard: number, random: () => number): Entry | undefined {
    const { packed } = this;
    if (packed !== null && random() * this.sizeOf(shard) < packed.index.sizeOf(shard))
      return this.#entryAt(packed, packed.index.anyOf(shard, random));
    return this.#heap.anyOf(shard, random);
  }

  /** Returns a random entry with a deadline, or now and then none. */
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

  /** Returns 0 if the key can't be packed. */
  #addPacked(key: string, hash: number, value: Value, version: number, usage: number): Address {
    const { packed } = this;
    if (packed === null || !isPackable(key, value)) return 0;
    let address: Address;
    if (typeof value === 'string') address = packed.add(key, hash, PACKED_STRING, value, bytesOf(key, value));
    else {
      encoded.truncate(0);
      if (value.encode(0, encoded, STRING_BYTES_MAX) !== null) return 0;
      const type = PACKED_TYPES.indexOf(value.type);
      address = packed.add(key, hash, type, encoded.view().latin1Slice(), bytesOf(key, value));
    }
    if (address === 0) return 0;
    packed.setVersion(address, version);
    packed.setUsage(address, usage);
    return address;
  }

  #addToHeap(key: string, hash: number, value: Value, version: number, usage: number): HeapEntry {
    const entry = this.#timed
      ? new TimedEntry(key, value, version, usage)
      : new HeapEntry(key, value, version, usage);
    this.#heap.add(entry, hash);
    this.#heapSize++;
    this.resized(entry);
    return entry;
  }

  #unpack({ table, address, key, hash, version, usage, expiresAt }: PackedEntry, value: Value): HeapEntry {
    table.delete(address, hash);
    const entry = this.#addToHeap(key, hash, value, version, usage);
    this.setDeadline(entry, expiresAt);
    return entry;
  }
}

export function isPacked(entry: Entry): entry is PackedEntry {
  return entry instanceof PackedEntry && entry.address !== 0;
}

/** The one object that stands for a key which is not packed. */
export function onHeap(entry: Entry): HeapEntry {
  return entry instanceof PackedEntry ? entry.unpacked : (entry as HeapEntry);
}

function isPackable(key: string, value: Value): boolean {
  if (key.length > KEY_BYTES_MAX) return false;
  if (typeof value === 'string') return value.length <= STRING_BYTES_MAX;
  return (
    value.bytes <= COLLECTION_BYTES_MAX &&
    PACKED_TYPES.indexOf(value.type) > PACKED_STRING &&
    value.expiring === null
  );
}
