/** Writes a snapshot as Redis 7.0 does, or as the first later release that can hold its values. */
import { ByteWriter } from '../../store/base/bytes.ts';
import { Crc64 } from '../../store/rdb/crc64.ts';
import { FOOTER_BYTES, KIND, VERSION, VERSION_STREAM5 } from '../../store/rdb/kinds.ts';
import { writeBlob, writeInteger, writeText } from '../../store/rdb/primitives.ts';
import { type Encoder, type Entry, quoted, Unrepresentable } from '../format.ts';
import type { Runs } from '../runs.ts';
import { mayBeDisputed } from './disputed.ts';
import { LEASED_KEY_FIELD, PART } from './parts.ts';
import { versionFor } from './values.ts';

const ZERO_BYTES: number = 64 * 1024;
/**
 * Entries are returned in chunks of this size, because a buffer for each would cost more than encoding it.
 * A node encodes a chunk in a fraction of a millisecond.
 */
const CHUNK_BYTES: number = 32 * 1024;
const NO_BYTES = Buffer.alloc(0);

/** Returns the RDB version that a file with these entries needs. */
export async function versionOfAll(entries: Runs<Entry>): Promise<number> {
  let version = VERSION;
  for await (const run of entries) for (const entry of run) version = Math.max(version, versionNeeded(entry));
  return version;
}

function versionNeeded(entry: Entry): number {
  return entry.kind === 'dump' ? versionFor(entry.dump.charCodeAt(0)) : VERSION;
}

/**
 * `version`: the RDB version in the header. If an entry needs a newer one, `end` returns a new header, unless
 * `isFixed` says that the output can't be rewritten.
 */
export function rdbEncoder(now: number, version: number = VERSION, isFixed = false): Encoder {
  const checksum = new Crc64();
  let [size, selected, needed] = [0, 0, version];
  let warning: string | undefined;
  const counted = (bytes: Buffer): Buffer => {
    checksum.add(bytes);
    size += bytes.length;
    return bytes;
  };
  const head = counted(headOf(version, now));
  let writer = new ByteWriter(2 * CHUNK_BYTES);
  return {
    head,
    get warning() {
      return warning;
    },
    entry(entry) {
      if (entry.kind === 'dump' && entry.dump.charCodeAt(0) === KIND.stream5 && mayBeDisputed(entry.dump)) {
        const what = `the stream ${quoted(entry.key)}, which has a string of a length that Redis 8.8 encodes differently`;
        // Under an older version, Redis 8.12 would misread it.
        if (isFixed && version < VERSION_STREAM5)
          throw new Unrepresentable(`${what}, in a pipe; export to a file`);
        warning ??= `only Redis 8.8 or later can load this file, because of ${what}; for another server, use the format resp`;
      }
      const database = entry.kind === 'library' ? selected : (entry.database ?? 0);
      if (database !== selected) {
        writer.byte(PART.select);
        writeInteger(writer, database);
      }
      writeEntry(writer, entry);
      selected = database;
      needed = Math.max(needed, versionNeeded(entry));
      if (writer.length < CHUNK_BYTES) return NO_BYTES;
      const chunk = counted(writer.view());
      writer = new ByteWriter(2 * CHUNK_BYTES);
      return chunk;
    },
    end() {
      writer.byte(PART.end);
      const end = counted(writer.view());
      if (isFixed || needed === version) return { tail: Buffer.concat([end, checksum.bytes()]), head: null };
      // The header changes, so the checksum must be corrected without reading the file again. A CRC is
      // linear: XOR it with the CRC of the XOR of the old and the new file, which is all zeros after the
      // header.
      const newHead = headOf(needed, now);
      const difference = new Crc64().add(xor(head, newHead));
      const zeros = Buffer.alloc(ZERO_BYTES);
      for (let left = size - head.length; left > 0; left -= ZERO_BYTES)
        difference.add(zeros.subarray(0, left));
      return { tail: Buffer.concat([end, xor(checksum.bytes(), difference.bytes())]), head: newHead };
    },
  };
}

/** Yields a whole file in chunks. `version`: the RDB version that the entries need. */
export function* rdbChunks(
  entries: Iterable<Entry>,
  now: number,
  version: number,
): Generator<Buffer, undefined> {
  const encoder = rdbEncoder(now, version, true);
  yield encoder.head;
  for (const entry of entries) {
    const chunk = encoder.entry(entry);
    if (chunk.length > 0) yield chunk;
  }
  yield encoder.end().tail;
}

function xor(one: Buffer, other: Buffer): Uint8Array {
  return one.map((byte, at) => byte ^ (other[at] ?? 0));
}

function headOf(version: number, now: number): Buffer {
  const start = new ByteWriter(128);
  start.characters(`REDIS${String(version).padStart(4, '0')}`);
  for (const [name, value] of [
    ['redis-ver', '7.0.15'],
    ['redis-bits', '64'],
    ['ctime', String(Math.floor(now / 1000))],
  ] as const) {
    start.byte(PART.auxiliary);
    writeText(start, name);
    writeText(start, value);
  }
  // Select database 0 for the function libraries and keys that follow.
  start.byte(PART.select);
  start.byte(0);
  return start.view();
}

function writeEntry(writer: ByteWriter, entry: Entry): void {
  if (entry.kind === 'library') {
    writer.byte(PART.library);
    writeBlob(writer, Buffer.from(entry.code, 'latin1'));
    return;
  }
  if (entry.kind === 'leased') {
    writer.byte(PART.auxiliary);
    writeText(writer, LEASED_KEY_FIELD);
    writeText(writer, entry.key);
    return;
  }
  const { key, expiresAt } = entry;
  if (expiresAt !== null) {
    writer.byte(PART.expiresMs);
    const deadline = Buffer.allocUnsafe(8);
    deadline.writeBigInt64LE(BigInt(expiresAt));
    writer.bytes(deadline);
  }
  if (entry.kind === 'string' && entry.record !== undefined) return writer.bytes(entry.record);
  writer.byte(entry.kind === 'dump' ? entry.dump.charCodeAt(0) : KIND.string);
  writeText(writer, key);
  if (entry.kind === 'dump') writer.characters(entry.dump.slice(1, -FOOTER_BYTES));
  else writeText(writer, entry.value);
}
