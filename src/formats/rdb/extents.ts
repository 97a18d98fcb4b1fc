/** Finds where the values of a snapshot end, without decoding them. */
import { FormatError } from '../../store/base/bytes.ts';
import { KIND, TEMPLATE_FIELDS, VERSION_TEMPLATES, VERSION_VALKEY } from '../../store/rdb/kinds.ts';
import { readListpack } from '../../store/rdb/packed.ts';
import { COMPRESSED, DumpReader, ENCODED, readString } from '../../store/rdb/primitives.ts';
import type { Cursor } from '../input.ts';

/** RDB value types that only an import reads: from Redis 2.4, and the sets of 8.12 whose members expire. */
export const HASH_ZIPMAP = 9;
export const SET_DEADLINES_LISTPACK = 34;
export const SET_DEADLINES = 35;

const VERSION_REDIS_8_12 = 17;
const VERSION_VALKEY_9_2 = 81;

type Skip = (cursor: Cursor) => void;

/** The layout of a value type: a header, and for some types a count followed by that many items. */
export interface Extent {
  readonly head?: Skip;
  readonly item?: Skip;
  /** Present for a type that kvorum lacks: its name, for messages. */
  readonly foreign?: string;
}

const text: Skip = (cursor) => void skipString(cursor, 'an element');
const number: Skip = (cursor) => void cursor.length('a number');
const eightBytes: Skip = (cursor) => void cursor.view(8, 'a score or a time');
const texts: Skip = many(text);

/** Skips a count, and that many items. */
function many(item: Skip): Skip {
  return (cursor) => {
    for (let left = cursor.length('the number of elements'); left > 0; left--) item(cursor);
  };
}

function all(...skips: readonly Skip[]): Skip {
  return (cursor) => {
    for (const each of skips) each(cursor);
  };
}

const ONE_STRING = [
  KIND.string,
  HASH_ZIPMAP,
  KIND.listZiplist,
  KIND.setIntset,
  KIND.sortedSetZiplist,
  KIND.hashZiplist,
  KIND.hashListpack,
  KIND.sortedSetListpack,
  KIND.setListpack,
  KIND.hashAbsoluteListpack,
];
export const STREAMS: readonly number[] = [
  KIND.stream1,
  KIND.stream2,
  KIND.stream3,
  KIND.stream4,
  KIND.stream5,
];

const EXTENTS = new Map<number, Extent>([
  ...ONE_STRING.map((kind): [number, Extent] => [
    kind,
    { head: (cursor) => void skipString(cursor, 'a value') },
  ]),
  ...STREAMS.map((kind, at): [number, Extent] => [kind, { head: (cursor) => skipStream(cursor, at + 1) }]),
  [KIND.list, { item: text }],
  [KIND.set, { item: text }],
  [KIND.listZiplists, { item: text }],
  [KIND.listListpacks, { item: all(number, text) }],
  [KIND.hash, { item: all(text, text) }],
  [KIND.sortedSetText, { item: all(text, skipScoreText) }],
  [KIND.sortedSet, { item: all(text, eightBytes) }],
  [KIND.hashAbsolute, { item: all(number, text, text) }],
  [KIND.hashDeadlines, { head: eightBytes, item: all(number, text, text) }],
  [KIND.hashDeadlinesListpack, { head: all(eightBytes, text) }],
  [KIND.module, { head: readModule }],
  [28, { head: skipArray, foreign: 'an array of Redis 8.8' }],
  [64, { head: all(text, eightBytes, eightBytes, texts, texts), foreign: 'a cron job of KeyDB' }],
]);

/** Other servers and builds use the same numbers for other types, so each counts from its `version` on. */
type LaterExtents = ReadonlyMap<number, Extent & { readonly version: number }>;

const REDIS_EXTENTS: LaterExtents = new Map([
  [KIND.hashTemplateListpack, { version: VERSION_TEMPLATES, head: all(skipTemplateFields, text) }],
  [
    KIND.hashTemplate,
    { version: VERSION_TEMPLATES, head: (cursor: Cursor) => skipStrings(cursor, skipTemplateFields(cursor)) },
  ],
  [33, { version: VERSION_REDIS_8_12, head: all(number, text), foreign: 'a Roaring bitmap of Redis 8.12' }],
  [SET_DEADLINES_LISTPACK, { version: VERSION_REDIS_8_12, head: all(eightBytes, text) }],
  [SET_DEADLINES, { version: VERSION_REDIS_8_12, head: eightBytes, item: all(number, text) }],
  [36, { version: VERSION_REDIS_8_12, head: number, foreign: 'a GCRA rate limiter of Redis' }],
]);
const VALKEY_EXTENTS: LaterExtents = new Map([
  [KIND.hashAbsolute, { version: VERSION_VALKEY, item: all(text, text, eightBytes) }],
  [
    23,
    {
      version: VERSION_VALKEY_9_2,
      head: many(all(text, many(all(text, text)))),
      foreign: 'a path hash of Valkey 9.2',
    },
  ],
]);

/** Returns undefined for an unknown value type. */
export function extentOf(kind: number, version: number): Extent | undefined {
  const isOfValkey = version >= VERSION_VALKEY && kind > KIND.stream3;
  const later = (isOfValkey ? VALKEY_EXTENTS : REDIS_EXTENTS).get(kind);
  if (later !== undefined) return version >= later.version ? later : undefined;
  return isOfValkey ? undefined : EXTENTS.get(kind);
}

export function readText(cursor: Cursor, what: string): string {
  const from = cursor.taken;
  return textSince(cursor, from, skipString(cursor, what), what);
}

/**
 * Decodes the string that was skipped since `taken` was `from`. `length`: the result of {@link skipString}.
 */
export function textSince(cursor: Cursor, from: number, length: number, what: string): string {
  const { source, position } = cursor;
  const size = cursor.taken - from;
  if ((source[position - size] ?? 0) < ENCODED) return source.latin1Slice(position - length, position);
  const start = cursor.offset - size;
  try {
    return readString(new DumpReader(cursor.since(from), start), what).toString('latin1');
  } catch {
    return cursor.corrupt(`${what}, compressed`, start);
  }
}

/** Returns the length of the string; 0 for an integer. */
export function skipString(cursor: Cursor, what: string): number {
  const start = cursor.offset;
  const first = cursor.peek();
  if (first === undefined || first < ENCODED) {
    const length = cursor.length(`the length of ${what}`);
    cursor.skip(length, what);
    return length;
  }
  cursor.byte(what);
  if (first < COMPRESSED) {
    // An integer of 1, 2 or 4 bytes.
    cursor.skip(1 << (first & 3), what);
    return 0;
  }
  if (first !== COMPRESSED) cursor.corrupt(`the length of ${what}`, start);
  const size = cursor.length(`the compressed length of ${what}`);
  const length = cursor.length(`the length of ${what}`);
  cursor.skip(size, what);
  return length;
}

export function skipStrings(cursor: Cursor, count: number): void {
  for (let left = count; left > 0; left--) skipString(cursor, 'an element');
}

export function readElements(cursor: Cursor, what: string): string[] {
  const [from, start] = [cursor.taken, cursor.offset];
  skipString(cursor, what);
  try {
    const reader = new DumpReader(cursor.since(from), start);
    return readListpack(readString(reader, what), reader);
  } catch (error) {
    if (!(error instanceof FormatError)) throw error;
    return cursor.corrupt(`${what} in a listpack`, start);
  }
}

/** Returns the number of fields. */
function skipTemplateFields(cursor: Cursor): number {
  if (cursor.length('the encoding of the fields') === TEMPLATE_FIELDS.listpack)
    return readElements(cursor, 'the fields').length;
  const count = cursor.length('the number of fields');
  skipStrings(cursor, count);
  return count;
}

function skipScoreText(cursor: Cursor): void {
  const size = cursor.byte('the length of a score');
  if (size < 253) cursor.view(size, 'a score');
}

function skipArray(cursor: Cursor): void {
  const count = cursor.length('the number of elements');
  if (cursor.length('whether a position follows') !== 0) number(cursor);
  for (let left = count; left > 0; left--) {
    number(cursor);
    const tag = cursor.length('the kind of an element');
    // Tags 1 and 2 are an integer and a double, of eight bytes each. All other elements are strings.
    if (tag === 1 || tag === 2) eightBytes(cursor);
    else text(cursor);
  }
}

const ID_BYTES = 16;

function skipStream(cursor: Cursor, version: number): void {
  const lengths = (count: number): void => {
    for (let left = count; left > 0; left--) cursor.length('a number of a stream');
  };
  const count = (what: string): number => cursor.length(`the number of ${what}`);
  skipStrings(cursor, 2 * count('nodes'));
  // Skip the stream's length and last id; from version 2 on, also the first id, the highest deleted id and
  // the number of entries ever added.
  lengths(version === 1 ? 3 : 8);
  for (let groups = count('groups'); groups > 0; groups--) {
    skipString(cursor, 'a group');
    lengths(version === 1 ? 2 : 3);
    for (let pending = count('pending entries'); pending > 0; pending--) {
      cursor.view(ID_BYTES + 8, 'a pending entry');
      cursor.length('a number of deliveries');
    }
    for (let consumers = count('consumers'); consumers > 0; consumers--) {
      skipString(cursor, 'a consumer');
      cursor.view(version >= 3 ? 16 : 8, 'a time');
      for (let pending = count('pending entries'); pending > 0; pending--)
        cursor.view(ID_BYTES, 'a pending entry');
    }
    if (version >= 5) cursor.view(ID_BYTES * count('released entries'), 'a released entry');
  }
  if (version < 4) return;
  lengths(2);
  for (let producers = count('producers'); producers > 0; producers--) {
    skipString(cursor, 'a producer');
    for (let ids = count('ids'); ids > 0; ids--) {
      skipString(cursor, 'the id of a message');
      lengths(2);
    }
  }
  lengths(2);
}

/** Skips the fields of a module. Returns the module's name. */
export function readModule(cursor: Cursor): string {
  const from = cursor.taken;
  cursor.length('the type of a module');
  const name = moduleIn(cursor.since(from));
  skipModuleFields(cursor);
  return name;
}

export function skipModuleFields(cursor: Cursor): void {
  for (;;) {
    const at = cursor.offset;
    const kind = cursor.length('the kind of a field');
    if (kind === 0) return;
    // Signed and unsigned integers, floats and doubles, strings.
    if (kind === 1 || kind === 2) cursor.length('a field');
    else if (kind === 3 || kind === 4) cursor.view(kind === 3 ? 4 : 8, 'a field');
    else if (kind === 5) skipString(cursor, 'a field');
    else cursor.corrupt('a field of a module', at);
  }
}

const NAME_CHARACTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

/**
 * Decodes the module name from a module type id. The id has 64 bits: nine characters of six bits each, then
 * ten bits for the version.
 */
export function moduleIn(bytes: Buffer): string {
  if (bytes.length < 9) return '?';
  let rest = bytes.readBigUInt64BE(1) >> 10n;
  let name = '';
  for (let left = 9; left > 0; left--) {
    name = (NAME_CHARACTERS[Number(rest & 63n)] ?? '') + name;
    rest >>= 6n;
  }
  return name;
}
