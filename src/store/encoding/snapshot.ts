/**
 * The whole state as bytes, written in slices while writes go on. Can be read in pieces of any size.
 *
 * ```
 * snapshot := frame*                                 every frame can be checked by itself
 * frame    := length:u32  crc32:u32  body            length and checksum of the body
 * bodies   := magic  version:u8  time:f64  appliedIndex  writeNumber  record*  0  count
 * record   := length  type:u8  body                            length of the type and the body
 *   string    (type 1) := version  expiresAt  key  value
 *   session   (type 2) := id  last  count  reply*                see `exactly-once.ts`; least recently used first
 *   named key (type 3) := key  fingerprint  reply                the same
 *   removals  (type 4) := (shard  number)*                       those of `keyspace.ts` that are not 0
 *   text      (type 5) := table  key  text                       a setting, script, …: see `meta.ts`
 *   collection (type 6) := version  expiresAt  key  type         as in TYPE; a compressed string: `packed`
 *   part      (type 7) := as the type encodes it                 of the last collection, any number
 *   times     (type 8) := createdAt  updatedAt  key              of the last key, if times are kept
 *   select    (type 9) := database                               of the records behind it; at first 0
 *   swap      (type 10) := number                                `swappedAt` of `keyspace.ts`, if not 0
 *   databases (type 11) := count                                 if not 1
 * ```
 *
 * The bodies of all frames form one stream. A record may continue in the next frame; the header and the end
 * never do. Numbers without a size are varints. Keys, values and replies are strings. The count at the end is
 * the number of the records of types 1 to 6.
 *
 * Version 1 had only type 1, version 2 types 1 to 4. Version 4 adds type 8 to version 3. Version 5 is written
 * when the log has entries of format 5: sessions then belong to a user, if there is one, and end with that
 * user. Version 6 goes with entries of format 6, and adds types 9 to 11.
 *
 * A snapshot shows one moment, although the store changes while the snapshot is written: see `view.ts`.
 */
import * as zlib from 'node:zlib';
import { ByteWriter, VARINT_BYTES_MAX } from '../base/bytes.ts';
import type { Collection } from '../types/collection.ts';
import { FORMAT_WITH_USERS } from '../entry-format.ts';
import { KeyspaceView, type Image } from '../keyspace/view.ts';
import { invariant } from '../base/invariant.ts';
import { SHARD_COUNT } from '../keyspace/entry-table.ts';
import type { Keyspace } from '../keyspace/keyspace.ts';
import type { Meta } from '../replicated/meta.ts';
import type { OnceRecord, ExactlyOnceTable } from '../replicated/exactly-once.ts';
import { nameOf } from '../types/registry.ts';
import type { Databases } from '../keyspace/databases.ts';

export const MAGIC = 'KVSS';
export const FORMAT_VERSION = 6;
/** Versions that older releases read: with the times of keys, and without. */
const FORMAT_VERSION_WITH_TIMES = 4;
const FORMAT_VERSION_WITHOUT_TIMES = 3;
/** All versions from this one on can be read, because each has only added types of records. */
export const FORMAT_VERSION_MIN = 1;
export const RECORD_TYPE = {
  string: 1,
  session: 2,
  key: 3,
  removals: 4,
  text: 5,
  collection: 6,
  part: 7,
  times: 8,
  select: 9,
  swap: 10,
  databases: 11,
} as const;

export const FRAME_HEADER_BYTES = 8;
/** Largest frame that is written or read. */
export const FRAME_BYTES_MAX: number = 64 * 1024 * 1024;
/** Smallest frame: room for its own header and the snapshot's. */
export const FRAME_BYTES_MIN = 64;
/** Bytes of a record besides its key and value: a type and five numbers. */
const RECORD_OVERHEAD_BYTES = 1 + 5 * VARINT_BYTES_MAX;
/** Approximate size of a part of a collection, small enough for one slice. */
const PART_BYTES = 16 * 1024;
/** Bytes still to be written. A part of a collection stays a buffer: it can be too long for a string. */
type Piece = string | Buffer;
/** Size of the end: a zero and the count. */
const END_BYTES = 1 + VARINT_BYTES_MAX;

/** The position of a snapshot in the log. */
export interface SnapshotPosition {
  readonly time: number;
  readonly appliedIndex: number;
  /** The newest format of all entries up to this position. */
  readonly format: number;
}

/** Writes a snapshot of the databases as they were when the encoder was made. */
export class SnapshotEncoder {
  readonly #keys: KeyspaceView;
  readonly #writer = new ByteWriter(FRAME_BYTES_MIN);
  /** The rest of the header, or of a record too long for one frame. */
  #rest: Piece[];
  /** The collection that is being written, and where to continue. */
  #parts: { readonly collection: Collection; readonly cursor: number } | null = null;
  readonly #part = new ByteWriter(FRAME_BYTES_MIN);
  /** The record of times that follows the current key. */
  #times: string[] = [];
  /** Records of named writes, which come before the keys. */
  #onceRecords: Iterator<OnceRecord> | null;
  #database = 0;
  #count = 0;
  #state: 'open' | 'ended' = 'open';

  constructor(databases: Databases, once: ExactlyOnceTable, meta: Meta, position: SnapshotPosition) {
    const { time, appliedIndex, format } = position;
    this.#keys = new KeyspaceView(databases);
    this.#onceRecords = once.records();
    const header = new ByteWriter(FRAME_BYTES_MIN);
    header.characters(MAGIC);
    const older = databases.timed ? FORMAT_VERSION_WITH_TIMES : FORMAT_VERSION_WITHOUT_TIMES;
    header.byte(format >= FORMAT_WITH_USERS ? format : older);
    header.double(time);
    header.varint(appliedIndex);
    header.varint(databases.writeNumber);
    const count = databases.count === 1 ? [] : numberPieces('databases', databases.count);
    const removals = databases.all.flatMap((keyspace) => this.#versionPieces(keyspace));
    this.#count += meta.size;
    const texts = meta.records().flatMap((body) => recordOf('text', body));
    this.#rest = [header.view().toString('latin1'), ...count, ...removals, ...texts];
  }

  /** What the versions of a database's keys depend on besides the keys. */
  #versionPieces(keyspace: Keyspace): string[] {
    const pieces = removalPieces(keyspace);
    if (pieces.length > 0) this.#count++;
    if (keyspace.swappedAt !== 0) pieces.push(...numberPieces('swap', keyspace.swappedAt));
    return pieces.length === 0 ? [] : [[...this.#select(keyspace.database), ...pieces].join('')];
  }

  #select(database: number): string[] {
    if (database === this.#database) return [];
    this.#database = database;
    return numberPieces('select', database);
  }

  /** Estimated memory that only this encoder keeps alive. */
  get heldBytes(): number {
    return this.#keys.heldBytes;
  }

  /** Number of images held, of keys that changed ahead of the encoder. */
  get images(): number {
    return this.#keys.images;
  }

  /**
   * Returns the next piece of at most `maxBytes`, which must be at least {@link FRAME_BYTES_MIN}. Null at the
   * end.
   */
  next(maxBytes: number): Uint8Array | null {
    invariant(
      maxBytes >= FRAME_BYTES_MIN && maxBytes <= FRAME_BYTES_MAX,
      `snapshot frames of ${maxBytes} bytes`,
    );
    if (this.#state === 'ended') return null;
    this.#writer.truncate(0);
    this.#writer.characters('\0'.repeat(FRAME_HEADER_BYTES));
    this.#fill(maxBytes);
    const frame = Buffer.allocUnsafeSlow(this.#writer.length);
    frame.set(this.#writer.view());
    frame.writeUInt32LE(frame.length - FRAME_HEADER_BYTES, 0);
    frame.writeUInt32LE(zlib.crc32(frame.subarray(FRAME_HEADER_BYTES)), 4);
    return frame;
  }

  /** Ends the snapshot early. No effect after the end. */
  cancel(): void {
    this.#end();
  }

  #end(): void {
    this.#state = 'ended';
    this.#keys.close();
    this.#rest = [];
    this.#parts = null;
    this.#onceRecords = null;
  }

  /** Adds to the frame until the frame is full or the snapshot complete. */
  #fill(maxBytes: number): void {
    for (;;) {
      const room = maxBytes - this.#writer.length;
      if (this.#rest.length > 0) {
        if (room === 0) return;
        this.#writeRest(room);
        continue;
      }
      const named = this.#onceRecords?.next();
      if (named !== undefined && named.done !== true) {
        this.#rest = oncePieces(named.value);
        this.#count++;
        continue;
      }
      this.#onceRecords = null;
      if (this.#parts !== null) {
        this.#nextPart(this.#parts);
        continue;
      }
      if (this.#times.length > 0) {
        this.#rest = this.#times;
        this.#times = [];
        continue;
      }
      const record = this.#keys.peek();
      if (record === undefined) {
        if (room < END_BYTES) return;
        this.#writer.byte(0);
        this.#writer.varint(this.#count);
        this.#end();
        return;
      }
      const { database, key, image } = record;
      if (database !== this.#database) {
        this.#rest = this.#select(database);
        continue;
      }
      if (typeof image.value !== 'string') {
        this.#take(key, image);
        this.#rest = collectionPieces(key, image, image.value);
        this.#parts = { collection: image.value, cursor: 0 };
        continue;
      }
      const bytes = key.length + image.value.length + RECORD_OVERHEAD_BYTES;
      if (bytes > room && bytes <= maxBytes - FRAME_HEADER_BYTES) return;
      this.#take(key, image);
      if (bytes <= room) writeRecord(this.#writer, key, image, image.value);
      else this.#rest = recordPieces(key, image, image.value);
    }
  }

  /** Called just before the key's record is written. */
  #take(key: string, { times }: Image): void {
    this.#keys.take();
    this.#count++;
    if (times !== null) this.#times = timesPieces(key, times);
  }

  #nextPart({ collection, cursor }: { readonly collection: Collection; readonly cursor: number }): void {
    this.#part.truncate(0);
    const next = collection.encode(cursor, this.#part, PART_BYTES);
    this.#rest = [recordHead('part', this.#part.length), this.#part.view()];
    this.#parts = next === null ? null : { collection, cursor: next };
  }

  #writeRest(room: number): void {
    const [piece = '', ...others] = this.#rest;
    if (typeof piece === 'string') this.#writer.characters(piece.slice(0, room));
    else this.#writer.bytes(piece.subarray(0, room));
    if (piece.length <= room) this.#rest = others;
    else this.#rest = [typeof piece === 'string' ? piece.slice(room) : piece.subarray(room), ...others];
  }
}

function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value; rest > 0x7f; rest = Math.floor(rest / 128)) bytes++;
  return bytes;
}

/** Writes the parts of a record before the key's characters, and between those and the value's. */
function writeRecordHead(
  writer: ByteWriter,
  key: string,
  { expiresAt, version }: Image,
  value: string,
): void {
  const bytes =
    1 +
    varintBytes(version) +
    varintBytes(expiresAt) +
    varintBytes(key.length) +
    key.length +
    varintBytes(value.length) +
    value.length;
  writer.varint(bytes);
  writer.byte(RECORD_TYPE.string);
  writer.varint(version);
  writer.varint(expiresAt);
  writer.varint(key.length);
}

function writeRecord(writer: ByteWriter, key: string, image: Image, value: string): void {
  writeRecordHead(writer, key, image, value);
  writer.characters(key);
  writer.string(value);
}

/** The same record as strings, which can be cut anywhere without copying the value. */
function recordPieces(key: string, image: Image, value: string): string[] {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  writeRecordHead(writer, key, image, value);
  const head = writer.view().toString('latin1');
  writer.truncate(0);
  writer.varint(value.length);
  return [head, key, writer.view().toString('latin1'), value].filter((piece) => piece.length > 0);
}

/** The first record of a collection. */
function collectionPieces(key: string, { expiresAt, version }: Image, collection: Collection): string[] {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  writer.varint(version);
  writer.varint(expiresAt);
  writer.string(key);
  writer.string(nameOf(collection));
  return recordOf('collection', writer.view().toString('latin1'));
}

function timesPieces(key: string, { createdAt, updatedAt }: NonNullable<Image['times']>): string[] {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  writer.varint(createdAt);
  writer.varint(updatedAt);
  writer.string(key);
  return recordOf('times', writer.view().toString('latin1'));
}

/** The record of the last removals. Empty if there were none. */
function removalPieces({ removals }: Keyspace): string[] {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  for (let shard = 0; shard < SHARD_COUNT; shard++) {
    const number = removals[shard] ?? 0;
    if (number === 0) continue;
    writer.varint(shard);
    writer.varint(number);
  }
  const body = writer.view().toString('latin1');
  return body === '' ? [] : recordOf('removals', body);
}

function numberPieces(type: keyof typeof RECORD_TYPE, number: number): string[] {
  const writer = new ByteWriter(VARINT_BYTES_MAX);
  writer.varint(number);
  return recordOf(type, writer.view().toString('latin1'));
}

function oncePieces({ type, body }: OnceRecord): string[] {
  return recordOf(type, body);
}

function recordOf(type: keyof typeof RECORD_TYPE, body: string): string[] {
  return [recordHead(type, body.length), body];
}

function recordHead(type: keyof typeof RECORD_TYPE, bodyBytes: number): string {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  writer.varint(1 + bodyBytes);
  writer.byte(RECORD_TYPE[type]);
  return writer.view().toString('latin1');
}
