/**
 * Streams in dumps. An ID is encoded as two lengths. Dumps from Redis 6 have no firstId, maxDeletedId,
 * entriesAdded or entriesRead.
 *
 * ```
 * stream   := nodes:length  (first:string  listpack:string)*
 *             size  lastId  firstId  maxDeletedId  entriesAdded  groups
 * node     := entries  deleted  fields  field*  0  entry*                             a listpack
 * entry    := flags  milliseconds  sequence  (fields  (field value)* | value*)  elements
 *             milliseconds and sequence: deltas from `first`
 * groups   := number  (name  lastId  entriesRead  number  pending*  number  consumer*)*
 * pending  := id:16  deliveredAt:i64le  deliveries
 * consumer := name  seenAt:i64le  number  id:16*         Redis 7.2 adds the active time after seenAt
 * ```
 *
 * Redis 8.6 adds the idempotent producers to a stream. Redis 8.8 adds the IDs that XNACK released to each
 * group.
 *
 * Servers disagree on the listpack of a string with a disputed length (see `packed.ts`). A stream that has
 * one is written exactly as Redis 8.8 writes it. Every server that knows that kind reads it correctly, and
 * the others reject it.
 */
import { LargeMap } from '../base/large-map.ts';
import type { ByteWriter } from '../base/bytes.ts';
import { type Integer, parseInteger } from '../base/integer.ts';
import { DISPUTED_BYTES_MIN, hasDisputedLength } from '../types/listpack.ts';
import { Stream } from '../types/stream.ts';
import type { StreamEntry } from '../types/stream-entries.ts';
import { type StreamGroup, UNKNOWN_READS } from '../types/stream-group.ts';
import { ID_BYTES, idOf, type StreamId, ZERO_ID } from '../types/stream-id.ts';
import { readsUpTo } from '../types/stream-lag.ts';
import { NODE_ENTRIES_MAX, type StreamNode } from '../types/stream-node.ts';
import { SECONDS_DEFAULT, SIZE_DEFAULT, StreamProducers } from '../types/stream-producers.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { KIND, VERSION, VERSION_STREAM5 } from './kinds.ts';
import { listpackOf, readListpack } from './packed.ts';
import {
  type DumpReader,
  readCount,
  readInt64,
  readSigned,
  readString,
  readText,
  readUnsigned,
  writeBlob,
  writeInt64,
  writeInteger,
  writeText,
} from './primitives.ts';

const DELETED = 1;
const SAME_FIELDS = 2;
/** Minimum sizes of a node, a group, a pending entry and a consumer. */
const NODE_BYTES_MIN = 2;
const GROUP_BYTES_MIN = 5;
const PENDING_BYTES_MIN: number = ID_BYTES + 9;
const CONSUMER_BYTES_MIN = 10;

/** Returns the milliseconds and the sequence number of an ID. */
function numbersOf(id: StreamId): [bigint, bigint] {
  const bytes = Buffer.from(id, 'latin1');
  return [bytes.readBigUInt64BE(0), bytes.readBigUInt64BE(8)];
}

// --- Writing -----------------------------------------------------------------------------------------------

export function hasDisputedString({ nodes }: Stream): boolean {
  let isFound = false;
  nodes.visit(0, nodes.size, (node) => {
    isFound ||= node.listpackBytes > DISPUTED_BYTES_MIN && elementsOf(node).some(hasDisputedLength);
  });
  return isFound;
}

/** Whether the dump of the stream has the kind of Redis 8.8. */
function needsStream5(stream: Stream, knowsDispute: boolean): boolean {
  let hasReleased = false;
  stream.groups.visit(0, stream.groups.size, ({ released }) => {
    hasReleased ||= released.size > 0;
  });
  return hasReleased || (knowsDispute && hasDisputedString(stream));
}

/** Writes the kind and the value, and returns their RDB version. */
export function writeStream(stream: Stream, writer: ByteWriter, knowsDispute: boolean): number {
  const isStream5 = needsStream5(stream, knowsDispute);
  writer.byte(isStream5 ? KIND.stream5 : KIND.stream2);
  const nodes: StreamNode[] = [];
  stream.nodes.visit(0, stream.nodes.size, (node) => {
    // Skip empty nodes, which Redis does not have.
    if (node.entries.size > 0) nodes.push(node);
  });
  writeInteger(writer, nodes.length);
  for (const node of nodes) {
    writeText(writer, node.first);
    writeBlob(writer, listpackOf(elementsOf(node), knowsDispute));
  }
  writeInteger(writer, stream.size);
  for (const id of [stream.lastId, stream.firstId, stream.maxDeletedId]) writeId(writer, id);
  writeInteger(writer, stream.entriesAdded);
  writeInteger(writer, stream.groups.size);
  stream.groups.visit(0, stream.groups.size, (group) => writeGroup(group, writer, isStream5));
  if (!isStream5) return VERSION;
  // As in the older layout, idempotent producers are left out.
  for (const number of [SECONDS_DEFAULT, SIZE_DEFAULT, 0, 0, 0]) writeInteger(writer, number);
  return VERSION_STREAM5;
}

function writeId(writer: ByteWriter, id: StreamId): void {
  for (const number of numbersOf(id)) writeInteger(writer, number);
}

/**
 * Returns the listpack elements of a node. Omits deleted entries, which Redis keeps until the whole node is
 * removed.
 */
function elementsOf({ first, entries }: StreamNode): string[] {
  const { fields } = entries;
  const elements = [String(entries.size), '0', String(fields.length), ...fields, '0'];
  const base = numbersOf(first);
  for (const { id, fields: own, values } of entries.slice()) {
    const same = own === fields;
    const start = elements.length;
    elements.push(same ? String(SAME_FIELDS) : '0');
    for (const [index, number] of numbersOf(id).entries())
      elements.push(String(BigInt.asIntN(64, number - (base[index] ?? 0n))));
    // Push the values individually: spreading them could exceed the argument limit of a call.
    if (same) for (const value of values) elements.push(value);
    else {
      elements.push(String(own.length));
      for (const [index, field] of own.entries()) elements.push(field, values[index] ?? '');
    }
    elements.push(String(elements.length - start));
  }
  return elements;
}

function writeGroup(group: StreamGroup, writer: ByteWriter, withReleased: boolean): void {
  writeText(writer, group.name);
  writeId(writer, group.lastId);
  writeInteger(writer, group.entriesRead);
  const { pending, consumers } = group;
  writeInteger(writer, pending.size);
  pending.visit(0, pending.size, ({ id, deliveredAt, deliveries }) => {
    writer.characters(id);
    writeInt64(writer, deliveredAt);
    writeInteger(writer, deliveries);
  });
  writeInteger(writer, consumers.size);
  consumers.visit(0, consumers.size, ({ name, seenAt, pending: own }) => {
    writeText(writer, name);
    writeInt64(writer, seenAt);
    // The active time.
    if (withReleased) writeInt64(writer, seenAt);
    writeIds(own, writer);
  });
  if (withReleased) writeIds(group.released, writer);
}

function writeIds(entries: StreamGroup['released'], writer: ByteWriter): void {
  writeInteger(writer, entries.size);
  entries.visit(0, entries.size, ({ id }) => writer.characters(id));
}

// --- Reading -----------------------------------------------------------------------------------------------

/** `version`: 1 in Redis 5 and 6, 2 in 7.0, 3 from 7.2 on, 4 in 8.6, 5 in 8.8. */
export function readStream(reader: DumpReader, version: number): Stream {
  const stream = new Stream();
  let last: StreamId | null = null;
  for (let left = readCount(reader, 'the number of stream nodes', NODE_BYTES_MIN); left > 0; left--)
    last = readNode(stream, reader, last);
  const size = readUnsigned(reader, 'the size of a stream');
  // Release candidates of Redis 5 stored a wrong length, and later versions preserve it.
  if (size !== stream.size) reader.tolerate(`a stream length of ${size} for ${stream.size} entries`);
  const lastId = readId(reader);
  if (last !== null && last > lastId) reader.fail('corrupt stream: an entry ID is above the last ID');
  stream.entriesAdded = stream.size;
  if (version > 1) {
    readId(reader);
    stream.maxDeletedId = readId(reader);
    stream.entriesAdded = readSigned(reader, 'the number of entries added');
    if (size !== stream.size && stream.entriesAdded < stream.size) stream.entriesAdded = stream.size;
  }
  stream.lastId = lastId;
  for (let left = readCount(reader, 'the number of groups', GROUP_BYTES_MIN); left > 0; left--)
    readGroup(stream, reader, version);
  if (version >= 4) stream.producers = readProducers(reader);
  return stream;
}

/** Returns null if the reader discards idempotent producers, or if there is nothing to keep. */
function readProducers(reader: DumpReader): StreamProducers | null {
  const seconds = Number(readUnsigned(reader, 'a duration'));
  const sizeMax = Number(readUnsigned(reader, 'a size'));
  const count = readCount(reader, 'the number of producers', 2);
  const isUsed = count > 0 || seconds !== SECONDS_DEFAULT || sizeMax !== SIZE_DEFAULT;
  const producers =
    reader.keepsProducers && isUsed ? Object.assign(StreamProducers.create(), { seconds, sizeMax }) : null;
  for (let left = count; left > 0; left--) {
    const producer = readString(reader, 'a producer');
    for (let ids = readCount(reader, 'the number of idempotent IDs', 3); ids > 0; ids--) {
      const name = readString(reader, 'the id of a message');
      const id = readId(reader);
      producers?.put({ producer: producer.toString('latin1'), name: name.toString('latin1'), id });
    }
  }
  readUnsigned(reader, 'the number of idempotent IDs added');
  readUnsigned(reader, 'the number of duplicates');
  return producers;
}

function readId(reader: DumpReader): StreamId {
  return idOf(toUnsigned(readUnsigned(reader, 'an id')), toUnsigned(readUnsigned(reader, 'an id')));
}

function toUnsigned(number: Integer): Integer {
  return number < 0 ? BigInt.asUintN(64, BigInt(number)) : number;
}

/** Reads the elements of a node in sequence. */
class Elements {
  readonly #elements: readonly string[];
  readonly #reader: DumpReader;
  #at = 0;

  /** `reader` is used only to report errors. */
  constructor(elements: readonly string[], reader: DumpReader) {
    this.#elements = elements;
    this.#reader = reader;
  }

  get at(): number {
    return this.#at;
  }

  get left(): number {
    return this.#elements.length - this.#at;
  }

  text(): string {
    return this.#elements[this.#at++] ?? this.#reader.fail('corrupt stream: truncated node');
  }

  integer(): Integer {
    return parseInteger(this.text()) ?? this.#reader.fail('corrupt stream: expected an integer');
  }

  /** Reads the number of elements that follow. */
  count(): number {
    const count = this.integer();
    if (typeof count !== 'number' || count < 0 || count > this.left)
      return this.#reader.fail(`corrupt stream: invalid count ${count} with ${this.left} elements left`);
    return count;
  }

  texts(count: number): string[] {
    return Array.from({ length: count }, () => this.text());
  }
}

/** Appends a node, whose ids must be higher than `before`. Returns the highest id so far. */
function readNode(stream: Stream, reader: DumpReader, before: StreamId | null): StreamId | null {
  const first = readText(reader, 'the id of a node');
  if (first.length !== ID_BYTES || (before !== null && first <= before))
    reader.fail('corrupt stream: invalid or out-of-order node ID');
  const listpack = readString(reader, 'a node');
  const elements = new Elements(readListpack(listpack, reader), reader);
  const [count, deleted] = [elements.integer(), elements.integer()];
  const fields = elements.texts(elements.count());
  if (elements.text() !== '0') reader.fail('corrupt stream: unterminated field list');
  const base = numbersOf(first);
  const entries: StreamEntry[] = [];
  let gone = 0;
  // Deleted entries may be out of order, because XSETID can lower the last ID below theirs.
  let last = first;
  while (elements.left > 0) {
    const start = elements.at;
    const flags = elements.integer();
    if (flags < 0 || flags > (DELETED | SAME_FIELDS))
      reader.fail(`corrupt stream: invalid entry flags ${flags}`);
    const [milliseconds = 0n, sequence = 0n] = base.map((number) =>
      BigInt.asUintN(64, number + BigInt(elements.integer())),
    );
    last = idOf(milliseconds, sequence);
    const same = (Number(flags) & SAME_FIELDS) !== 0;
    const own = same ? fields : [];
    const values: string[] = same ? elements.texts(fields.length) : [];
    if (!same) {
      for (let left = elements.count(); left > 0; left--) {
        own.push(elements.text());
        values.push(elements.text());
      }
    }
    const size = elements.at - start;
    if (elements.integer() !== size) reader.fail('corrupt stream: invalid entry size');
    if ((Number(flags) & DELETED) !== 0) {
      gone++;
      continue;
    }
    const highest = entries.at(-1)?.id;
    if (highest === undefined ? last < first : last <= highest)
      reader.fail('corrupt stream: entry out of order');
    if (own.length === 0 || last === ZERO_ID)
      reader.fail('corrupt stream: entry without fields or with ID 0-0');
    entries.push({ id: last, fields: own, values });
  }
  const highest = entries.at(-1)?.id;
  if (count !== entries.length || deleted !== gone)
    reader.fail('corrupt stream: entry counts do not match the node header');
  if (highest === undefined) {
    // XTRIM with MINID can leave such a node.
    reader.tolerate('a node without entries');
    return before;
  }
  if (highest > last) reader.fail('corrupt stream: node out of order');
  if (entries.length + gone <= NODE_ENTRIES_MAX)
    stream.restoreNode({ first, last, fields, entries, deleted: gone, listpackBytes: listpack.length });
  // The dump comes from a server with a larger node size, so redistribute the entries over new nodes.
  else for (const { id, fields: own, values } of entries) stream.add(id, own, values);
  return highest;
}

function readGroup(stream: Stream, reader: DumpReader, version: number): void {
  const name = readText(reader, 'the name of a group');
  if (stream.group(name) !== undefined) reader.fail('corrupt stream: duplicate group');
  const lastId = readId(reader);
  const read =
    version === 1
      ? (readsUpTo(stream, lastId) ?? UNKNOWN_READS)
      : readSigned(reader, 'the number of entries read');
  const group = stream.createGroup(name, lastId, read);
  const pending = new LargeMap<StreamId, { readonly deliveredAt: number; readonly deliveries: Integer }>();
  for (let left = readCount(reader, 'the number of pending entries', PENDING_BYTES_MIN); left > 0; left--) {
    const id = reader.characters(ID_BYTES, 'an id');
    const deliveredAt = readTime(reader);
    const deliveries = readSigned(reader, 'a number of deliveries');
    if (pending.get(id) !== undefined) reader.fail('corrupt stream: duplicate pending entry');
    pending.set(id, { deliveredAt, deliveries });
  }
  const readIds = (consumer: string | null): void => {
    for (let ids = readCount(reader, 'the number of pending entries', ID_BYTES); ids > 0; ids--) {
      const id = reader.characters(ID_BYTES, 'an id');
      const delivery = pending.get(id);
      if (delivery === undefined)
        return reader.fail('corrupt stream: unknown or duplicate pending entry of a consumer');
      if (consumer === null) group.release(id, delivery.deliveries);
      else group.assign({ id, consumer, ...delivery });
      pending.delete(id);
    }
  };
  for (let left = readCount(reader, 'consumers', CONSUMER_BYTES_MIN); left > 0; left--) {
    const consumer = readText(reader, 'the name of a consumer');
    if (!group.markSeen(consumer, readTime(reader))) reader.fail('corrupt stream: duplicate consumer');
    // Skip the consumer's active time. `seenAt` is used instead, as for older dumps.
    if (version >= 3) readInt64(reader, 'a time');
    readIds(consumer);
  }
  if (version >= 5 && reader.format >= FORMAT_OF.releasedEntries) readIds(null);
  else if (version >= 5) {
    // Older formats assign released entries to the empty consumer name, under which XPENDING shows them.
    if (pending.size > 0 && group.consumer('') === undefined) group.markSeen('', 0);
    readIds('');
  }
  if (pending.size > 0) reader.fail('corrupt stream: pending entry without a consumer');
}

/** Reads a Unix time in milliseconds. */
function readTime(reader: DumpReader): number {
  const time = readInt64(reader, 'a time');
  return typeof time === 'number' && time >= 0 ? time : reader.fail(`corrupt stream: invalid time ${time}`);
}
