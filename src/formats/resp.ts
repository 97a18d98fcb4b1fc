/**
 * Command files, as `redis-cli --pipe` accepts them. Redis's append-only files have this format, too.
 *
 * Commands are RESP arrays or inline commands. A file may begin with a snapshot (append-only files do after a
 * rewrite), and lines that begin with `#` are comments, such as Redis's timestamp annotations. SELECT sets
 * the database of the commands after it. MULTI and EXEC are dropped: the commands between them are read
 * completely or not at all.
 *
 * From Redis 7 on, an append-only file is a directory of several files, and a manifest gives their order.
 */
import { isUtf8 } from 'node:buffer';
import { MAX_STRING_BYTES } from '../store/base/bytes.ts';
import { splitWords } from '../store/base/split-words.ts';
import { commandsOf, stringCommands } from './commands.ts';
import {
  describeLeased,
  Unrepresentable,
  type Encoder,
  type Entry,
  type ReadCommand,
  type ReaderOptions,
  entryEncoder,
} from './format.ts';
import { type Cursor, END, type Input } from './input.ts';
import { readRdb } from './rdb/reader.ts';
import { CR, LF, NOT_UTF8, skipMark } from './text.ts';
import { encodeCommand } from './encode-command.ts';
import { isSnapshot } from './rdb/parts.ts';

const ARGUMENTS_MAX: number = 2 ** 31 - 1;
const INLINE_BYTES_MAX: number = 64 * 1024;
const LENGTH_DIGITS_MAX = 10;
const STAR = 0x2a;
const DOLLAR = 0x24;
const ZERO = 0x30;
const COMMENT = /^[ \t]*#/;
const QUOTED = /"(?:\\[^]|[^"\\])*"|'(?:\\'|[^'])*'/g;
const TRAILING_COMMENT =
  'a "#" after a command starts no comment, so it and the words after it are arguments; move a comment to a line of its own, or put the value in quotes';

/** Commands that affect a connection or change its mode. They are meaningless in a file. */
const CONNECTION_COMMANDS: ReadonlySet<string> = new Set(
  'AUTH CLIENT DISCARD HELLO MONITOR PSUBSCRIBE PSYNC PUNSUBSCRIBE QUIT REPLCONF RESET SHUTDOWN SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC UNSUBSCRIBE UNWATCH WATCH'.split(
    ' ',
  ),
);

// --- Reading -----------------------------------------------------------------------------------------------

/** How servers begin an append-only file that has no snapshot. */
const APPEND_ONLY_START = /^(?:#TS:|\*2\r\n\$6\r\nSELECT\r\n)/;

/** Reads a command file. `needsSnapshot`: whether the file must begin with an RDB snapshot. */
export async function* readResp(
  input: Input,
  reading: ReaderOptions,
  needsSnapshot = false,
): AsyncGenerator<Iterable<ReadCommand>> {
  const snapshot = needsSnapshot || (await isSnapshot(input));
  if (snapshot) yield* readRdb(input, reading);
  if (await input.atEnd()) return;
  if (snapshot || APPEND_ONLY_START.test((await input.peek(16)).toString('latin1'))) reading.onAppendOnly?.();
  let database = 0;
  /** Offset at which the open transaction began; `null` outside of one. */
  let opened = null as number | null;
  yield* input.readAll((cursor) => {
    if (cursor.atEnd()) return END;
    const { offset } = cursor;
    const args = readCommand(cursor, reading);
    const name = args[0]?.toUpperCase();
    if (name === undefined) return null;
    if (name === 'SELECT' && args.length === 2 && /^\d{1,9}$/.test(args[1] ?? '')) database = Number(args[1]);
    else if (name === 'MULTI' && opened === null) opened = offset;
    else if (name === 'EXEC' && opened !== null) opened = null;
    else if (CONNECTION_COMMANDS.has(name) || name === 'MULTI' || name === 'EXEC' || name === 'SELECT')
      input.reject(`${name} is malformed or has no place here; expected a command that changes data`, offset);
    else return { args, database, offset };
    return null;
  });
  if (opened !== null)
    input.corrupt('EXEC', `the end of the file, in the transaction that begins at byte ${opened}`, opened);
}

/** Reads one command. Returns an empty list for a comment or a blank line. */
function readCommand(cursor: Cursor, reading: ReaderOptions): readonly string[] {
  if (skipMark(cursor)) return [];
  if (cursor.peek() !== STAR) return readInline(cursor, reading);
  const start = cursor.offset;
  const count = readLength(cursor, 'a number of arguments');
  if (count > ARGUMENTS_MAX) cursor.corrupt(`at most ${ARGUMENTS_MAX} arguments`, start);
  const args: string[] = [];
  for (let left = count; left > 0; left--) {
    cursor.need(1, 'an argument');
    const at = cursor.offset;
    if (cursor.peek() !== DOLLAR) cursor.corrupt("an argument's length after $");
    const length = readLength(cursor, 'the length of an argument');
    if (length < 0 || length > MAX_STRING_BYTES)
      cursor.corrupt(`an argument of 0 to ${MAX_STRING_BYTES} bytes`, at);
    const argument = cursor.characters(length, 'an argument');
    cursor.skip(2, 'the end of an argument');
    if (!isLineBreak(cursor.source, cursor.position - 2))
      cursor.corrupt('a line break after an argument', cursor.offset - 2);
    args.push(argument);
  }
  return args;
}

function isLineBreak(bytes: Buffer, at: number): boolean {
  return bytes[at] === CR && bytes[at + 1] === LF;
}

/** Reads the number after a type byte, and its line break. */
function readLength(cursor: Cursor, what: string): number {
  const { source, position, offset } = cursor;
  let number = 0;
  let size = 1;
  for (; size <= LENGTH_DIGITS_MAX + 1; size++) {
    const digit = (source[position + size] ?? 0) - ZERO;
    if (digit < 0 || digit > 9) break;
    number = 10 * number + digit;
  }
  if (size > 1 && isLineBreak(source, position + size)) {
    cursor.skip(size + 2, what);
    return number;
  }
  const text = cursor.ahead().toString('latin1', 1, LENGTH_DIGITS_MAX + 4);
  if (/^\d+(?:\n|\r[^\n])/.test(text))
    cursor.reject(
      'lines of RESP end with CR LF, and these were converted; copy the file again as binary',
      offset,
    );
  if (!text.includes('\r\n') && text.length < LENGTH_DIGITS_MAX + 3) cursor.need(text.length + 2, what);
  if (!text.startsWith('-1\r\n')) cursor.corrupt(what, offset);
  cursor.skip('$-1\r\n'.length, what);
  return -1;
}

/** Reads one line: a comment or an inline command. The last line of a file needs no line break. */
function readInline(cursor: Cursor, reading: ReaderOptions): readonly string[] {
  const start = cursor.offset;
  const ahead = cursor.ahead().subarray(0, INLINE_BYTES_MAX + 1);
  const found = lineEnd(ahead);
  const size = found === -1 ? ahead.length : found;
  if (size > INLINE_BYTES_MAX)
    cursor.reject(`a line of more than ${INLINE_BYTES_MAX} bytes; write such a long command in RESP`, start);
  if (found === -1 && !cursor.last) cursor.need(ahead.length + 1, 'the end of a line');
  const bytes = cursor.view(size, 'a line');
  if (found !== -1) cursor.byte('the end of a line');
  const line = bytes.toString('latin1');
  if (COMMENT.test(line)) return [];
  const words =
    splitWords(line) ?? cursor.corrupt('a command whose quotes are closed, with a space after them', start);
  // The first word can't be a command name, so the line is part of some other format.
  if (words[0] !== undefined && !/^[A-Za-z][\w.|-]*$/.test(words[0])) {
    if (words[0].includes('\xc2\xa0')) cursor.corrupt('a command', start, 'a no-break space');
    cursor.corrupt(
      /[,;]/.test(words[0]) ? 'a command (for a table, specify the format csv)' : 'a command',
      start,
    );
  }
  if (reading.encoding !== 'binary' && !isUtf8(bytes))
    cursor.reject(`${NOT_UTF8}; --encoding binary keeps the bytes`, start);
  if (reading.check && mayEndWithComment(line)) reading.warn?.(TRAILING_COMMENT, start);
  return words;
}

function mayEndWithComment(line: string): boolean {
  // `GET #` is an option of SORT.
  return line.includes('#') && /(?<!\sget)[ \t]#/i.test(line.replace(QUOTED, '""'));
}

/** Returns the position of the first LF, or of the first CR outside of quotes; -1 if there is none. */
function lineEnd(bytes: Buffer): number {
  const first = bytes.findIndex((byte) => byte === LF || byte === CR);
  if (first === -1 || bytes[first] === LF || bytes[first + 1] === LF) return first;
  const line = bytes.toString('latin1', 0, first);
  return COMMENT.test(line) || splitWords(line) !== null ? first : bytes.indexOf(LF);
}

/** Whether a file that begins like this is a manifest. */
export function isManifest(start: Uint8Array): boolean {
  const text = Buffer.from(start).toString('latin1');
  return /^(?:\xef\xbb\xbf)?(?:(?:#[^\r\n]*)?[\r\n])*(?:type [bhi] )?(?:file|seq) /.test(text);
}

/**
 * Returns the files that a manifest names, in the order in which they are read; null if `text` is not a
 * manifest. Names are as in the manifest. A line has pairs of name and value, and unknown ones are ignored.
 */
export function manifestFiles(text: string): readonly string[] | null {
  const files: { readonly name: string; readonly rank: number }[] = [];
  for (const line of text.replace(/^\xef\xbb\xbf/, '').split(/[\r\n]/)) {
    if (line.trim() === '' || COMMENT.test(line)) continue;
    const words = splitWords(line) ?? [];
    const [name = '', sequence = '', type = ''] = ['file', 'seq', 'type'].map((wanted) =>
      words.find((_, at) => at % 2 === 1 && words[at - 1]?.toLowerCase() === wanted),
    );
    if (words.length % 2 === 1 || !/^[^/]+$/.test(name) || !/^\d+ [bhi]$/.test(`${sequence} ${type}`))
      return null;
    // Skip history files (type `h`), which a rewrite of the append-only file has replaced.
    if (type !== 'h') files.push({ name, rank: type === 'b' ? -1 : Number(sequence) });
  }
  return files.sort((a, b) => a.rank - b.rank).map(({ name }) => name);
}

// --- Writing -----------------------------------------------------------------------------------------------

/** Writes RESP commands that rebuild each key, whatever the key held before. */
export function respEncoder(): Encoder {
  let selected = 0;
  return entryEncoder((entry) => {
    const commands = Array.from(commandsFor(entry), encodeCommand);
    const database = entry.kind === 'library' ? selected : (entry.database ?? 0);
    if (database !== selected) commands.unshift(encodeCommand(['SELECT', String(database)]));
    selected = database;
    return Buffer.concat(commands);
  });
}

function* commandsFor(entry: Entry): Generator<readonly string[]> {
  switch (entry.kind) {
    case 'string':
      return yield* stringCommands(entry.key, entry.value, entry.expiresAt);
    case 'dump':
      return yield* commandsOf(entry.key, entry.dump, entry.expiresAt);
    case 'leased':
      throw new Unrepresentable(describeLeased(entry.key));
    case 'library':
      return yield ['FUNCTION', 'LOAD', 'REPLACE', entry.code];
    default:
      entry satisfies never;
  }
}
