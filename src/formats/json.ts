/**
 * The JSON format, laid out and escaped as by `json.MarshalIndent` with two spaces before Go 1.22. The
 * timestamp is in RFC 3339 and UTC, and the keys are not sorted.
 *
 * ```json
 * {
 *   "version": 1,
 *   "timestamp": "2024-01-15T10:30:00Z",
 *   "data": {
 *     "user:1": "Alice"
 *   }
 * }
 * ```
 *
 * Keys and values are bytes, and JSON is text: the bytes are treated as UTF-8, and those that are not valid
 * UTF-8 can't be written. Numeric values are read as their literal text. Order and whitespace are ignored
 * when reading.
 *
 * A plain object is read like `data`, and its values may be of any JSON type.
 */
import { plainOf } from './entries.ts';
import { type Encoder, quoted, type ReadCommand, type ReaderOptions, Unrepresentable } from './format.ts';
import type { Cursor, Input } from './input.ts';
import { expectEnd, itemsOf, next, nextInFile, readItems, readName, readValue } from './json-tokens.ts';
import { isUtf8Text } from './text.ts';

const VERSION = '1';
const AS_OBJECT = 'the format object takes each member of the outer object as a key';

// --- Reading -----------------------------------------------------------------------------------------------

/** Distinguishes the formats that begin with an object. May read the whole object to do so. */
export async function shapeOf(input: Input): Promise<'json' | 'object' | 'jsonl'> {
  if ((await nextInFile(input)) === '[') return 'jsonl';
  const seen = new Set<string>();
  for await (const _ of itemsOf(input, '}')) {
    const [name, first] = await input.read((cursor) => [readName(cursor), next(cursor)] as const);
    const isData = name === 'data' && first === '{';
    seen.add(isData || ['version', 'key', 'value'].includes(name) ? name : 'other');
    if (seen.has('version') && seen.has('data')) return 'json';
    if (isData) for await (const run of readMembers(input, readValue)) for (const _ of run);
    else await input.read(readValue);
  }
  if ((await nextInFile(input)) === '{') return 'jsonl';
  if (seen.size === 2 && seen.has('key') && seen.has('value'))
    input.reject('"key" and "value" may be one record or two keys; specify the format jsonl or object', 0);
  return 'object';
}

export async function* readObject(input: Input): AsyncGenerator<Iterable<ReadCommand>> {
  await nextInFile(input);
  yield* readMembers(input, readValue);
  await expectEnd(input);
}

export async function* readJson(
  input: Input,
  { leaveOut }: ReaderOptions,
): AsyncGenerator<Iterable<ReadCommand>> {
  await nextInFile(input);
  const seen = new Set<string>();
  for await (const offset of itemsOf(input, '}')) {
    const name = await input.read(readName);
    if (seen.has(name)) input.corrupt(`one member ${quoted(name)}`, `a second one at byte ${offset}`);
    seen.add(name);
    if (name === 'data') yield* readMembers(input, readScalar);
    else {
      const value = await input.read(readScalar);
      if (name !== 'version' && name !== 'timestamp')
        leaveOut(`the member ${quoted(name)} beside "data"`, offset);
      if (name === 'version' && value !== VERSION)
        input.reject(
          `{version, data} has only version ${VERSION}, not ${quoted(value)}; ${AS_OBJECT}`,
          offset,
        );
    }
  }
  for (const name of ['version', 'data'])
    if (!seen.has(name)) input.corrupt(`a member ${quoted(name)} before the end`, 'none');
  await expectEnd(input);
}

function readMembers(input: Input, read: (cursor: Cursor) => string): AsyncGenerator<Iterable<ReadCommand>> {
  return readItems(input, '}', (cursor) => ({
    args: ['SET', readName(cursor), read(cursor)],
    database: 0,
    offset: input.offset,
  }));
}

function readScalar(cursor: Cursor): string {
  if ('{[tfn'.includes(next(cursor)))
    cursor.reject(`values in {version, data} are strings or numbers; ${AS_OBJECT}`);
  return readValue(cursor);
}

// --- Writing -----------------------------------------------------------------------------------------------

/** Writes the entries in the order in which they come. */
export function jsonEncoder(now: number): Encoder {
  let first = true;
  return {
    head: Buffer.from(
      `{\n  "version": ${VERSION},\n  "timestamp": "${timestamp(now)}",\n  "data": {`,
      'latin1',
    ),
    entry(entry) {
      const { key, value } = plainOf(entry);
      const line = `\n    ${literal(key, key)}: ${literal(value, key)}`;
      const bytes = Buffer.from(first ? line : `,${line}`, 'latin1');
      first = false;
      return bytes;
    },
    end: () => ({ tail: Buffer.from(first ? '}\n}' : '\n  }\n}'), head: null }),
  };
}

/** Returns the time in RFC 3339. The fraction of a second has no trailing zeros, as in Go. */
function timestamp(now: number): string {
  return new Date(now).toISOString().replace(/\.?0*Z$/, 'Z');
}

/**
 * Characters that Go's encoder escapes. Besides quotes, backslashes and control characters these are special
 * in HTML or JavaScript, such as U+2028 and U+2029 (here in UTF-8).
 */
const ESCAPED = /["\\<>&]|[^ -\xff]|\xe2\x80[\xa8\xa9]/g;
/** Text that needs neither escapes nor a check of its encoding. */
const PLAIN = /^[ !#-%'-;=?-[\]-~]*$/;
const SHORT: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\xe2\x80\xa8': '\\u2028',
  '\xe2\x80\xa9': '\\u2029',
};

/**
 * Returns a byte string as a JSON string literal in UTF-8. `of`: the key that the string belongs to, for
 * errors.
 */
export function literal(text: string, of: string): string {
  if (PLAIN.test(text)) return `"${text}"`;
  if (!isUtf8Text(text)) throw new Unrepresentable(`${quoted(of)}, which has bytes that are not UTF-8`);
  return `"${text.replace(ESCAPED, (found) => SHORT[found] ?? `\\u00${found.charCodeAt(0).toString(16).padStart(2, '0')}`)}"`;
}
