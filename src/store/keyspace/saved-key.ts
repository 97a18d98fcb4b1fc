/** The undo step for one key: see `undo-log.ts`. */
import type { Value } from '../types/value.ts';
import { type Entry, TimedEntry } from './entry.ts';
import type { UndoStep } from './undo-log.ts';

/** Estimated memory of a small collection, or of a copy-on-write fork of one. */
const COLLECTION_BYTES = 640;

/**
 * Returns the charge for the objects of a new value or a fork. No representation of a string has one: an
 * `AppendedString` is a plain string on a node that has loaded a snapshot, and all nodes must charge the
 * same.
 */
export function ownObjectBytes(value: Value): number {
  return typeof value !== 'string' && value.type !== 'string' ? COLLECTION_BYTES : 0;
}

interface Owner {
  readonly size: number;
  readCopyBytes(value: Value): number;
  putBack(saved: SavedKey): void;
}

/**
 * The state of a key before a request changed it, with the counters of its keyspace. `value` is undefined if
 * the key was missing.
 */
export class SavedKey implements UndoStep {
  readonly keyspace: Owner;
  readonly key: string;
  readonly value: Value | undefined;
  readonly expiresAt: number;
  readonly version: number;
  readonly createVersion: number;
  readonly lease: number;
  readonly usage: number;
  readonly times: Pick<TimedEntry, 'createdAt' | 'updatedAt'> | null;
  readonly size: number;
  readonly removal: number;

  constructor(keyspace: Owner, key: string, entry: Entry | undefined, removal: number) {
    const value = entry?.value;
    this.keyspace = keyspace;
    this.key = key;
    this.value = typeof value === 'object' ? value.fork() : value;
    this.expiresAt = entry?.expiresAt ?? 0;
    this.version = entry?.version ?? 0;
    this.createVersion = entry?.createVersion ?? 0;
    this.lease = entry?.lease ?? 0;
    this.usage = entry?.usage ?? 0;
    this.times =
      entry instanceof TimedEntry ? { createdAt: entry.createdAt, updatedAt: entry.updatedAt } : null;
    this.size = keyspace.size;
    this.removal = removal;
  }

  /** The memory that the step keeps alive besides itself. */
  get heldBytes(): number {
    return this.value === undefined
      ? 0
      : ownObjectBytes(this.value) + this.keyspace.readCopyBytes(this.value);
  }

  undo(): void {
    this.keyspace.putBack(this);
  }
}
