/**
 * The items of a chunk: what one shard tells another about the slots that move.
 *
 * ```
 * item    := kind:u8  body
 * string  (kind 1) := head  value
 * begin   (kind 2) := head  type              as in snapshots; empty for a string
 * part    (kind 3) := bytes                   of the value that has begun, maybe in an earlier chunk
 * end     (kind 4)
 * removed (kind 5) := database  key
 * session (kind 6), name (kind 7)             the records of `exactly-once.ts`
 * script  (kind 8) := sha  text
 * head    := database  key  version  expiresAt  idleSeconds  frequency
 * ```
 *
 * Part of entries and snapshots of format 7.
 */
import { ByteReader, ByteWriter } from '../base/bytes.ts';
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
} as const;

/** Approximate size of a part, and the longest string that is one item. */
export const PART_BYTES: number = 32 * 1024;

/** A key without its value. */
export interface Head {
  readonly database: number;
  readonly key: string;
  readonly version: number;
  readonly expiresAt: number;
  readonly idleSeconds: number;
  readonly frequency: number;
}

export function writeHead(writer: ByteWriter, head: Head): void {
  writer.varint(head.database);
  writer.string(head.key);
  writer.varint(head.version);
  writer.varint(head.expiresAt);
  writer.varint(head.idleSeconds);
  writer.varint(head.frequency);
}

export function readHead(reader: ByteReader): Head {
  return {
    database: reader.varint('a database'),
    key: reader.string('a key'),
    version: reader.varint('a version'),
    expiresAt: reader.varint('a deadline'),
    idleSeconds: reader.varint('an idle time'),
    frequency: reader.varint('a frequency'),
  };
}

/** Yields the items `begin` and `part` of a value, which must not change meanwhile. */
export function* itemsOf(head: Head, value: Value): Generator<string, void> {
  const writer = new ByteWriter(256);
  writer.byte(ITEM.begin);
  writeHead(writer, head);
  writer.string(typeof value === 'string' ? '' : nameOf(value));
  yield writer.view().toString('latin1');
  const part = String.fromCharCode(ITEM.part);
  if (typeof value === 'string')
    for (let at = 0; at < value.length; at += PART_BYTES) yield part + value.slice(at, at + PART_BYTES);
  else
    for (let cursor: number | null = 0; cursor !== null; ) {
      writer.truncate(0);
      cursor = value.encode(cursor, writer, PART_BYTES);
      yield part + writer.view().toString('latin1');
    }
}

/** A value whose parts arrive. Each part is decoded at once, so that the end of a long value is no stall. */
export class Incoming {
  /** For snapshots: half a collection can't be encoded. */
  readonly items: string[] = [];
  #head: Head | null = null;
  #collection: Collection | undefined;

  /** Takes an item `begin` or `part`. */
  add(item: string): void {
    const reader = new ByteReader(Buffer.from(item, 'latin1'));
    if (reader.byte('an item') === ITEM.begin) {
      this.items.length = 0;
      this.#head = readHead(reader);
      this.#collection = newCollection(reader.string('a type'));
    } else this.#collection?.decode(reader);
    this.items.push(item);
  }

  /** Returns the whole value, and forgets it. */
  end(): { readonly head: Head; readonly value: Value } {
    const [head, collection, parts] = [this.#head, this.#collection, this.items.splice(0).slice(1)];
    if (head === null) throw new Error('a value ends that never began');
    [this.#head, this.#collection] = [null, undefined];
    return { head, value: collection ?? parts.map((part) => part.slice(1)).join('') };
  }
}
