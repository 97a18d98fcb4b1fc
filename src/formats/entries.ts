/**
 * Three binary formats: sequences of length-prefixed keys and values.
 *
 * ```
 * binary := 0x004B56DB:u32  version = 1:u32  seconds:i64  entries:u32  (key value)*
 * kvsp   := "KVSP"  nanoseconds:i64  entries:u32  (key value)*
 * kvlg   := ("KVLG"  operation:u8  nanoseconds:i64  key  value)*
 * key, value := length:u32  bytes                                operation: 1 sets, 2 deletes
 * ```
 *
 * All numbers are big-endian. The definition of `binary` specifies no byte order; that of the other two, Go's
 * `binary.BigEndian`, is assumed. Little-endian `binary` files are recognised by their magic number, and
 * read, too.
 *
 * None of the formats has a checksum: anything well-formed is accepted as data.
 */
import { valueOf } from '../store/rdb/restore.ts';
import { isString, textOf } from '../store/types/value.ts';
import {
  describeLeased,
  type Encoder,
  type Entry,
  quoted,
  type ReadCommand,
  Unrepresentable,
  entryEncoder,
} from './format.ts';
import { type Cursor, END, type Input } from './input.ts';

const BINARY_MAGIC = 0x004b_56db;
const BINARY_VERSION = 1;
const SNAPSHOT_MAGIC = 0x4b56_5350;
const LOG_MAGIC = 0x4b56_4c47;
const SET = 1;
const DELETE = 2;
const ENTRIES_MAX = 0xffff_ffff;

// --- Reading -----------------------------------------------------------------------------------------------

export async function* readBinary(input: Input): AsyncGenerator<Iterable<ReadCommand>> {
  const { count, littleEndian } = await input.read((cursor) => {
    const magic = cursor.u32('the magic number 00 4b 56 db');
    const little = magic === 0xdb56_4b00;
    if (!little && magic !== BINARY_MAGIC)
      cursor.corrupt('the magic number 00 4b 56 db or db 56 4b 00', cursor.offset - 4);
    const u32 = (what: string): number => {
      const bytes = cursor.view(4, what);
      return little ? bytes.readUInt32LE() : bytes.readUInt32BE();
    };
    const version = u32('the version');
    if (version !== BINARY_VERSION)
      cursor.corrupt(`version ${BINARY_VERSION}`, cursor.offset - 4, `version ${version}`);
    cursor.view(8, 'the time');
    return { count: u32('the number of entries'), littleEndian: little };
  });
  yield* readEntries(input, count, littleEndian);
}

export async function* readSnapshot(input: Input): AsyncGenerator<Iterable<ReadCommand>> {
  const count = await input.read((cursor) => {
    expectMagic(cursor, SNAPSHOT_MAGIC, 'KVSP');
    cursor.view(8, 'the time');
    return cursor.u32('the number of entries');
  });
  yield* readEntries(input, count, false);
}

async function* readEntries(
  input: Input,
  count: number,
  littleEndian: boolean,
): AsyncGenerator<Iterable<ReadCommand>> {
  let entry = 1;
  yield* input.readAll((cursor) => {
    if (entry > count) return END;
    if (cursor.atEnd()) input.corrupt(`entry ${entry} of ${count}`, 'the end of the file');
    const { offset } = cursor;
    const key = cursor.sized('a key', littleEndian).toString('latin1');
    const value = cursor.sized('a value', littleEndian).toString('latin1');
    entry++;
    return { args: ['SET', key, value], database: 0, offset };
  });
  if (!(await input.atEnd())) input.corrupt(`the end of the file after ${count} entries`, 'more bytes');
}

export function readLog(input: Input): AsyncGenerator<Iterable<ReadCommand>> {
  return input.readAll((cursor) =>
    cursor.atEnd() ? END : { args: readLogged(cursor), database: 0, offset: input.offset },
  );
}

function readLogged(cursor: Cursor): string[] {
  expectMagic(cursor, LOG_MAGIC, 'KVLG');
  const operation = cursor.byte('an operation');
  if (operation !== SET && operation !== DELETE)
    cursor.corrupt('the operation 01 (set) or 02 (delete)', cursor.offset - 1);
  cursor.view(8, 'the time');
  const key = cursor.sized('a key').toString('latin1');
  const at = cursor.offset;
  const value = cursor.sized('a value');
  if (operation === SET) return ['SET', key, value.toString('latin1')];
  if (value.length > 0) cursor.corrupt('no value for a deleted key', at, `one of ${value.length} bytes`);
  return ['DEL', key];
}

function expectMagic(cursor: Cursor, magic: number, name: string): void {
  const what = `the magic number ${name}`;
  if (cursor.u32(what) !== magic) cursor.corrupt(what, cursor.offset - 4);
}

// --- Writing -----------------------------------------------------------------------------------------------

/**
 * Returns an entry as a plain key and string value, for file formats without types and expiry times. Throws
 * {@link Unrepresentable} if the entry is not a string or has an expiry time.
 */
export function plainOf(entry: Entry): { readonly key: string; readonly value: string } {
  if (entry.kind === 'library') throw new Unrepresentable('a library of functions');
  if (entry.kind === 'leased') throw new Unrepresentable(describeLeased(entry.key));
  const { key, expiresAt } = entry;
  const value = entry.kind === 'string' ? entry.value : stringIn(entry.dump, key);
  if (expiresAt !== null) throw new Unrepresentable(`${quoted(key)}, which expires`);
  return { key, value };
}

function stringIn(dump: string, key: string): string {
  const value = valueOf(Buffer.from(dump, 'latin1'));
  if (value === undefined) throw new Unrepresentable(`${quoted(key)}, which is not a string`);
  if (!isString(value)) throw new Unrepresentable(`${quoted(key)}, which is a ${value.type}`);
  return textOf(value);
}

function pair(key: string, value: string, head: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(head.length + 8 + key.length + value.length);
  head.copy(bytes);
  let at = bytes.writeUInt32BE(key.length, head.length);
  at += bytes.write(key, at, 'latin1');
  at = bytes.writeUInt32BE(value.length, at);
  bytes.write(value, at, 'latin1');
  return bytes;
}

const NOTHING = Buffer.alloc(0);

/** Writes entries after a header that contains their number. */
function countedEncoder(head: (count: number) => Buffer): Encoder {
  let count = 0;
  return {
    head: head(0),
    entry(entry) {
      const { key, value } = plainOf(entry);
      if (count === ENTRIES_MAX) throw new Unrepresentable(`more than ${ENTRIES_MAX} entries`);
      count++;
      return pair(key, value, NOTHING);
    },
    end: () => ({ tail: NOTHING, head: head(count) }),
  };
}

/** Writes the `binary` format. `now`: Unix time in ms. */
export function binaryEncoder(now: number): Encoder {
  return countedEncoder((count) => {
    const head = Buffer.allocUnsafe(20);
    head.writeUInt32BE(BINARY_MAGIC, 0);
    head.writeUInt32BE(BINARY_VERSION, 4);
    head.writeBigInt64BE(BigInt(Math.floor(now / 1000)), 8);
    head.writeUInt32BE(count, 16);
    return head;
  });
}

export function snapshotEncoder(now: number): Encoder {
  return countedEncoder((count) => {
    const head = Buffer.allocUnsafe(16);
    head.writeUInt32BE(SNAPSHOT_MAGIC, 0);
    head.writeBigInt64BE(nanoseconds(now), 4);
    head.writeUInt32BE(count, 12);
    return head;
  });
}

/** Writes the `kvlg` log format, with one set operation per key. */
export function logEncoder(now: number): Encoder {
  const head = Buffer.allocUnsafe(13);
  head.writeUInt32BE(LOG_MAGIC, 0);
  head.writeUInt8(SET, 4);
  head.writeBigInt64BE(nanoseconds(now), 5);
  return entryEncoder((entry) => {
    const { key, value } = plainOf(entry);
    return pair(key, value, head);
  });
}

function nanoseconds(now: number): bigint {
  return BigInt(Math.floor(now)) * 1_000_000n;
}
