import type { Timer } from './expiry-heap.ts';
import { PLAIN } from './usage.ts';
import type { CollectionType, Expiring } from '../types/collection.ts';
import { bytesOf, packedSinceOf, savedBytesOf, typeOf, type Value } from '../types/value.ts';

/** The replicated state of a key besides its value. */
export type KeyAttributes = Readonly<Pick<Entry, 'version' | 'createVersion' | 'expiresAt' | 'lease'>>;

/**
 * A live view of a key, its value and its metadata. In a store that packs keys into off-heap buffers it is
 * valid only until the next command, and reading `value` makes a copy: see `key-table.ts`.
 */
export interface Entry<V extends Value = Value> {
  readonly key: string;
  readonly value: V;
  readonly type: CollectionType;
  /** See {@link bytesOf}. */
  readonly bytes: number;
  /** See `Collection.savedBytes`. */
  readonly savedBytes: number;
  /** See `Collection.packedSince`. */
  readonly packedSince: number;
  /** Expiry time in ms since 1970, 0 for none. */
  readonly expiresAt: number;
  /** Expiry times of the value's parts, such as hash fields. */
  readonly expiring: Expiring | null;
  /** Number of the last write that changed the key, see `Keyspace.writeNumber`. */
  version: number;
  /**
   * Number of the write that created the key; overwriting keeps it. At most `version`. 0 if an entry before
   * log format 8 created the key.
   */
  createVersion: number;
  /** The id of the lease with which the key ends, 0 for none. */
  readonly lease: number;
  /**
   * When the key was last accessed and how often, see `usage.ts`. Not replicated: it differs between nodes.
   */
  usage: number;
}

/**
 * An entry on the V8 heap. Overwriting a key updates its entry in place, without an allocation or a
 * reinsertion.
 */
export class HeapEntry implements Entry {
  // The fields that a lookup reads come first, so that they usually share a cache line.
  readonly key: string;
  /** For `EntryTable` only. */
  next: HeapEntry | undefined = undefined;
  usage = 0;
  value: Value;
  declare expiresAt: number;
  version: number;
  createVersion: number;
  /** Only `LeasedKeys` may change it. */
  declare lease: number;
  /** For `ExpiryHeap` only. */
  declare timer: Timer | null;

  constructor(key: string, value: Value, version: number, usage = 0, createVersion = 0) {
    this.key = key;
    this.value = value;
    this.version = version;
    this.createVersion = createVersion;
    this.usage = usage;
  }

  get type(): CollectionType {
    return typeOf(this.value);
  }

  get bytes(): number {
    return bytesOf(this.key, this.value);
  }

  get savedBytes(): number {
    return savedBytesOf(this.value);
  }

  get packedSince(): number {
    return packedSinceOf(this.value);
  }

  get expiring(): Expiring | null {
    return typeof this.value === 'string' ? null : this.value.expiring;
  }
}

// Most entries never have a TTL or a lease, so the defaults are in the prototype. Saves 24 bytes of some 240.
Object.assign(HeapEntry.prototype, { expiresAt: 0, timer: null, lease: 0 });

/** An entry with the times of its creation and its last change, in ms since 1970; 0 for unknown. */
export class TimedEntry extends HeapEntry {
  createdAt = 0;
  updatedAt = 0;
}

/** Returns a copy of the attributes that later changes do not affect. */
export function attributesOf({ version, createVersion, expiresAt, lease }: KeyAttributes): KeyAttributes {
  return { version, createVersion, expiresAt, lease };
}

/** Whether the entry is known to hold a string, and to have only ASCII characters in key and value. */
export function isKnownAscii(entry: Entry): entry is Entry<string> {
  return entry.usage < 0;
}

/** Marks key and value as strings of ASCII characters. The mark is cleared when the value changes. */
export function markAscii(entry: Entry): void {
  entry.usage |= PLAIN;
}
