/**
 * Reads dumps from kvorum, Redis 2.6 to 8.10 and Valkey 9, except for kinds that no server has written since
 * Redis 2.6. Newer servers give each new encoding a new kind, so their dumps of known kinds are read too. The
 * input is untrusted: invalid bytes cause a `FormatError` before much memory is allocated and before an
 * invalid value is built.
 */
import { LargeMap } from '../base/large-map.ts';
import { FormatError } from '../base/bytes.ts';
import { parseDouble } from '../base/double.ts';
import { clampInteger, parseInteger } from '../base/integer.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { EXPIRY_MAX, type Field, Hash } from '../types/hash.ts';
import { List } from '../types/list.ts';
import { MemberSet } from '../types/set.ts';
import { type Member, SortedSet } from '../types/sorted-set.ts';
import type { Value } from '../types/value.ts';
import { readBloom } from './bloom.ts';
import { crc64 } from './crc64.ts';
import { isJsonDump, readJson } from './json.ts';
import {
  FOOTER_BYTES,
  KIND,
  NODE,
  TEMPLATE_FIELDS,
  VERSION_FIELD_EXPIRY,
  VERSION_NEWEST,
  VERSION_TEMPLATES,
  VERSION_VALKEY,
} from './kinds.ts';
import { readIntset, readListpack, readZiplist } from './packed.ts';
import { DumpReader, readCount, readInt64, readString, readText, readUnsigned } from './primitives.ts';
import { readStream } from './streams.ts';

/** Returns the version in the footer of a dump. */
export function versionOf(dump: Buffer): number {
  return dump.readUInt16LE(dump.length - FOOTER_BYTES);
}

export function isKnownVersion(version: number): boolean {
  return version <= VERSION_NEWEST || version === VERSION_VALKEY;
}

/** Returns the first format of log entries that accepts dumps of an RDB version. */
function formatForVersion(version: number): number {
  if (version <= VERSION_FIELD_EXPIRY) return 0;
  return isKnownVersion(version) ? FORMAT_OF.newerCommands : FORMAT_OF.anyDumpVersion;
}

/** Whether the dump ends with an accepted version and a valid checksum. `format`: that of the log entry. */
export function isIntact(dump: Buffer, format: number = FORMAT_MAX): boolean {
  if (dump.length < FOOTER_BYTES || format < formatForVersion(versionOf(dump))) return false;
  const checksum = dump.length - 8;
  return crc64(dump.subarray(0, checksum)).equals(dump.subarray(checksum));
}

/**
 * Returns the value in a dump that passed {@link isIntact}; undefined if the value is invalid. Like Redis,
 * ignores trailing bytes.
 */
export function valueOf(dump: Buffer, format: number = FORMAT_MAX): Value | undefined {
  const reader = new DumpReader(dump.subarray(0, dump.length - FOOTER_BYTES));
  reader.format = format;
  return readValue(reader, versionOf(dump));
}

/** Reads a kind and a value; undefined if the bytes are invalid. */
export function readValue(reader: DumpReader, version: number): Value | undefined {
  try {
    if (reader.format >= FORMAT_OF.json && isJsonDump(reader)) return readJson(reader);
    return read(reader, version);
  } catch (error) {
    if (error instanceof FormatError) return undefined;
    throw error;
  }
}

function read(reader: DumpReader, version: number): Value {
  const kind = reader.byte('the kind of a value');
  const packed = (): Buffer => readString(reader, 'a value');
  if (version >= VERSION_VALKEY && kind > KIND.stream3)
    return kind === KIND.hashAbsolute
      ? readValkeyHash(reader)
      : reader.fail(`unsupported Valkey type ${kind}`);
  switch (kind) {
    case KIND.string:
      return readText(reader, 'a string');
    case KIND.list:
      return listOf(readTexts(reader), reader);
    case KIND.listZiplist:
      return listOf(readZiplist(packed(), reader), reader);
    case KIND.listZiplists:
      return readNodes(reader, () => readZiplist(packed(), reader));
    case KIND.listListpacks:
      return readNodes(reader, () => readListNode(reader));
    case KIND.set:
      return setOf(readTexts(reader), reader);
    case KIND.setIntset:
      return setOf(readIntset(packed(), reader), reader);
    case KIND.setListpack:
      return setOf(readListpack(packed(), reader), reader);
    case KIND.hash:
      return hashOf(readTexts(reader, 2), reader);
    case KIND.hashZiplist:
      return hashOf(readZiplist(packed(), reader), reader);
    case KIND.hashListpack:
      return hashOf(readListpack(packed(), reader), reader);
    case KIND.hashAbsolute:
      reader.tolerate('a hash from a Redis release candidate');
      return readHashWithExpiry(reader, 1);
    case KIND.hashAbsoluteListpack:
      reader.tolerate('a hash from a Redis release candidate');
      return readListpackWithExpiry(reader);
    case KIND.hashDeadlines:
      return readHashWithExpiry(reader, Number(readInt64(reader, 'the earliest expiry time')));
    case KIND.hashDeadlinesListpack:
      readInt64(reader, 'the earliest expiry time');
      return readListpackWithExpiry(reader);
    case KIND.hashTemplateListpack:
    case KIND.hashTemplate:
      if (version < VERSION_TEMPLATES || reader.format < FORMAT_OF.hashTemplates)
        reader.fail(`corrupt dump: unknown type ${kind}`);
      return readTemplateHash(reader, kind);
    case KIND.sortedSetText:
      return sortedSetOf(readScored(reader, readScoreText), reader);
    case KIND.sortedSet:
      return sortedSetOf(
        readScored(reader, () => reader.double('a score')),
        reader,
      );
    case KIND.sortedSetZiplist:
      return sortedSetOf(scoredOf(readZiplist(packed(), reader)), reader);
    case KIND.sortedSetListpack:
      return sortedSetOf(scoredOf(readListpack(packed(), reader)), reader);
    case KIND.stream1:
      return readStream(reader, 1);
    case KIND.stream2:
      return readStream(reader, 2);
    case KIND.stream3:
      return readStream(reader, 3);
    case KIND.stream4:
    case KIND.stream5:
      reader.tolerate('a Redis 8 stream');
      return readStream(reader, kind === KIND.stream4 ? 4 : 5);
    case KIND.module:
      return readBloom(reader);
    default:
      return reader.fail(`corrupt dump: unknown type ${kind}`);
  }
}

/** Reads a count, followed by `each` strings per counted item. */
function* readTexts(reader: DumpReader, each = 1): Generator<string> {
  const count = each * readCount(reader, 'the number of elements', each);
  reader.expectElements(count);
  for (let left = count; left > 0; left--) yield readText(reader, 'an element');
}

// --- Lists -------------------------------------------------------------------------------------------------

function readNodes(reader: DumpReader, readNode: () => string[]): List {
  const list = new List();
  for (let left = readCount(reader, 'the number of list nodes', 1); left > 0; left--)
    for (const element of readNode()) list.push('tail', element);
  if (list.vanishes) reader.flaw('no elements');
  return list;
}

function readListNode(reader: DumpReader): string[] {
  const kind = readUnsigned(reader, 'the kind of a node');
  if (kind === NODE.plain) return [readText(reader, 'a node')];
  if (kind !== NODE.packed) reader.fail(`corrupt list: unknown node type ${kind}`);
  return readListpack(readString(reader, 'a node'), reader);
}

function listOf(elements: Iterable<string>, reader: DumpReader): List {
  const list = new List();
  for (const element of elements) list.push('tail', element);
  if (list.vanishes) reader.flaw('no elements');
  return list;
}

// --- Sets and hashes ---------------------------------------------------------------------------------------

export function setOf(members: Iterable<string>, reader: DumpReader): MemberSet {
  const set = new MemberSet();
  for (const member of members) if (!set.add(member)) reader.flaw('a repeated member');
  if (set.vanishes) reader.flaw('no elements');
  return set;
}

/** `elements`: fields, each followed by its value. */
function hashOf(elements: Iterable<string>, reader: DumpReader): Hash {
  const hash = new Hash();
  let field: string | null = null;
  for (const element of elements) {
    if (field === null) field = element;
    else {
      if (hash.put(field, element) !== undefined) reader.flaw('a repeated field');
      field = null;
    }
  }
  if (field !== null) reader.fail('corrupt hash: field without a value');
  if (hash.vanishes) reader.flaw('no elements');
  return hash;
}

/** Reads all fields, and then their values. A listpack of values begins with an ID of the template. */
function readTemplateHash(reader: DumpReader, kind: number): Hash {
  const form = readUnsigned(reader, 'the encoding of the fields');
  if (form !== TEMPLATE_FIELDS.listpack && form !== TEMPLATE_FIELDS.strings)
    reader.fail(`corrupt hash: unknown encoding ${form} of the fields`);
  const packed = (): string[] => readListpack(readString(reader, 'a hash'), reader);
  const fields = form === TEMPLATE_FIELDS.listpack ? packed() : [...readTexts(reader)];
  if (kind === KIND.hashTemplate) reader.expectElements(fields.length);
  const values =
    kind === KIND.hashTemplate ? fields.map(() => readText(reader, 'a value')) : packed().slice(1);
  if (values.length !== fields.length)
    reader.fail(`corrupt hash: ${values.length} values for ${fields.length} fields`);
  return hashOf(
    fields.flatMap((field, at) => [field, values[at] ?? '']),
    reader,
  );
}

/** Reads fields, each followed by its value and its expiry time, or -1 for none. */
function readValkeyHash(reader: DumpReader): Hash {
  reader.tolerate('a Valkey hash');
  const hash = new Hash();
  const count = readCount(reader, 'the number of fields', 10);
  reader.expectElements(2 * count);
  for (let left = count; left > 0; left--) {
    const name = readText(reader, 'a field');
    const value = readText(reader, 'a value');
    const expiry = clampInteger(readInt64(reader, 'an expiry time'));
    putWithExpiry(hash, { name, value, expiresAt: expiry === -1 ? null : expiry }, reader);
  }
  if (hash.vanishes) reader.flaw('no elements');
  return hash;
}

/** Expiry times are stored as offsets: 0 means none, and 1 means the time `first`. */
function readHashWithExpiry(reader: DumpReader, first: number): Hash {
  const hash = new Hash();
  const count = readCount(reader, 'the number of fields', 3);
  reader.expectElements(2 * count);
  for (let left = count; left > 0; left--) {
    const offset = readUnsigned(reader, 'an expiry time');
    const name = readText(reader, 'a field');
    const value = readText(reader, 'a value');
    const expiresAt = offset === 0 ? null : first + Number(offset) - 1;
    putWithExpiry(hash, { name, value, expiresAt }, reader);
  }
  if (hash.vanishes) reader.flaw('no elements');
  return hash;
}

/** Reads fields, each followed by its value and its expiry time, or 0 for none. */
function readListpackWithExpiry(reader: DumpReader): Hash {
  const hash = new Hash();
  const elements = readListpack(readString(reader, 'a hash'), reader);
  for (let at = 0; at < elements.length; at += 3) {
    const [name = '', value = '', expiry = ''] = elements.slice(at, at + 3);
    const expiresAt = expiry === '0' ? null : Number(parseInteger(expiry) ?? NaN);
    putWithExpiry(hash, { name, value, expiresAt }, reader);
  }
  if (hash.vanishes) reader.flaw('no elements');
  return hash;
}

function putWithExpiry(
  hash: Hash,
  { name, value, expiresAt }: Omit<Field, 'hash'>,
  reader: DumpReader,
): void {
  if (expiresAt !== null && (!Number.isSafeInteger(expiresAt) || expiresAt <= 0))
    reader.fail(`corrupt hash: invalid expiry time ${expiresAt}`);
  // Valkey allows later times, which neither Redis nor the commands of kvorum accept.
  const isCapped = (expiresAt ?? 0) > EXPIRY_MAX && reader.format >= FORMAT_OF.cappedFieldExpiry;
  if (hash.put(name, value, isCapped ? EXPIRY_MAX : expiresAt) !== undefined) reader.flaw('a repeated field');
}

// --- Sorted sets -------------------------------------------------------------------------------------------

/** Reads members, each followed by its score. */
function readScored(reader: DumpReader, readScore: (reader: DumpReader) => number): Member[] {
  const count = readCount(reader, 'the number of members', 2);
  reader.expectElements(count);
  return Array.from({ length: count }, () => {
    const name = readText(reader, 'a member');
    return { name, score: readScore(reader) };
  });
}

/** Special length values that encode NaN and infinity. */
const SCORE_TEXT_NAN = 253;
const SCORE_TEXT_INFINITY = 254;

function readScoreText(reader: DumpReader): number {
  const length = reader.byte('the length of a score');
  if (length < SCORE_TEXT_NAN) return parseDouble(reader.characters(length, 'a score')) ?? NaN;
  if (length === SCORE_TEXT_NAN) return NaN;
  return length === SCORE_TEXT_INFINITY ? Infinity : -Infinity;
}

/** `elements`: members, each followed by its score. A member without a score gets NaN. */
function scoredOf(elements: readonly string[]): Member[] {
  const members: Member[] = [];
  for (let at = 0; at < elements.length; at += 2)
    members.push({ name: elements[at] ?? '', score: parseDouble(elements[at + 1] ?? '') ?? NaN });
  return members;
}

function sortedSetOf(members: readonly Member[], reader: DumpReader): SortedSet {
  if (members.length === 0) reader.flaw('no elements');
  const names = new LargeMap<string, true>();
  for (const { name, score } of members) {
    if (Number.isNaN(score)) reader.fail('corrupt sorted set: NaN score');
    names.set(name, true);
  }
  if (names.size === members.length) return SortedSet.of(members);
  reader.flaw('a repeated member');
  return SortedSet.of(members.toReversed().filter(({ name }) => names.delete(name)));
}

/**
 * Like {@link valueOf}. Stream entries that XNACK has released become pending for a consumer without a name.
 */
export function valueWithoutReleases(dump: Buffer): ReturnType<typeof valueOf> {
  return valueOf(dump, FORMAT_OF.releasedEntries - 1);
}
