/**
 * The items of a chunk: the data that the source of a migration sends to the target.
 *
 * ```
 * item    := kind:u8  body
 * string  (kind 1) := head  value  [tail]
 * begin   (kind 2) := head  type  [tail]      as in snapshots; empty for a string
 * part    (kind 3) := bytes                   of the current value, whose `begin` may be in an earlier chunk
 * end     (kind 4)
 * removed (kind 5) := database  key
 * session (kind 6), name (kind 7)             the records of `exactly-once.ts`
 * script  (kind 8) := sha  text  [stamp]      see `eval-scripts.ts`; ignored before log format 10
 * sender  (kind 9)                            see `linked-writes.ts`; from log format 15 on
 * head    := database  key  version  expiresAt  idleSeconds  frequency
 * tail    := createVersion  lease             left out if both are 0
 * ```
 *
 * Part of entries and snapshots of log format 7. Releases that know only that format ignore the tail, so it
 * counts only in entries of format 8.
 */
import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { KeyAttributes } from '../keyspace/entry.ts';
import type { Collection } from '../types/collection.ts';
import { nameOf, newCollection } from '../types/registry.ts';
import type { Value } from '../types/value.ts';

export const ITEM = {
  string: 1,
  begin: 2,
  part: 3,
  end: 4,
  removed: 5,
  session: 6,
  name: 7,
  script: 8,
  sender: 9,
} as const;

/** Approximate size of a part. Strings up to this size are sent as a single item. */
export const PART_BYTES: number = 32 * 1024;

/** A key and its metadata, without the value. */
export interface Head extends KeyAttributes {
  readonly database: number;
  readonly key: string;
  readonly idleSeconds: number;
  readonly frequency: number;
}

/** Writes the body of a `string` or `begin` item. `text`: the value, or the name of its type. */
export function writeKey(writer: ByteWriter, head: Head, text: string): void {
  writer.varint(head.database);
  writer.string(head.key);
  writer.varint(head.version);
  writer.varint(head.expiresAt);
  writer.varint(head.idleSeconds);
  writer.varint(head.frequency);
  writer.string(text);
  if (head.createVersion === 0 && head.lease === 0) return;
  writer.varint(head.createVersion);
  writer.varint(head.lease);
}

/** Reads what {@link writeKey} has written. The reader must end with the item. */
export function readKey(reader: ByteReader): { readonly head: Head; readonly value: string } {
  const head = {
    database: reader.varint('a database'),
    key: reader.string('a key'),
    version: reader.varint('a version'),
    expiresAt: reader.varint('an expiry time'),
    idleSeconds: reader.varint('an idle time'),
    frequency: reader.varint('a frequency'),
    createVersion: 0,
    lease: 0,
  };
  const value = reader.string('a value or its type');
  if (reader.remaining > 0) {
    head.createVersion = reader.varint('a creation version');
    head.lease = reader.varint('a lease');
  }
  return { head, value };
}

/** Yields the `begin` and `part` items of a value. The value must not change during the iteration. */
export function* itemsOf(head: Head, value: Value): Generator<string, void> {
  const writer = new ByteWriter(256);
  writer.byte(ITEM.begin);
  writeKey(writer, head, typeof value === 'string' ? '' : nameOf(value));
  yield writer.view().toString('latin1');
  const part = String.fromCharCode(ITEM.part);
  if (typeof value === 'string')
    for (let at = 0; at < value.length; at += PART_BYTES) yield part + value.slice(at, at + PART_BYTES);
  else
    for (let cursor: number | null = 0; cursor !== null;) {
      writer.truncate(0);
      cursor = value.encode(cursor, writer, PART_BYTES);
      yield part + writer.view().toString('latin1');
    }
}

/**
 * A value that is being received in parts. Each part is decoded on arrival, so that completing a large value
 * does not block the event loop.
 */
export class IncomingValue {
  /** The raw items, kept for snapshots because an incomplete collection can't be encoded. */
  readonly items: string[] = [];
  #head: Head | null = null;
  #collection: Collection | undefined;

  /** Adds a `begin` or `part` item. */
  add(item: string): void {
    const reader = new ByteReader(Buffer.from(item, 'latin1'));
    if (reader.byte('an item') === ITEM.begin) {
      this.items.length = 0;
      const { head, value: type } = readKey(reader);
      this.#head = head;
      this.#collection = newCollection(type);
    } else this.#collection?.decode(reader);
    this.items.push(item);
  }

  /** Returns the complete value and resets this object. */
  end(): { readonly head: Head; readonly value: Value } {
    const [head, collection, parts] = [this.#head, this.#collection, this.items.splice(0).slice(1)];
    if (head === null) throw new Error('corrupt migration chunk: an end item without a begin item');
    [this.#head, this.#collection] = [null, undefined];
    return { head, value: collection ?? parts.map((part) => part.slice(1)).join('') };
  }
}
