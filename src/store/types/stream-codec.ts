/**
 * Streams as bytes, in snapshots and digests.
 *
 * ```
 * stream   := header  node*  [producers  message*]  (group  consumer*  pending*)*
 *                                                               each begins with a byte for its kind
 * header   := lastId:id  maxDeletedId:id  entriesAdded          numbers of 64 bits as text
 * node     := first:id  last:id  deleted  listpackBytes  strings  count  entry*     strings: number, each
 * entry    := id:id  other:u8  [strings]  value*                `other` 1: the entry has fields of its own
 * producers := seconds  sizeMax  added  duplicates              from format 8 on
 * message  := producer  name  id:id                             the oldest first
 * group    := name  lastId:id  entriesRead                      groups and consumers are sorted by name
 * consumer := name  seenAt  [activeAt + 1]                      another kind if the two times differ
 * pending  := id:id  consumer  deliveredAt  deliveries          consumer: its position
 *           | id:id  releaseNumber  deliveries                  another kind, from format 10 on
 * ```
 */
import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { type Integer, parseInteger } from '../base/integer.ts';
import type { Tree } from '../base/tree.ts';
import { LISTPACK_BYTES } from './listpack.ts';
import type { StreamEntry } from './stream-entries.ts';
import type { Consumer, StreamGroup } from './stream-group.ts';
import { ID_BYTES, type StreamId, ZERO_ID } from './stream-id.ts';
import { NODE_ENTRIES_MAX, type NodeState, type StreamNode } from './stream-node.ts';
import { type Message, StreamProducers } from './stream-producers.ts';

const KIND = {
  header: 0,
  node: 1,
  group: 2,
  consumer: 3,
  pending: 4,
  producers: 5,
  message: 6,
  activeConsumer: 7,
  released: 8,
} as const;
/**
 * Encoding cursors: 0 is the header and n is the nth node, followed by the producers and their messages. The
 * nth group (counted from 1) has the range of cursors that starts at n times this number. Within a range, 0
 * is the group itself, followed by its consumers and its pending entries.
 */
const GROUP_CURSOR = 0x1_0000_0000;
/** Encoded size of an empty string. */
const STRING_BYTES_MIN = 1;

/** The parts of a stream that are encoded and restored. */
interface StreamContents {
  lastId: StreamId;
  maxDeletedId: StreamId;
  entriesAdded: Integer;
  producers: StreamProducers | null;
  readonly nodes: Pick<Tree<StreamNode>, 'size' | 'at'>;
  readonly groups: Pick<Tree<StreamGroup>, 'at'>;
  restoreNode(state: NodeState): void;
  createGroup(name: string, lastId: StreamId, entriesRead: Integer): StreamGroup;
}

export function encodeStream(
  stream: StreamContents,
  cursor: number,
  writer: ByteWriter,
  bytesMax: number,
): number | null {
  const { nodes, producers } = stream;
  const last = nodes.size + (producers === null ? 0 : 1 + producers.messages.size);
  let next = cursor;
  while (next < GROUP_CURSOR) {
    if (next === 0) writeHeader(stream, writer);
    else if (next <= nodes.size) writeNode(nodes.at(next - 1) as StreamNode, writer);
    else if (producers !== null) writeOfProducers(producers, next - 1 - nodes.size, writer);
    next = next < last ? next + 1 : GROUP_CURSOR;
    if (writer.length >= bytesMax && next < GROUP_CURSOR) return next;
  }
  for (;;) {
    const place = Math.floor(next / GROUP_CURSOR);
    const group = stream.groups.at(place - 1);
    if (group === undefined) return null;
    if (writer.length >= bytesMax) return next;
    const offset = next % GROUP_CURSOR;
    writeOfGroup(group, offset, writer);
    next = offset < group.consumers.size + group.pending.size ? next + 1 : (place + 1) * GROUP_CURSOR;
  }
}

function writeHeader({ lastId, maxDeletedId, entriesAdded }: StreamContents, writer: ByteWriter): void {
  writer.byte(KIND.header);
  writer.characters(lastId);
  writer.characters(maxDeletedId);
  writer.string(String(entriesAdded));
}

function writeStrings(strings: readonly string[], writer: ByteWriter): void {
  writer.varint(strings.length);
  for (const text of strings) writer.string(text);
}

function writeNode(node: StreamNode, writer: ByteWriter): void {
  const { entries } = node;
  writer.byte(KIND.node);
  writer.characters(node.first);
  writer.characters(node.last);
  writer.varint(node.deleted);
  writer.varint(node.listpackBytes);
  writeStrings(entries.fields, writer);
  writer.varint(entries.size);
  for (const { id, fields, values } of entries.slice()) {
    writer.characters(id);
    writer.byte(fields === entries.fields ? 0 : 1);
    if (fields !== entries.fields) writeStrings(fields, writer);
    for (const value of values) writer.string(value);
  }
}

function writeOfProducers(producers: StreamProducers, offset: number, writer: ByteWriter): void {
  if (offset === 0) {
    const { seconds, sizeMax, added, duplicates } = producers;
    writer.byte(KIND.producers);
    for (const number of [seconds, sizeMax, added, duplicates]) writer.varint(number);
    return;
  }
  const { producer, name, id } = producers.messages.at(offset - 1) as Message;
  writer.byte(KIND.message);
  writer.string(producer);
  writer.string(name);
  writer.characters(id);
}

function writeOfGroup(group: StreamGroup, offset: number, writer: ByteWriter): void {
  if (offset === 0) {
    writer.byte(KIND.group);
    writer.string(group.name);
    writer.characters(group.lastId);
    writer.string(String(group.entriesRead));
    return;
  }
  const consumer = group.consumers.at(offset - 1);
  if (consumer !== undefined) {
    const hasTwoTimes = consumer.activeAt !== consumer.seenAt;
    writer.byte(hasTwoTimes ? KIND.activeConsumer : KIND.consumer);
    writer.string(consumer.name);
    writer.varint(consumer.seenAt);
    if (hasTwoTimes) writer.varint(consumer.activeAt + 1);
    return;
  }
  const pending = group.pending.at(offset - 1 - group.consumers.size);
  if (pending === undefined) return;
  const { releaseNumber } = pending;
  writer.byte(releaseNumber === undefined ? KIND.pending : KIND.released);
  writer.characters(pending.id);
  if (releaseNumber === undefined) {
    writer.varint(group.placeOf(pending.consumer));
    writer.varint(pending.deliveredAt);
  } else writer.varint(releaseNumber);
  writer.string(String(pending.deliveries));
}

/**
 * Fills a new stream from the output of `encodeStream`. Rejects input that does not describe a valid stream.
 */
export class StreamDecoder {
  readonly #stream: StreamContents;
  #last: keyof typeof KIND | null = null;
  /** Id or name of the last decoded item of each kind. */
  #entryId: StreamId = ZERO_ID;
  #nodeFirst: StreamId | null = null;
  #group: StreamGroup | null = null;
  #consumer: Consumer | null = null;
  #pendingId: StreamId | null = null;

  constructor(stream: StreamContents) {
    this.#stream = stream;
  }

  decode(reader: ByteReader): void {
    while (reader.remaining > 0) this.#record(reader);
  }

  #record(reader: ByteReader): void {
    const kind = reader.byte('the type of a stream record');
    const follows = (what: string, ...before: (keyof typeof KIND | null)[]): void => {
      if (!before.includes(this.#last)) reader.fail(`corrupt stream: ${what} out of order`);
    };
    switch (kind) {
      case KIND.header:
        follows('the header', null);
        this.#header(reader);
        this.#last = 'header';
        break;
      case KIND.node:
        follows('a node', 'header', 'node');
        this.#node(reader);
        this.#last = 'node';
        break;
      case KIND.producers:
        follows('the producers', 'header', 'node');
        this.#producers(reader);
        this.#last = 'producers';
        break;
      case KIND.message:
        follows('a message', 'producers', 'message');
        this.#message(reader);
        this.#last = 'message';
        break;
      case KIND.group:
        follows('a group', 'header', 'node', 'producers', 'message', 'group', 'consumer', 'pending');
        this.#groupOf(reader);
        this.#last = 'group';
        break;
      case KIND.consumer:
      case KIND.activeConsumer:
        follows('a consumer', 'group', 'consumer');
        this.#consumerOf(reader, kind === KIND.activeConsumer);
        this.#last = 'consumer';
        break;
      case KIND.pending:
        follows('a pending entry', 'consumer', 'pending');
        this.#pending(reader);
        this.#last = 'pending';
        break;
      case KIND.released:
        follows('a released entry', 'group', 'consumer', 'pending');
        this.#released(reader);
        this.#last = 'pending';
        break;
      default:
        reader.fail(`corrupt stream: unknown record type ${kind}`);
    }
  }

  #header(reader: ByteReader): void {
    this.#stream.lastId = idFrom(reader);
    this.#stream.maxDeletedId = idFrom(reader);
    this.#stream.entriesAdded = integerFrom(reader);
  }

  #node(reader: ByteReader): void {
    const [first, last] = [idFrom(reader), idFrom(reader)];
    const deleted = reader.varint('the deleted entries of a node');
    const listpackBytes = reader.varint('the size of a node');
    const fields = stringsFrom(reader);
    const count = reader.count('the entries of a node', ID_BYTES);
    if (count + deleted > NODE_ENTRIES_MAX || count + deleted === 0)
      reader.fail(`corrupt stream: node with ${count} live and ${deleted} deleted entries`);
    if (listpackBytes < LISTPACK_BYTES) reader.fail(`corrupt stream: invalid node size ${listpackBytes}`);
    if ((this.#nodeFirst !== null && (first <= this.#nodeFirst || first <= this.#entryId)) || first > last)
      reader.fail('corrupt stream: node out of order');
    const entries: StreamEntry[] = [];
    for (let at = 0; at < count; at++) {
      const id = idFrom(reader);
      // The lowest id that an entry of a node can have is the first id of the node.
      if (id <= this.#entryId || id < first || id > last || id > this.#stream.lastId)
        reader.fail('corrupt stream: entry out of order');
      const other = reader.byte('the own-fields flag of an entry') === 1;
      const own = other ? stringsFrom(reader) : fields;
      const values = own.map(() => reader.string('a value of a stream'));
      entries.push({ id, fields: own, values });
      this.#entryId = id;
    }
    this.#nodeFirst = first;
    this.#stream.restoreNode({ first, last, fields, entries, deleted, listpackBytes });
  }

  #producers(reader: ByteReader): void {
    const producers = StreamProducers.create();
    producers.seconds = reader.varint('the retention time of messages');
    producers.sizeMax = reader.varint('the maximum number of messages');
    producers.added = reader.varint('the number of messages');
    producers.duplicates = reader.varint('the number of duplicates');
    if (producers.seconds === 0 || producers.sizeMax === 0)
      reader.fail('corrupt stream: producer limit of 0');
    this.#stream.producers = producers;
  }

  #message(reader: ByteReader): void {
    const [producer, name] = [reader.string('a producer'), reader.string('the name of a message')];
    this.#stream.producers?.put({ producer, name, id: idFrom(reader) });
  }

  #groupOf(reader: ByteReader): void {
    const name = reader.string('the name of a group');
    if (this.#group !== null && name <= this.#group.name) reader.fail('corrupt stream: group out of order');
    const lastId = idFrom(reader);
    this.#group = this.#stream.createGroup(name, lastId, integerFrom(reader));
    this.#consumer = null;
    this.#pendingId = null;
  }

  #consumerOf(reader: ByteReader, hasTwoTimes: boolean): void {
    const name = reader.string('the name of a consumer');
    if (this.#consumer !== null && name <= this.#consumer.name)
      reader.fail('corrupt stream: consumer out of order');
    const seenAt = reader.varint('the seen time of a consumer');
    this.#group?.markSeen(
      name,
      seenAt,
      hasTwoTimes ? reader.varint('the active time of a consumer') - 1 : seenAt,
    );
    this.#consumer = this.#group?.consumer(name) ?? null;
  }

  #nextPendingId(reader: ByteReader): StreamId {
    const id = idFrom(reader);
    if (this.#pendingId !== null && id <= this.#pendingId)
      reader.fail('corrupt stream: pending entry out of order');
    this.#pendingId = id;
    return id;
  }

  #released(reader: ByteReader): void {
    const id = this.#nextPendingId(reader);
    const releaseNumber = reader.varint('the number of a release');
    const before = this.#group?.released.size;
    this.#group?.release(id, integerFrom(reader), releaseNumber);
    if (this.#group?.released.size === before) reader.fail('corrupt stream: duplicate release number');
  }

  #pending(reader: ByteReader): void {
    const id = this.#nextPendingId(reader);
    const place = reader.varint('the consumer of a pending entry');
    const consumer = this.#group?.consumers.at(place);
    if (consumer === undefined) reader.fail(`corrupt stream: pending entry of unknown consumer ${place}`);
    const deliveredAt = reader.varint('the delivery time of an entry');
    const deliveries = integerFrom(reader);
    this.#group?.assign({ id, consumer: consumer.name, deliveredAt, deliveries });
  }
}

function idFrom(reader: ByteReader): StreamId {
  return reader.characters(ID_BYTES, 'an id');
}

function integerFrom(reader: ByteReader): Integer {
  const value = parseInteger(reader.string('a 64-bit integer'));
  return value ?? reader.fail('corrupt stream: invalid 64-bit integer');
}

function stringsFrom(reader: ByteReader): string[] {
  const count = reader.count('the fields of a stream', STRING_BYTES_MIN);
  return Array.from({ length: count }, () => reader.string('a field of a stream'));
}
