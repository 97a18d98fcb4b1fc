/**
 * The format of entries in a segment: records, grouped into batches.
 *
 * ```
 * record   CRC-32 u32 | chain u32 | payload bytes u32 | kind u8 | entry type u8 | 0 u16 | term u64
 *          | index u64 | payload
 * batch    begin record, entry records, end record, each on a multiple of 8; the batch begins on a sector
 * ```
 *
 * The CRC covers the rest of the record. Its start value depends on the segment's sequence number and the
 * record's offset, so a valid record in the wrong place counts as corrupt. `chain` is the CRC of the previous
 * record. A missing or substituted record breaks the chain even if every CRC is correct.
 *
 * A torn write must not corrupt the durable batch before it, so a write fills whole blocks of the disk. The
 * format allows no gap between batches. The padding therefore consists of batches without entries, one per
 * sector, which every release can read. They come first, so that a write is recovered completely or not at
 * all.
 */
import * as zlib from 'node:zlib';
import type { Entry, EntryType, Index, Term } from '../raft/types.ts';
import { crc32, crc32OfPayload } from './checksum.ts';
import { alignToSector, SECTOR_BYTES } from './storage.ts';

export const RecordKind = {
  /** Index and term of the entry that this batch follows. Later entries of the log are replaced. */
  begin: 1,
  entry: 2,
  /** Index and term of the last entry of the log. A batch without this record is ignored. */
  end: 3,
} as const;
export type RecordKind = (typeof RecordKind)[keyof typeof RecordKind];

export const RECORD_HEAD_BYTES = 32;
const MARK_BYTES = 16;
const ALIGNMENT = 8;

/** A valid record: its CRC is correct. */
export interface StoredRecord {
  readonly kind: RecordKind;
  readonly type: EntryType;
  readonly term: Term;
  readonly index: Index;
  /** A view into the buffer that the record was read from. */
  readonly payload: Buffer;
  readonly chain: number;
  readonly crc: number;
  /** Offset of the record in its segment. */
  readonly offset: number;
}

/** A complete batch: all records are valid, and their chain is unbroken. */
export interface StoredBatch {
  readonly entries: readonly StoredRecord[];
  readonly end: StoredRecord;
  /** Offset of the next batch in the segment. */
  readonly next: number;
}

/** Index and term of an entry that a batch follows. */
export interface Position {
  readonly index: Index;
  readonly term: Term;
}

/** The contents of a batch, without its location in a segment. */
export interface Batch {
  /** Incremented per batch, across all segments. */
  readonly number: number;
  /** The newest batch that was durable when this one was written: n - 1 if every append is synced. */
  readonly durable: number;
  readonly after: Position;
  readonly entries: readonly Entry[];
  /** The commit index that was known when the batch was written. */
  readonly commit: Index;
}

/** Returns the size of a record, including its padding. */
export function recordBytes(payloadBytes: number): number {
  return Math.ceil((RECORD_HEAD_BYTES + payloadBytes) / ALIGNMENT) * ALIGNMENT;
}

/** The end of the log, where a batch is written. */
export interface Place {
  readonly sequence: number;
  readonly offset: number;
  readonly chain: number;
  /** The last entry of the log before the batch. */
  readonly last: Position;
}

/** Returns the size of a batch with these entries, padded to a multiple of `blockBytes`. */
export function batchBytes(entries: readonly Entry[], blockBytes: number = SECTOR_BYTES): number {
  let bytes = 2 * recordBytes(MARK_BYTES);
  for (const entry of entries) bytes += recordBytes(entry.payload.length);
  return Math.ceil(bytes / blockBytes) * blockBytes;
}

/** Encodes batches into one shared buffer. The bytes of an `encode` are valid until the next call. */
export class BatchEncoder {
  #buffer = Buffer.alloc(64 * 1024);
  #view = viewOf(this.#buffer);
  #at = 0;
  #chain = 0;
  #sequence = 0;
  #base = 0;

  /**
   * Returns the bytes of `batch` and its padding for the given place, the chain value for the next batch,
   * and the offset of each entry's record. `number`: that of the batch, which its padding has raised.
   */
  encode(
    batch: Batch,
    place: Place,
    blockBytes: number,
  ): { bytes: Buffer; chain: number; offsets: number[]; number: number } {
    const size = batchBytes(batch.entries, blockBytes);
    const padding = size - batchBytes(batch.entries);
    this.#reserve(size);
    this.#at = 0;
    this.#chain = place.chain;
    this.#sequence = place.sequence;
    this.#base = place.offset;
    // The `fill` of a Buffer first checks its many kinds of arguments.
    Uint8Array.prototype.fill.call(this.#buffer, 0, 0, padding);
    let { number } = batch;
    for (; this.#at < padding; this.#at = alignToSector(this.#at), number += 1) {
      this.#mark(RecordKind.begin, place.last, number, batch.durable);
      // No commit index, because it may refer to entries that `batch` is yet to replace.
      this.#mark(RecordKind.end, place.last, number, 0);
    }
    this.#mark(RecordKind.begin, batch.after, number, batch.durable);
    const offsets: number[] = [];
    let last: Position = batch.after;
    for (const entry of batch.entries) {
      offsets.push(this.#base + this.#at);
      this.#buffer.set(entry.payload, this.#at + RECORD_HEAD_BYTES);
      this.#seal(RecordKind.entry, entry.type, entry, entry.payload);
      last = entry;
    }
    this.#mark(RecordKind.end, last, number, batch.commit);
    Uint8Array.prototype.fill.call(this.#buffer, 0, this.#at, size);
    return { bytes: this.#buffer.subarray(0, size), chain: this.#chain, offsets, number };
  }

  /** Larger buffers are not kept, so that one huge batch does not occupy its memory forever. */
  static readonly #KEEP_BYTES_MAX = 8 * 1024 * 1024;

  #reserve(size: number): void {
    const fits = this.#buffer.length >= size;
    const tooLarge =
      this.#buffer.length > BatchEncoder.#KEEP_BYTES_MAX && size <= BatchEncoder.#KEEP_BYTES_MAX;
    if (fits && !tooLarge) return;
    this.#buffer = Buffer.alloc(Math.max(size, 64 * 1024));
    this.#view = viewOf(this.#buffer);
  }

  #mark(kind: RecordKind, position: Position, first: number, second: number): void {
    this.#putU64(first, this.#at + RECORD_HEAD_BYTES);
    this.#putU64(second, this.#at + RECORD_HEAD_BYTES + 8);
    this.#seal(kind, 0, position, null);
  }

  /**
   * Writes the header of a record whose payload is in place, and advances to the next record. `payload`: the
   * entry's own bytes, or null for the two numbers of the other records.
   */
  #seal(kind: RecordKind, type: EntryType, position: Position, payload: Uint8Array | null): void {
    const payloadBytes = payload?.length ?? MARK_BYTES;
    const buffer = this.#buffer;
    const view = this.#view;
    const at = this.#at;
    const end = at + RECORD_HEAD_BYTES + payloadBytes;
    view.setUint32(at + 4, this.#chain, true);
    view.setUint32(at + 8, payloadBytes, true);
    buffer[at + 12] = kind;
    buffer[at + 13] = type;
    view.setUint16(at + 14, 0);
    this.#putU64(position.term, at + 16);
    this.#putU64(position.index, at + 24);
    const start = crcStart(this.#sequence, this.#base + at);
    this.#chain =
      payload === null
        ? crc32(buffer, at + 4, end, start)
        : crc32OfPayload(payload, crc32(buffer, at + 4, at + RECORD_HEAD_BYTES, start));
    view.setUint32(at, this.#chain, true);
    this.#at = at + recordBytes(payloadBytes);
    for (let padding = end; padding < this.#at; padding++) buffer[padding] = 0;
  }

  /** Like {@link putU64}, without the argument checks of a Buffer: a padded batch has 17 records. */
  #putU64(value: number, at: number): void {
    this.#view.setUint32(at, value, true);
    this.#view.setUint32(at + 4, value / 2 ** 32, true);
  }
}

function viewOf({ buffer, byteOffset, length }: Buffer): DataView {
  return new DataView(buffer, byteOffset, length);
}

/**
 * Returns the record at `at` of `buffer`; `null` if it is not valid. `buffer` holds the segment `sequence`
 * from offset `base` on. The chain is not checked here.
 */
export function decodeRecord(buffer: Buffer, at: number, sequence: number, base = 0): StoredRecord | null {
  if (at + RECORD_HEAD_BYTES > buffer.length) return null;
  const payloadBytes = buffer.readUInt32LE(at + 8);
  const end = at + RECORD_HEAD_BYTES + payloadBytes;
  const kind = buffer[at + 12];
  const type = buffer[at + 13];
  if (end > buffer.length) return null;
  if (kind !== RecordKind.begin && kind !== RecordKind.entry && kind !== RecordKind.end) return null;
  if (kind !== RecordKind.entry && payloadBytes !== MARK_BYTES) return null;
  const crc = buffer.readUInt32LE(at);
  if (zlib.crc32(buffer.subarray(at + 4, end), crcStart(sequence, base + at)) !== crc) return null;
  return {
    kind,
    type: type as EntryType,
    term: getU64(buffer, at + 16) as Term,
    index: getU64(buffer, at + 24) as Index,
    payload: buffer.subarray(at + RECORD_HEAD_BYTES, end),
    chain: buffer.readUInt32LE(at + 4),
    crc,
    offset: base + at,
  };
}

/**
 * Returns the batch that starts with the record `begin`; `null` if it is incomplete. The other arguments are
 * those of {@link decodeRecord}. The caller checks that `begin` continues the log.
 */
export function decodeBatch(
  buffer: Buffer,
  begin: StoredRecord,
  sequence: number,
  base = 0,
): StoredBatch | null {
  const entries: StoredRecord[] = [];
  for (let previous = begin; ;) {
    const record = decodeRecord(buffer, endOf(previous) - base, sequence, base);
    if (record?.chain !== previous.crc || record.kind === RecordKind.begin) return null;
    if (record.kind === RecordKind.end) return { entries, end: record, next: alignToSector(endOf(record)) };
    entries.push(record);
    previous = record;
  }
}

function endOf({ offset, payload }: StoredRecord): number {
  return offset + recordBytes(payload.length);
}

/** Whether the bytes look like a begin record. Cheap enough to call for every sector of a segment. */
export function isBeginRecord(buffer: Buffer, at: number): boolean {
  return at + RECORD_HEAD_BYTES + MARK_BYTES <= buffer.length && buffer[at + 12] === RecordKind.begin;
}

/** Returns the two numbers of a begin record (batch, durable) or an end record (batch, commit). */
export function decodeMark(record: StoredRecord): { batch: number; second: number } {
  return { batch: getU64(record.payload, 0), second: getU64(record.payload, 8) };
}

/**
 * Returns the start value of a CRC. It differs for every offset in a segment and, for the same offset, for
 * every sequence number below 2^32.
 */
export function crcStart(sequence: number, offset: number): number {
  return (Math.imul(sequence, 0x9e3779b1) + offset) >>> 0;
}

/** Writes an integer below 2^53 as 64 bits. */
export function putU64(buffer: Buffer, value: number, at: number): void {
  buffer.writeUInt32LE(value >>> 0, at);
  buffer.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
}

export function getU64(buffer: Buffer, at: number): number {
  return buffer.readUInt32LE(at) + buffer.readUInt32LE(at + 4) * 2 ** 32;
}
