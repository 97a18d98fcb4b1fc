/**
 * The snapshot format: the whole state, written incrementally while writes continue, and readable in chunks
 * of any size.
 *
 * ```
 * snapshot := frame*                                 every frame can be checked independently
 * frame    := length:u32  crc32:u32  body            length and checksum of the body
 * bodies   := magic  version:u8  time:f64  appliedIndex  writeNumber  record*  0  count
 * record   := length  type:u8  body                            length of the type and the body
 *   string    (type 1) := attributes  key  value
 *   session   (type 2) := id  last  count  reply*                see `exactly-once.ts`; least recently used first
 *   key       (type 3) := key  fingerprint  reply  [time]        an idempotency key; same file and order
 *   removals  (type 4) := (bucket  number)*                      the removal versions of `keyspace.ts` that are not 0
 *   text      (type 5) := table  key  text                       a setting, script, …: see `meta.ts`
 *   collection (type 6) := attributes  key  type                 as in TYPE; a compressed string: `packed`
 *   part      (type 7) := as the type encodes it                 of the last collection, any number
 *   times     (type 8) := createdAt  updatedAt  key              of the last key, if times are kept
 *   select    (type 9) := database                               of the records after it; initially 0
 *   swap      (type 10) := number                                `swappedAt` of `keyspace.ts`, if not 0
 *   databases (type 11) := count                                 if not 1
 *   shard     (type 12) := as `shard/shard.ts` writes it         only in a cluster that has had several
 *   taken key (type 13) := as type 3                             an idempotency key received in a migration
 *   lease counters (type 20) := leaseTime  lastId                if there has been a lease; see `leases.ts`
 *   lease     (type 21) := id  ttl  deadline  owner              the deadline of a copy is 0
 *   transactions (type 22) := as `transactions/table.ts` writes it   only after a transaction across shards
 *   horizon   (type 24) := time                                  of the idempotency keys, if not 0
 *   script    (type 25) := sha  body  stamp                      cached by EVAL, and therefore evictable
 *   history   (type 26) := closedAt  (fingerprint  database  version  before)*   see `removal-history.ts`
 *   clock     (type 27) := digits                                see `script-clock.ts`
 *   subscribers (type 28) := (space  name  count)*               see `subscriber-table.ts`
 *   sender    (type 29) := name  attempt  last  time  horizon    see `linked-writes.ts`; least recently used first
 *   replies   (type 30) := name  (position  reply)*              same file and order
 *   horizon   (type 31) := time                                  of the senders, if not 0
 * attributes := version  expiresAt  [age  lease]                the last two from version 8 on
 * ```
 *
 * The bodies of all frames form one stream. A record may continue in the next frame; the header and the end
 * never do. Numbers without a size are varints. Keys, values and replies are strings. The count at the end is
 * the number of the records of types 1 to 6, 13, 21, 24 and 29 to 31.
 *
 * Version 1 had only type 1, version 2 types 1 to 4. Version 4 adds type 8 to version 3. Version 5 is written
 * when the log has entries of format 5: sessions then belong to a user, if there is one, and end with that
 * user. Version 6 goes with entries of format 6, and adds types 9 to 11; version 7 adds 12 and 13. Version 8
 * goes with entries of format 8, and adds 20 to 22. Version 10 adds 24 and 25, and the time of type 3.
 * Version 12 adds 26, version 13 adds 27 and 28, and version 15 adds 29 to 31.
 *
 * `age` is `version + 1 - createVersion`, which takes one byte for a key that was written once, or 0 if the
 * creation version is unknown.
 *
 * A snapshot shows one point in time, although the store changes while the snapshot is written: see
 * `view.ts`.
 *
 * Snapshots hold records rather than memory pages, so the format is the same on every platform, and cells and
 * hash tables can change between releases.
 */
import * as zlib from 'node:zlib';
import { ByteWriter, VARINT_BYTES_MAX, varintBytes } from '../base/bytes.ts';
import type { Entry, KeyAttributes } from '../keyspace/entry.ts';
import { isPacked } from '../keyspace/key-table.ts';
import type { PackedEntry } from '../keyspace/packed-entry.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { type Image, imageOf, KeyspaceView } from '../keyspace/view.ts';
import { invariant } from '../base/invariant.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import type { Keyspace } from '../keyspace/keyspace.ts';
import { nameOf } from '../types/registry.ts';
import { kindsOf, type ReplicatedState } from '../replicated-state.ts';
import type { StateRecord } from '../replicated/kind.ts';
import type { Collection } from '../types/collection.ts';

export const MAGIC = 'KVSS';
export const FORMAT_VERSION = 15;
/**
 * Snapshot versions that older releases can read: one with the creation and modification times of keys, and
 * one without.
 */
const FORMAT_VERSION_WITH_TIMES = 4;
const FORMAT_VERSION_WITHOUT_TIMES = 3;
/**
 * The oldest snapshot version that can be read. All later ones can be read too.
 */
export const FORMAT_VERSION_MIN = 1;
/** The records of keys and databases. Each `StateKind` declares its own. */
export const RECORD_TYPE = {
  string: 1,
  removals: 4,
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
/** Smallest frame: large enough for its own header and the snapshot's. */
export const FRAME_BYTES_MIN = 64;
/**
 * Approximate size of the parts in which a collection is encoded. Small enough to encode one within a single
 * time slice.
 */
const PART_BYTES = 16 * 1024;
/** Longer strings are not buffered in advance, but copied only when they are written. */
const SHORT_BYTES_MAX = 4096;
/** Bytes still to be written. A part of a collection stays a buffer: it can be too long for a string. */
type Piece = string | Buffer;
/** Size of the trailer: a zero and the record count. */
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
  readonly #pieces: Generator<Piece, void>;
  /** The bytes that did not fit into the last frame. */
  #rest: Piece = '';
  /** Buffers for the short records of a bucket, and for a part of a collection. */
  readonly #records = new ByteWriter(FRAME_BYTES_MIN);
  readonly #part = new ByteWriter(FRAME_BYTES_MIN);
  readonly #hasLeases: boolean;
  #database = 0;
  #count = 0;
  #state: 'open' | 'ended' = 'open';

  constructor(state: ReplicatedState, position: SnapshotPosition) {
    const { databases } = state;
    const { time, appliedIndex, format } = position;
    this.#keys = new KeyspaceView(databases);
    this.#hasLeases = format >= FORMAT_OF.leases;
    const header = new ByteWriter(FRAME_BYTES_MIN);
    header.characters(MAGIC);
    const older = databases.timed ? FORMAT_VERSION_WITH_TIMES : FORMAT_VERSION_WITHOUT_TIMES;
    header.byte(format >= FORMAT_OF.versionInSnapshots ? format : older);
    header.double(time);
    header.varint(appliedIndex);
    header.varint(databases.writeNumber);
    const count = databases.count === 1 ? [] : numberPieces('databases', databases.count);
    const removals = databases.all.flatMap((keyspace) => this.#versionPieces(keyspace));
    const kinds = kindsOf(state);
    for (const { recordCount } of kinds) this.#count += recordCount;
    const records = kinds.map((kind) => kind.records());
    this.#pieces = this.#allPieces([header.view(), ...count, ...removals], records);
  }

  /**
   * Returns the records that key versions depend on besides the keys themselves: removal versions and the
   * last SWAPDB.
   */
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

  get hasEnded(): boolean {
    return this.#state === 'ended';
  }

  /** Number of old values that are held because their keys changed before the encoder reached them. */
  get images(): number {
    return this.#keys.images;
  }

  /**
   * Returns the next frame, or null at the end. The frame has at most `maxBytes`, which must be at least
   * {@link FRAME_BYTES_MIN}.
   */
  next(maxBytes: number): Uint8Array | null {
    invariant(
      Number.isInteger(maxBytes) && maxBytes >= FRAME_BYTES_MIN && maxBytes <= FRAME_BYTES_MAX,
      `invalid snapshot frame size ${maxBytes}`,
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
    this.#rest = '';
    this.#pieces.return();
  }

  /** Adds to the frame until the frame is full or the snapshot complete. */
  #fill(maxBytes: number): void {
    for (let room: number; (room = maxBytes - this.#writer.length) > 0;) {
      const piece = this.#rest.length > 0 ? this.#rest : this.#pieces.next().value;
      if (piece === undefined) {
        if (room < END_BYTES) return;
        this.#writer.byte(0);
        this.#writer.varint(this.#count);
        return this.#end();
      }
      if (typeof piece === 'string') this.#writer.characters(piece.slice(0, room));
      else this.#writer.bytes(piece.subarray(0, room));
      this.#rest = typeof piece === 'string' ? piece.slice(room) : piece.subarray(room);
    }
  }

  *#allPieces(first: readonly Piece[], kinds: readonly Iterable<StateRecord>[]): Generator<Piece, void> {
    yield* first;
    for (const records of kinds)
      for (const { type, prefix = '', body } of records)
        yield* [recordHead(type, prefix.length + body.length) + prefix, body];
    for (let bucket = this.#keys.takeBucket(); bucket !== undefined; bucket = this.#keys.takeBucket()) {
      const later = this.#writeShort(bucket.entries);
      const records = this.#records.view();
      yield* this.#select(bucket.database);
      let from = 0;
      for (const { offset, key, image } of later) {
        if (offset > from) yield records.subarray(from, offset);
        from = offset;
        yield* this.#keyPieces(key, image);
      }
      yield records.subarray(from);
    }
  }

  /**
   * Encodes the records of short values immediately. Returns the remaining keys, each with the offset at
   * which its record must be inserted.
   */
  #writeShort(entries: readonly Entry[]): { offset: number; key: string; image: Image }[] {
    const records = this.#records;
    const later = [];
    records.truncate(0);
    this.#count += entries.length;
    for (const entry of entries) {
      if (isPacked(entry)) {
        if (entry.isText) writePacked(records, entry, this.#hasLeases);
        else this.#writePackedCollection(entry);
        continue;
      }
      const { key, value } = entry;
      const image = imageOf(entry);
      if (typeof value === 'string' && image.times === null && entry.bytes <= SHORT_BYTES_MAX) {
        writeKeyHead(records, RECORD_TYPE.string, image, key.length, value.length, this.#hasLeases);
        records.characters(key);
        records.string(value);
      } else later.push({ offset: records.length, key, image });
    }
    return later;
  }

  #writePackedCollection(entry: PackedEntry): void {
    const [records, part] = [this.#records, this.#part];
    const { table, address, type } = entry;
    const value = entry.value as Collection;
    writeKeyHead(
      records,
      RECORD_TYPE.collection,
      entry,
      table.keyLengthAt(address),
      type.length,
      this.#hasLeases,
    );
    table.copyKey(address, records);
    records.string(type);
    for (let cursor: number | null = 0; cursor !== null;) {
      part.truncate(0);
      cursor = value.encode(cursor, part, PART_BYTES);
      records.varint(1 + part.length);
      records.byte(RECORD_TYPE.part);
      records.bytes(part.view());
    }
  }

  /** Yields the records of a key, in chunks that can be split anywhere without copying the value. */
  *#keyPieces(key: string, image: Image): Generator<Piece, void> {
    const { value, times } = image;
    const part = this.#part;
    const text = typeof value === 'string' ? value : nameOf(value);
    const type = typeof value === 'string' ? RECORD_TYPE.string : RECORD_TYPE.collection;
    part.truncate(0);
    writeKeyHead(part, type, image, key.length, text.length, this.#hasLeases);
    const headBytes = part.length;
    part.varint(text.length);
    const numbers = part.view().toString('latin1');
    yield* [numbers.slice(0, headBytes), key, numbers.slice(headBytes), text];
    if (typeof value !== 'string')
      for (let cursor: number | null = 0; cursor !== null;) {
        part.truncate(0);
        cursor = value.encode(cursor, part, PART_BYTES);
        yield* [recordHead(RECORD_TYPE.part, part.length), part.view()];
      }
    if (times !== null) yield* timesPieces(key, times);
  }
}

/**
 * Writes a record up to, but excluding, the key itself. `textBytes`: the length of the value, or of its type
 * name.
 */
function writeKeyHead(
  writer: ByteWriter,
  type: number,
  { version, createVersion, expiresAt, lease }: KeyAttributes,
  keyBytes: number,
  textBytes: number,
  hasLeases: boolean,
): void {
  const age = createVersion === 0 ? 0 : version + 1 - createVersion;
  let numbers =
    varintBytes(version) + varintBytes(expiresAt) + varintBytes(keyBytes) + varintBytes(textBytes);
  if (hasLeases) numbers += varintBytes(age) + varintBytes(lease);
  writer.varint(1 + numbers + keyBytes + textBytes);
  writer.byte(type);
  writer.varint(version);
  writer.varint(expiresAt);
  if (hasLeases) {
    writer.varint(age);
    writer.varint(lease);
  }
  writer.varint(keyBytes);
}

function writePacked(writer: ByteWriter, entry: PackedEntry, hasLeases: boolean): void {
  const { table, address } = entry;
  const valueBytes = table.valueLengthAt(address);
  writeKeyHead(writer, RECORD_TYPE.string, entry, table.keyLengthAt(address), valueBytes, hasLeases);
  table.copyKey(address, writer);
  writer.varint(valueBytes);
  table.copyValue(address, writer);
}

function timesPieces(key: string, { createdAt, updatedAt }: NonNullable<Image['times']>): string[] {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  writer.varint(createdAt);
  writer.varint(updatedAt);
  writer.string(key);
  return recordOf('times', writer.view().toString('latin1'));
}

/**
 * Returns the record of the buckets' removal versions (see `keyspace.ts`), or nothing if no key was ever
 * removed.
 */
function removalPieces({ removals }: Keyspace): string[] {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  for (let bucket = 0; bucket < BUCKET_COUNT; bucket++) {
    const number = removals[bucket] ?? 0;
    if (number === 0) continue;
    writer.varint(bucket);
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

function recordOf(type: keyof typeof RECORD_TYPE, body: string): string[] {
  return [recordHead(RECORD_TYPE[type], body.length), body];
}

function recordHead(type: number, bodyBytes: number): string {
  const writer = new ByteWriter(FRAME_BYTES_MIN);
  writer.varint(1 + bodyBytes);
  writer.byte(type);
  return writer.view().toString('latin1');
}
