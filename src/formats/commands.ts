/**
 * Commands that rebuild a value, whatever the key held before. Used for command files, and for snapshot
 * values that are too large for one request. Small streams and Bloom filters use RESTORE.
 */
import { doubleText } from '../store/base/double.ts';
import { valueOf } from '../store/rdb/restore.ts';
import { BloomFilter } from '../store/types/bloom.ts';
import { Hash } from '../store/types/hash.ts';
import { List } from '../store/types/list.ts';
import { MemberSet } from '../store/types/set.ts';
import { SortedSet } from '../store/types/sorted-set.ts';
import { Stream } from '../store/types/stream.ts';
import { formatId, MAX_ID, type StreamId } from '../store/types/stream-id.ts';
import { type Message, SECONDS_DEFAULT, SIZE_DEFAULT } from '../store/types/stream-producers.ts';
import { isString, textOf, type Value } from '../store/types/value.ts';
import { dataCommandOf } from '../store/table.ts';
import { isSeparable } from '../store/slots/split.ts';

export type Command = readonly string[];

/**
 * Maximum elements per command, as in Redis's own append-only files. A command also ends as soon as it has
 * `CHUNK_BYTES`; a single argument may be longer.
 */
const ELEMENTS_MAX = 64;
const CHUNK_BYTES = 64 * 1024;
/** A longer string is written in chunks of this size. */
const STRING_CHUNK_BYTES: number = 4 * 1024 * 1024;
/** A larger value is rebuilt by several commands, each of which is a small request. */
export const LARGE_BYTES: number = 8 * 1024 * 1024;

/** Returns the commands that rebuild the value in `dump`, which must be a valid DUMP payload. */
export function* commandsOf(key: string, dump: string, expiresAt: number | null): Generator<Command> {
  const value = valueOf(Buffer.from(dump, 'latin1'));
  if (value !== undefined && isString(value)) return yield* stringCommands(key, textOf(value), expiresAt);
  const whole = dump.length <= LARGE_BYTES && (value instanceof Stream || value instanceof BloomFilter);
  const adding = value === undefined || whole ? null : addingCommands(key, value);
  if (adding === null) return yield restoreCommand(key, dump, expiresAt);
  yield ['DEL', key];
  yield* adding;
  if (expiresAt !== null) yield ['PEXPIREAT', key, String(expiresAt)];
}

/**
 * Returns the commands that add the content of a value to a key; null if there are no such commands for its
 * type.
 */
export function addingCommands(key: string, value: Value): Iterable<Command> | null {
  if (isString(value)) return stringCommands(key, textOf(value), null);
  const elements: string[] = [];
  if (value instanceof List) {
    value.visit(0, value.size, (element) => void elements.push(element));
    return inChunks(['RPUSH', key], elements, 1);
  }
  if (value instanceof MemberSet) {
    value.visit((name) => void elements.push(name));
    return inChunks(['SADD', key], elements, 1);
  }
  if (value instanceof SortedSet) {
    value.visit(
      { from: 0, to: value.size },
      ({ name, score }) => void elements.push(doubleText(score), name),
    );
    return inChunks(['ZADD', key], elements, 2);
  }
  if (value instanceof Hash) return hashCommands(key, value);
  if (value instanceof Stream) return streamCommands(key, value);
  return value instanceof BloomFilter ? bloomCommands(key, value) : null;
}

function* hashCommands(key: string, hash: Hash): Generator<Command> {
  const fields: string[] = [];
  const deadlines: Command[] = [];
  hash.visit(0, ({ name, value, expiresAt }) => {
    fields.push(name, value);
    if (expiresAt !== null) deadlines.push(['HPEXPIREAT', key, String(expiresAt), 'FIELDS', '1', name]);
  });
  yield* inChunks(['HSET', key], fields, 2);
  yield* deadlines;
}

/**
 * Yields the commands that rebuild a stream. They preserve everything except the times at which consumers
 * were last seen.
 */
function* streamCommands(key: string, stream: Stream): Generator<Command> {
  const first = stream.size === 0 ? MAX_ID : stream.firstId;
  const groups: Command[] = [];
  // These come after XSETID, because ENTRIESREAD is capped at the number of added entries.
  const positions: Command[] = [];
  // XCLAIM and XIDMPRECORD need their entry, so a deleted one is added temporarily.
  const gone = new Set<StreamId>(messagesOf(stream).flatMap(({ id }) => (stream.has(id) ? [] : [id])));
  stream.groups.visit(0, stream.groups.size, ({ name, lastId, entriesRead, consumers, pending }) => {
    groups.push(['XGROUP', 'CREATE', key, name, '0']);
    positions.push(['XGROUP', 'SETID', key, name, formatId(lastId), 'ENTRIESREAD', String(entriesRead)]);
    consumers.visit(
      0,
      consumers.size,
      (each) => void groups.push(['XGROUP', 'CREATECONSUMER', key, name, each.name]),
    );
    pending.visit(0, pending.size, ({ id, consumer, deliveredAt, deliveries }) => {
      if (!stream.has(id)) gone.add(id);
      const delivery = ['TIME', String(deliveredAt), 'RETRYCOUNT', String(deliveries), 'JUSTID', 'FORCE'];
      groups.push(['XCLAIM', key, name, consumer, '0', formatId(id), ...delivery]);
    });
  });
  if (stream.size + gone.size === 0) yield ['XADD', key, 'MAXLEN', '0', '0-1', '', ''];
  // The lowest id is last.
  const placeholders = [...gone].sort().reverse();
  for (let node = 0; node < stream.nodes.size; node++) {
    for (const { id, fields, values } of stream.nodes.at(node)?.entries.slice() ?? []) {
      while ((placeholders.at(-1) ?? MAX_ID) < id)
        yield ['XADD', key, formatId(placeholders.pop() ?? MAX_ID), '', ''];
      yield ['XADD', key, formatId(id), ...fields.flatMap((field, at) => [field, values[at] ?? ''])];
    }
  }
  for (const id of placeholders.reverse()) yield ['XADD', key, formatId(id), '', ''];
  const added = ['ENTRIESADDED', String(stream.entriesAdded), 'MAXDELETEDID', formatId(stream.maxDeletedId)];
  yield* groups;
  yield* producerCommands(key, stream);
  // Unlike XDEL, XTRIM does not change the highest deleted id.
  if (gone.size > 0) yield ['XTRIM', key, 'MINID', formatId(first)];
  yield* inChunks(['XDEL', key], [...gone].filter((id) => id > first).map(formatId), 1);
  yield ['XSETID', key, formatId(stream.lastId), ...added];
  yield* positions;
}

function messagesOf({ producers }: Stream): Message[] {
  return Array.from(
    { length: producers?.messages.size ?? 0 },
    (_, at) => producers?.messages.at(at) ?? [],
  ).flat();
}

function* producerCommands(key: string, stream: Stream): Generator<Command> {
  const { seconds = SECONDS_DEFAULT, sizeMax = SIZE_DEFAULT } = stream.producers ?? {};
  if (seconds !== SECONDS_DEFAULT || sizeMax !== SIZE_DEFAULT)
    yield ['XCFGSET', key, 'IDMP-DURATION', String(seconds), 'IDMP-MAXSIZE', String(sizeMax)];
  for (const { producer, name, id } of messagesOf(stream))
    yield ['XIDMPRECORD', key, producer, name, formatId(id)];
}

/**
 * Yields the RESTORE of a value, and commands for a stream's idempotent producers, which RESTORE discards.
 */
export function* withProducers(restore: Command, value: Value): Generator<Command> {
  if (!(value instanceof Stream) || value.producers === null) return yield restore;
  const [, key = '', ttl = '0', , ...options] = restore;
  // The key must not expire before its last command.
  yield restore.with(2, '0');
  if (messagesOf(value).every(({ id }) => value.has(id))) yield* producerCommands(key, value);
  else {
    yield ['DEL', key];
    yield* streamCommands(key, value);
  }
  if (ttl !== '0') yield [options.some((word) => /^absttl$/i.test(word)) ? 'PEXPIREAT' : 'PEXPIRE', key, ttl];
}

function* bloomCommands(key: string, filter: BloomFilter): Generator<Command> {
  yield ['BF.LOADCHUNK', key, '1', filter.header().toString('latin1')];
  for (let at = 0; ; ) {
    const bytes = filter.dump(at, STRING_CHUNK_BYTES);
    if (bytes === null) return;
    at += bytes.length;
    yield ['BF.LOADCHUNK', key, String(at + 1), bytes];
  }
}

/** Returns the size of a command in RESP, in bytes. */
export function requestBytes(args: Command): number {
  let bytes = 3 + String(args.length).length;
  for (const { length } of args) bytes += length + 5 + String(length).length;
  return bytes;
}

/** Splits a large command into smaller ones with the same effect; otherwise returns the command itself. */
export function splitCommand(args: Command): Iterable<Command> {
  if (requestBytes(args) <= LARGE_BYTES) return [args];
  const [typed = '', key = '', first = '', option = '', deadline] = args;
  const name = typed.toUpperCase();
  if (name === 'SET' && args.length === 3) return stringCommands(key, first, null);
  if (name === 'SET' && args.length === 5 && option === 'PXAT')
    return stringCommands(key, first, Number(deadline));
  const command = dataCommandOf(args);
  const [head, each] =
    command?.write === true && isSeparable(command.split)
      ? [command.keys.first, command.keys.step]
      : [2, command?.elementWidth?.(args) ?? 0];
  if (each === 0 || (args.length - head) % each !== 0) return [args];
  return inChunks(args.slice(0, head), args.slice(head), each);
}

/** Returns the RESTORE command that overwrites the key with a value. */
export function restoreCommand(
  key: string,
  dump: string,
  expiresAt: number | null,
  options: Command = [],
): Command {
  return ['RESTORE', key, String(expiresAt ?? 0), dump, 'REPLACE', 'ABSTTL', ...options];
}

export function* stringCommands(key: string, text: string, expiresAt: number | null): Generator<Command> {
  const first = text.slice(0, STRING_CHUNK_BYTES);
  if (first.length === text.length) {
    yield expiresAt === null ? ['SET', key, text] : ['SET', key, text, 'PXAT', String(expiresAt)];
    return;
  }
  yield ['SET', key, first];
  for (let at = first.length; at < text.length; at += STRING_CHUNK_BYTES)
    yield ['APPEND', key, text.slice(at, at + STRING_CHUNK_BYTES)];
  if (expiresAt !== null) yield ['PEXPIREAT', key, String(expiresAt)];
}

/**
 * Yields commands that each consist of `head` and a chunk of the elements. `each`: the number of consecutive
 * arguments that must stay together, such as 2 for a field and its value.
 */
function* inChunks(head: Command, elements: readonly string[], each: number): Generator<Command> {
  let piece: string[] = [];
  let bytes = 0;
  for (let at = 0; at < elements.length; at += each) {
    for (const element of elements.slice(at, at + each)) {
      piece.push(element);
      bytes += element.length;
    }
    if (piece.length >= ELEMENTS_MAX * each || bytes >= CHUNK_BYTES) {
      yield [...head, ...piece];
      piece = [];
      bytes = 0;
    }
  }
  if (piece.length > 0) yield [...head, ...piece];
}
