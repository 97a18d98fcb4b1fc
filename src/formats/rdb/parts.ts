/**
 * Redis snapshots (RDB), from version 1 (Redis 1.3) to 17 (Redis 8.12), and those of Valkey, KeyDB and Redis
 * Enterprise. A newer version is read as long as it contains only known parts.
 *
 * ```
 * file := "REDIS" version:4 digits  part*  0xff  crc64:u64le          no checksum before version 5; 0 stands for none
 *       | "VALKEY" version:3 digits  …
 * part := 0xfa name value            server metadata
 *       | 0xfe database | 0xfb keys expiring | 0xf4 slot keys expiring
 *       | 0xf5 code                  a function library
 *       | 0xf7 module field* 0       module data that belongs to no key
 *       | 0xf2 template              see `templates.ts`
 *       | (0xfc ms:i64le | 0xfd seconds:i32le)?  (0xf8 idle)?  (0xf9 frequency:u8)?  0xf1?
 *         (0xf3 count (class:4 field* 0)*)?  kind:u8 key value
 * ```
 *
 * RESTORE takes the bytes of a value with its type (`kind`) before them, and with the version and a checksum
 * after them. So this file only needs to know where the values of each type end.
 */
import { ByteWriter } from '../../store/base/bytes.ts';
import { crc64 } from '../../store/rdb/crc64.ts';
import {
  FOOTER_BYTES,
  KIND,
  VERSION_FIELD_EXPIRY,
  VERSION_TEMPLATES,
  VERSION_VALKEY,
} from '../../store/rdb/kinds.ts';
import { writeInteger } from '../../store/rdb/primitives.ts';
import { isKnownVersion } from '../../store/rdb/restore.ts';
import { quoted } from '../format.ts';
import { type Cursor, END, type Input } from '../input.ts';
import {
  type Extent,
  extentOf,
  readModule,
  readText,
  skipModuleFields,
  skipString,
  textSince,
} from './extents.ts';
import { refersToTemplate, Templates } from './templates.ts';

/** RDB opcodes: the first bytes of parts. Any other byte is a value type. */
export const PART = {
  /** Redis Enterprise's metadata about the next key, one number each. */
  enterprise1: 107,
  enterprise2: 121,
  /** Only in Redis: the next key is never evicted. */
  noEviction: 0xf1,
  /** Valkey uses this number for something else. */
  template: 0xf2,
  /** Redis: module metadata about the next key. Valkey: a slot migration. */
  keyMetadata: 0xf3,
  slot: 0xf4,
  library: 0xf5,
  libraryOfCandidate: 0xf6,
  module: 0xf7,
  idle: 0xf8,
  frequency: 0xf9,
  auxiliary: 0xfa,
  resize: 0xfb,
  expiresMs: 0xfc,
  expiresSeconds: 0xfd,
  select: 0xfe,
  end: 0xff,
} as const;

/** The auxiliary field that a node writes instead of a leased key, with its name. Redis ignores the field. */
export const LEASED_KEY_FIELD = 'kvorum-leased-key';

export const NO_EVICTION_WARNING =
  'keys lose the flag NO-EVICT, which kvorum does not have, so a maxmemory-policy other than noeviction can evict them';

/** A longer string stays a dump, so that it is not decompressed on its way. */
const SHORT_STRING_BYTES_MAX: number = 16 * 1024;
const CHECKSUM_VERSION = 5;
const MODULE_WITHOUT_FIELDS = 6;
const MODULE_TYPE_BYTES = 9;
const METADATA_CLASS_BYTES = 4;
/** Records that the search module writes into every file, even if it has nothing to save. */
const SEARCH_DATA: ReadonlyMap<string, string> = new Map([
  ['ft_index0', 'search indexes'],
  ['scdtype00', 'search dictionaries'],
]);
/**
 * Matches the hex dump of a search module record that has no data: the field that specifies when the record
 * is loaded, an optional count of 0, and the terminator.
 */
const NO_SEARCH_DATA = /^020[12](?:0200)?00/;
const NO_SEARCH_DATA_BYTES_MAX = 5;
const WORKAROUND = 'load the file into its server, and use kvorum export --lossy --from <host>:<port>';

/** A value, or one chunk of a large collection. */
export interface Piece {
  readonly kind: 'value';
  readonly database: number;
  readonly key: string;
  /** The elements of this chunk, as DUMP would return them. */
  readonly dump: Buffer;
  readonly first: boolean;
  readonly last: boolean;
  readonly expiresAt: number | null;
  /** Options of RESTORE: the idle time or the access frequency of the key. */
  readonly usage: readonly string[];
}

/**
 * A short string without usage data. Building and checking its dump would cost more than the rest of its way.
 */
interface ShortString {
  readonly kind: 'string';
  readonly database: number;
  readonly key: string;
  readonly value: string;
  readonly expiresAt: number | null;
  /** The type byte, the key and the value, as they are in the file. */
  readonly record: Buffer;
}

type Content =
  | { readonly kind: 'library'; readonly code: string }
  | { readonly kind: 'leased'; readonly database: number; readonly key: string }
  | { readonly kind: 'warning'; readonly text: string }
  /** Content that kvorum can't represent. */
  | { readonly kind: 'foreign'; readonly what: string };

export type Part = (Piece | ShortString | Content) & { readonly offset: number };

/**
 * State that earlier parts of the file set for later ones. A record parser runs again if its bytes were
 * incomplete, so its updates must be idempotent.
 */
interface State {
  readonly version: number;
  /** The server that wrote the file, if it may have written parts that kvorum does not know. */
  writer: string | null;
  readonly templates: Templates;
  database: number;
  key: string;
  expiresAt: number | null;
  usage: readonly string[];
  /** The value whose items come next. */
  open: OpenValue | null;
}

interface OpenValue {
  /** The type byte and the header of the value. */
  readonly head: readonly Buffer[];
  readonly item: Extent['item'];
  readonly offset: number;
  /** Number of items that were not read yet. */
  left: number;
  first: boolean;
}

export async function isSnapshot(input: Input): Promise<boolean> {
  return /^(?:REDIS|VALKEY)/.test((await input.peek(6)).toString('latin1'));
}

/** Reads the first bytes of a snapshot. */
export function readVersion(input: Input): Promise<number> {
  input.startChecksum();
  return input.read((cursor) => {
    const expected = 'REDIS or VALKEY, and a version';
    const version = Number(/^(?:REDIS|VALKEY)(\d+)$/.exec(cursor.characters(9, expected))?.[1]);
    return version > 0 ? version : cursor.corrupt(expected, 0);
  });
}

/**
 * Reads from after the version to the end of the snapshot, which commands may follow. A collection of more
 * than `pieceBytes` is yielded in chunks. The parts come in runs (see `runs.ts`).
 */
export async function* readParts(
  input: Input,
  version: number,
  pieceBytes: number,
): AsyncGenerator<Iterable<Part>> {
  const newer = `a newer ${version >= VERSION_VALKEY ? 'Valkey' : 'Redis'} (format ${version})`;
  const writer = isKnownVersion(version) ? null : newer;
  const state: State = {
    version,
    writer,
    templates: new Templates(),
    database: 0,
    key: '',
    expiresAt: null,
    usage: [],
    open: null,
  };
  yield* input.readAll((cursor): Part | null | typeof END => {
    if (state.open !== null) return readPiece(cursor, state, state.open, pieceBytes);
    const { offset } = cursor;
    if (cursor.peek() === KIND.string) return readStringKey(cursor, state);
    const content = readPart(cursor, state);
    return content === null || content === END ? content : { ...content, offset };
  });
  await readChecksum(input, version);
}

function readStringKey(cursor: Cursor, state: State): Part | null {
  const { offset } = cursor;
  cursor.byte('a type');
  const key = (state.key = readText(cursor, 'a key'));
  const from = cursor.taken;
  const length = skipString(cursor, 'a value');
  const { database, expiresAt, usage } = state;
  if (length > SHORT_STRING_BYTES_MAX || usage.length > 0) {
    state.open = {
      head: [Buffer.of(KIND.string), cursor.since(from)],
      item: undefined,
      offset,
      left: 0,
      first: true,
    };
    return null;
  }
  state.expiresAt = null;
  const value = textSince(cursor, from, length, 'a value');
  return { kind: 'string', database, key, value, expiresAt, record: cursor.since(0), offset };
}

function readPiece(cursor: Cursor, state: State, open: OpenValue, pieceBytes: number): Part {
  const { version, database, key, expiresAt, usage } = state;
  const { head, item, offset, first } = open;
  const { count, bytes } =
    item === undefined ? { count: 0, bytes: [] } : readItems(cursor, item, open.left, pieceBytes);
  open.left -= count;
  open.first = false;
  const last = open.left === 0;
  if (last) [state.open, state.expiresAt, state.usage] = [null, null, []];
  const dump = withFooter([...head, ...bytes], version);
  return { kind: 'value', database, key, dump, first, last, expiresAt, usage, offset };
}

/** Reads items of a collection. Returns how many were read, and their bytes prefixed with that count. */
function readItems(
  cursor: Cursor,
  item: (cursor: Cursor) => void,
  countMax: number,
  bytesMax: number,
): { count: number; bytes: Buffer[] } {
  let count = 0;
  for (; count < countMax && cursor.taken < bytesMax; count++) item(cursor);
  const writer = new ByteWriter(9);
  writeInteger(writer, count);
  return { count, bytes: [writer.view(), cursor.since(0)] };
}

const FOOTER = Buffer.alloc(FOOTER_BYTES);

/** Appends the DUMP footer (version and checksum) to a type byte and a value. */
export function withFooter(content: readonly Buffer[], version: number): Buffer {
  const dump = Buffer.concat([...content, FOOTER]);
  dump.writeUInt16LE(version, dump.length - FOOTER_BYTES);
  crc64(dump.subarray(0, -8)).copy(dump, dump.length - 8);
  return dump;
}

async function readChecksum(input: Input, version: number): Promise<void> {
  const checksum = input.endChecksum();
  if (version < CHECKSUM_VERSION || checksum === undefined) return;
  await input.read((cursor) => {
    const found = cursor.view(8, 'the checksum');
    if (found.every((byte) => byte === 0) || found.equals(checksum)) return;
    cursor.corrupt(
      `the checksum ${checksum.toString('hex')} of all bytes before`,
      cursor.offset - 8,
      `${found.toString('hex')}: earlier bytes are corrupt`,
    );
  });
}

/**
 * Reads one part of the file. Returns null if the part has no content to import; it may still update `state`.
 */
function readPart(cursor: Cursor, state: State): Content | typeof END | null {
  const { offset } = cursor;
  const type = cursor.byte('the next key or the end of the snapshot');
  const numbers = (count: number): null => {
    for (let left = count; left > 0; left--) cursor.length('a number');
    return null;
  };
  switch (type) {
    case PART.auxiliary:
      return readAuxiliary(cursor, state);
    case PART.enterprise1:
    case PART.enterprise2:
      return numbers(1);
    case PART.resize:
      return numbers(2);
    case PART.slot:
      return numbers(3);
    case PART.select:
      state.database = cursor.length('a database');
      return null;
    case PART.library:
      return { kind: 'library', code: readText(cursor, 'a library') };
    case PART.libraryOfCandidate: {
      const name = readText(cursor, 'the name of a library');
      skipString(cursor, 'an engine');
      if (cursor.length('whether a description follows') !== 0) skipString(cursor, 'a description');
      skipString(cursor, 'a library');
      return { kind: 'foreign', what: `the library ${quoted(name)}, of a release candidate of Redis 7.0` };
    }
    case PART.module:
      return readModuleData(cursor);
    case PART.end:
      return END;
    case PART.expiresMs:
      state.expiresAt = Number(cursor.view(8, 'an expiry time').readBigInt64LE());
      return null;
    case PART.expiresSeconds:
      state.expiresAt = cursor.view(4, 'an expiry time').readInt32LE() * 1000;
      return null;
    case PART.idle:
      state.usage = ['IDLETIME', String(cursor.length('an idle time'))];
      return null;
    case PART.frequency:
      state.usage = ['FREQ', String(cursor.byte('a frequency'))];
      return null;
    case PART.noEviction:
      if (!isRedisFrom(VERSION_TEMPLATES, state)) unknown(cursor, type, state);
      return { kind: 'warning', text: NO_EVICTION_WARNING };
    case PART.template:
      if (!isRedisFrom(VERSION_TEMPLATES, state)) unknown(cursor, type, state);
      state.templates.read(cursor);
      return null;
    case PART.keyMetadata:
      if (!isRedisFrom(VERSION_FIELD_EXPIRY + 1, state)) unknown(cursor, type, state);
      for (let left = cursor.length('the number of classes'); left > 0; left--) {
        cursor.skip(METADATA_CLASS_BYTES, 'a class of metadata');
        skipModuleFields(cursor);
      }
      openValue(cursor, cursor.byte('a type'), state, offset);
      return { kind: 'foreign', what: `the data that a module has attached to ${quoted(state.key)}` };
    default:
      openValue(cursor, type, state, offset);
      return null;
  }
}

function isRedisFrom(first: number, { version }: State): boolean {
  return version >= first && version < VERSION_VALKEY;
}

/** Reads a key and the header of its value, after their type. */
function openValue(cursor: Cursor, type: number, state: State, offset: number): void {
  const isReference = refersToTemplate(type) && isRedisFrom(VERSION_TEMPLATES, state);
  const { head, item }: Extent = isReference
    ? {}
    : (extentOf(type, state.version) ?? unknown(cursor, type, state));
  state.key = readText(cursor, 'a key');
  const from = cursor.taken;
  head?.(cursor);
  const bytes = isReference ? state.templates.readHash(cursor, type) : [Buffer.of(type), cursor.since(from)];
  const left = item === undefined ? 0 : cursor.length('the number of elements');
  state.open = { head: bytes, item, offset, left, first: true };
}

function readAuxiliary(cursor: Cursor, state: State): Content | null {
  const name = readText(cursor, 'a name');
  const value = readText(cursor, 'the value of an auxiliary field');
  if (name === 'df-ver') state.writer = 'Dragonfly';
  if (name === LEASED_KEY_FIELD) return { kind: 'leased', database: state.database, key: value };
  if (name !== 'keydb-subexpire-key') return null;
  return {
    kind: 'foreign',
    what: `KeyDB's expiry time of the member ${quoted(value)} of ${quoted(state.key)}`,
  };
}

/** Throws for an unknown part, which can't be skipped because its length is unknown. */
function unknown(cursor: Cursor, type: number, { version, writer }: State): never {
  const start = cursor.offset - 1;
  if (type === PART.keyMetadata && version >= VERSION_VALKEY)
    cursor.reject('Valkey saved this file during a migration of slots; save it again afterwards', start);
  if (type === MODULE_WITHOUT_FIELDS)
    cursor.reject(`a value of a module for a release candidate of Redis 4.0; ${WORKAROUND}`, start);
  if (writer !== null)
    cursor.reject(
      `written by ${writer}, whose kind ${type} this release does not know; ${WORKAROUND}`,
      start,
    );
  return cursor.corrupt('a key or a known opcode', start);
}

function readModuleData(cursor: Cursor): { readonly kind: 'foreign'; readonly what: string } | null {
  const from = cursor.taken + MODULE_TYPE_BYTES;
  const name = readModule(cursor);
  const what = SEARCH_DATA.get(name);
  if (what === undefined)
    return { kind: 'foreign', what: `data of the module ${name} that belong to no key` };
  const fields = cursor.since(from).toString('hex', 0, NO_SEARCH_DATA_BYTES_MAX);
  return NO_SEARCH_DATA.test(fields) ? null : { kind: 'foreign', what };
}
