/**
 * Serializes values for DUMP in the RDB format of Redis 7.0, so that Redis's RESTORE accepts them.
 *
 * ```
 * dump := kind:u8  value  version:u16le  crc64:u64le
 * ```
 */
import { ByteWriter, MAX_STRING_BYTES } from '../base/bytes.ts';
import { javaScriptText, WHOLE_MAX } from '../base/double.ts';
import { type Integer, parseInteger } from '../base/integer.ts';
import { invariant } from '../base/invariant.ts';
import { FORMAT_MAX, FORMAT_OF } from '../entry-format.ts';
import { BloomFilter } from '../types/bloom.ts';
import { type Field, Hash } from '../types/hash.ts';
import { List } from '../types/list.ts';
import { hasDisputedLength, LISTPACK_BYTES, stringBytes } from '../types/listpack.ts';
import { MemberSet } from '../types/set.ts';
import { SortedSet } from '../types/sorted-set.ts';
import { Stream } from '../types/stream.ts';
import { isString, textOf, type Value } from '../types/value.ts';
import { writeBloom } from './bloom.ts';
import { crc64 } from './crc64.ts';
import { FOOTER_BYTES, KIND, NODE, VERSION, VERSION_FIELD_EXPIRY } from './kinds.ts';
import { intsetOf, listpackOf } from './packed.ts';
import { writeBlob, writeInt64, writeInteger, writeText } from './primitives.ts';
import { writeStream } from './streams.ts';
import { JsonDocument } from '../types/json.ts';
import { fitsDump, writeJson } from './json.ts';
import { meter } from '../base/meter.ts';

/**
 * Maximum size of a list node, as with Redis's default `list-max-listpack-size`. A larger element gets a node
 * of its own. The overhead of an element is not known in advance, so a fixed estimate is used.
 */
const LIST_NODE_BYTES_MAX = 8192;
const LIST_ELEMENT_OVERHEAD_BYTES = 8;
/**
 * Upper bound on the size of a string's dump, excluding its characters: the kind, the length and the footer.
 */
const STRING_OVERHEAD_BYTES = 10 + FOOTER_BYTES;
/** Growing a small buffer costs more than filling it. */
const FIRST_BUFFER_BYTES_MAX = 2048;

/**
 * Returns the dump of the value as of `now`; null if the dump could exceed the maximum string length. For
 * collections, the limit is applied to their size in memory, which is larger than the dump. `format`: that of
 * the log entry.
 */
export function dumpOf(value: Value, now: number, format: number = FORMAT_MAX): string | null {
  const bytes = isString(value) ? value.length + STRING_OVERHEAD_BYTES : value.bytes + FOOTER_BYTES;
  if (bytes > MAX_STRING_BYTES) return null;
  // The buffer doubles as it grows, and is then copied into a string.
  meter.charge(3 * bytes);
  if (value instanceof JsonDocument && !fitsDump(value)) return null;
  const writer = new ByteWriter(Math.min(bytes, FIRST_BUFFER_BYTES_MAX));
  const version = write(value, now, writer, format >= FORMAT_OF.disputedLengths);
  writer.byte(version);
  writer.byte(0);
  writer.bytes(crc64(writer.view()));
  return writer.length > MAX_STRING_BYTES ? null : writer.view().toString('latin1');
}

/** Writes the kind and the value. Returns the RDB version that this kind requires. */
function write(value: Value, now: number, writer: ByteWriter, knowsDispute: boolean): number {
  if (isString(value)) {
    writer.byte(KIND.string);
    writeText(writer, textOf(value));
  } else if (value instanceof List) writeList(value, writer, knowsDispute);
  else if (value instanceof JsonDocument) writeJson(value, writer);
  else if (value instanceof Hash) return writeHash(value, now, writer);
  else if (value instanceof MemberSet) writeSet(value, writer);
  else if (value instanceof SortedSet) writeSortedSet(value, writer);
  else if (value instanceof Stream) return writeStream(value, writer, knowsDispute);
  else {
    invariant(value instanceof BloomFilter, `cannot dump a value of type ${value.type}`);
    writer.byte(KIND.module);
    writeBloom(value, writer);
  }
  return VERSION;
}

function writeList(list: List, writer: ByteWriter, knowsDispute: boolean): void {
  /** A string is the element of a plain node. */
  const nodes: (Buffer | string)[] = [];
  let elements: string[] = [];
  let bytes = LISTPACK_BYTES;
  const endNode = (): void => {
    // A disputed string is larger than a node, so it is always alone.
    const [first = ''] = elements;
    nodes.push(knowsDispute && hasDisputedLength(first) ? first : listpackOf(elements));
    elements = [];
    bytes = LISTPACK_BYTES;
  };
  list.visit(0, list.size, (element) => {
    if (elements.length > 0 && bytes + element.length + LIST_ELEMENT_OVERHEAD_BYTES > LIST_NODE_BYTES_MAX)
      endNode();
    elements.push(element);
    bytes += stringBytes(element);
  });
  endNode();
  writer.byte(KIND.listListpacks);
  writeInteger(writer, nodes.length);
  for (const node of nodes) {
    writeInteger(writer, typeof node === 'string' ? NODE.plain : NODE.packed);
    if (typeof node === 'string') writeText(writer, node);
    else writeBlob(writer, node);
  }
}

function writeHash(hash: Hash, now: number, writer: ByteWriter): number {
  const fields: Field[] = [];
  hash.visit(now, (field) => void fields.push(field));
  const first = hash.next(now);
  if (first !== Infinity) {
    writeHashWithExpiry(fields, first, writer);
    return VERSION_FIELD_EXPIRY;
  }
  if (hash.encoding === 'listpack') {
    const elements: string[] = [];
    for (const { name, value } of fields) elements.push(name, value);
    writer.byte(KIND.hashListpack);
    writeBlob(writer, listpackOf(elements));
    return VERSION;
  }
  writer.byte(KIND.hash);
  writeInteger(writer, fields.length);
  for (const { name, value } of fields) {
    writeText(writer, name);
    writeText(writer, value);
  }
  return VERSION;
}

/** Uses the format of Redis 7.4, because earlier releases do not support field expiry. */
function writeHashWithExpiry(fields: readonly Field[], first: number, writer: ByteWriter): void {
  writer.byte(KIND.hashDeadlines);
  writeInt64(writer, first);
  writeInteger(writer, fields.length);
  for (const { name, value, expiresAt } of fields) {
    writeInteger(writer, expiresAt === null ? 0 : expiresAt - first + 1);
    writeText(writer, name);
    writeText(writer, value);
  }
}

function writeSet(set: MemberSet, writer: ByteWriter): void {
  if (set.encoding === 'intset') {
    const integers: Integer[] = [];
    set.visit((name) => void integers.push(parseInteger(name) ?? 0));
    writer.byte(KIND.setIntset);
    writeBlob(writer, intsetOf(integers));
    return;
  }
  writer.byte(KIND.set);
  writeInteger(writer, set.size);
  set.visit((name) => writeText(writer, name));
}

function writeSortedSet(set: SortedSet, writer: ByteWriter): void {
  const all = { from: 0, to: set.size };
  if (set.encoding === 'listpack') {
    const elements: string[] = [];
    set.visit(all, ({ name, score }) => void elements.push(name, scoreText(score)));
    writer.byte(KIND.sortedSetListpack);
    writeBlob(writer, listpackOf(elements));
    return;
  }
  writer.byte(KIND.sortedSet);
  writeInteger(writer, set.size);
  set.visit(all, ({ name, score }) => {
    writeText(writer, name);
    writer.double(score);
  });
}

/** Formats integer scores with all their digits, because a listpack stores only such strings as numbers. */
function scoreText(score: number): string {
  return Math.abs(score) <= WHOLE_MAX && Number.isInteger(score)
    ? String(BigInt(score))
    : javaScriptText(score);
}
