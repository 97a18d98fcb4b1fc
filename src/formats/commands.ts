/**
 * Commands that rebuild a value, whatever the key held before. Used for command files, and for snapshot
 * values that are too large for one request. Small streams and Bloom filters use RESTORE.
 */
import { doubleText } from '../store/base/double.ts';
import { valueOf } from '../store/rdb/restore.ts';
import { hasDisputedString } from '../store/rdb/streams.ts';
import { BloomFilter } from '../store/types/bloom.ts';
import { digitsOf } from '../store/types/stream-id.ts';
import { Stream } from '../store/types/stream.ts';
import { isString, textOf, type Value } from '../store/types/value.ts';
import { dataCommandOf } from '../store/table.ts';
import { isSeparable } from '../store/slots/split.ts';
import { clampFieldExpiry, metadataOf, piecesOf, STRING_CHUNK_BYTES, type ValuePiece } from './pieces.ts';
import { producerCommands, StreamRebuilder } from './stream-commands.ts';

export type Command = readonly string[];

/**
 * Maximum elements per command, as in Redis's own append-only files. A command also ends as soon as it has
 * `CHUNK_BYTES`; a single argument may be longer.
 */
const ELEMENTS_MAX = 64;
const CHUNK_BYTES = 64 * 1024;
/** A larger value is rebuilt by several commands, each of which is a small request. */
export const LARGE_BYTES: number = 8 * 1024 * 1024;

/** Returns the commands that rebuild the value in `dump`, which must be a valid DUMP payload. */
export function* commandsOf(key: string, dump: string, expiresAt: number | null): Generator<Command> {
  const value = valueOf(Buffer.from(dump, 'latin1'));
  if (value !== undefined && isString(value)) return yield* stringCommands(key, textOf(value), expiresAt);
  const isPortableStream = value instanceof Stream && !hasDisputedString(value);
  const whole = dump.length <= LARGE_BYTES && (isPortableStream || value instanceof BloomFilter);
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
  const pieces = piecesOf(value);
  return pieces === null ? null : rebuilding(key, pieces);
}

function* rebuilding(key: string, pieces: Iterable<ValuePiece>): Generator<Command> {
  const rebuilder = new Rebuilder(key);
  for (const piece of pieces) yield* rebuilder.add(piece);
  yield* rebuilder.end();
}

/** Turns the pieces of one value into commands. */
export class Rebuilder {
  readonly #key: string;
  #stream: StreamRebuilder | null = null;

  constructor(key: string) {
    this.#key = key;
  }

  *add(piece: ValuePiece): Generator<Command> {
    const key = this.#key;
    switch (piece.kind) {
      case 'string':
        return yield* piece.isFirst ? stringCommands(key, piece.text, null) : [['APPEND', key, piece.text]];
      case 'list':
        return yield* inChunks(['RPUSH', key], piece.elements, 1);
      case 'set':
        return yield* inChunks(['SADD', key], piece.elements, 1);
      case 'zset':
        return yield* inChunks(
          ['ZADD', key],
          piece.members.flatMap(({ name, score }) => [doubleText(score), name]),
          2,
        );
      case 'hash':
        yield* inChunks(
          ['HSET', key],
          piece.fields.flatMap(({ name, value }) => [name, value]),
          2,
        );
        for (const { name, expiresAt } of piece.fields)
          if (expiresAt !== null)
            yield ['HPEXPIREAT', key, String(clampFieldExpiry(expiresAt)), 'FIELDS', '1', name];
        return;
      case 'stream':
        this.#stream = new StreamRebuilder(key, piece.metadata);
        return;
      case 'entries':
        return yield* this.#stream?.add(piece.entries) ?? [];
      case 'bloom':
        yield ['BF.LOADCHUNK', key, String(piece.iterator), piece.bytes];
    }
  }

  end(): Iterable<Command> {
    return this.#stream?.end() ?? [];
  }
}

/** Whether RESTORE is not enough to give any target this value: see {@link restoringCommands}. */
export function needsMoreThanRestore(value: Value): boolean {
  return value instanceof Stream && (value.producers !== null || hasDisputedString(value));
}

/**
 * Yields the RESTORE of a value, and commands for a stream's idempotent producers, which RESTORE discards. A
 * stream with a disputed string is built by commands instead, because not every target accepts its dump.
 */
export function* restoringCommands(restore: Command, value: Value): Generator<Command> {
  if (!(value instanceof Stream) || !needsMoreThanRestore(value)) return yield restore;
  const [, key = '', ttl = '0', , ...options] = restore;
  const isRestored = !hasDisputedString(value);
  // The key must not expire before its last command.
  if (isRestored) yield restore.with(2, '0');
  const metadata = metadataOf(value);
  if (isRestored && metadata.messages.every(({ id }) => value.has(id)))
    yield* producerCommands(key, metadata);
  else {
    yield ['DEL', key];
    yield* addingCommands(key, value) ?? [];
  }
  if (ttl !== '0') yield [options.some((word) => /^absttl$/i.test(word)) ? 'PEXPIREAT' : 'PEXPIRE', key, ttl];
}

/** Returns the size of a command in RESP, in bytes. */
export function requestBytes(args: Command): number {
  let bytes = 3 + digitsOf(args.length);
  for (const { length } of args) bytes += length + 5 + digitsOf(length);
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

export function setCommand(key: string, text: string, expiresAt: number | null): Command {
  return expiresAt === null ? ['SET', key, text] : ['SET', key, text, 'PXAT', String(expiresAt)];
}

export function* stringCommands(key: string, text: string, expiresAt: number | null): Generator<Command> {
  const first = text.slice(0, STRING_CHUNK_BYTES);
  if (first.length === text.length) return yield setCommand(key, text, expiresAt);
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
