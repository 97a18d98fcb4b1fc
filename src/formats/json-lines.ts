/**
 * JSON records, one per line or all in an array: `{"key": …, "value": …}` or `[key, value]`. For other
 * objects, the user must specify the member that is the key. The value is then a specified member, or the
 * whole record.
 */
import { plainOf } from './entries.ts';
import { type Encoder, listed, quoted, type ReadCommand, type TextOptions, entryEncoder } from './format.ts';
import { Cursor, END, type Input } from './input.ts';
import { literal } from './json.ts';
import {
  expectEnd,
  more,
  next,
  nextInFile,
  readItems,
  readName,
  readValue,
  skipGap,
  unexpected,
} from './json-tokens.ts';
import { utf8Of } from './text.ts';

export async function* readJsonLines(
  input: Input,
  options: TextOptions,
): AsyncGenerator<Iterable<ReadCommand>> {
  const names = { key: utf8Of(options.key ?? 'key'), value: utf8Of(options.value ?? 'value') };
  const read = (cursor: Cursor): ReadCommand => {
    const { offset } = cursor;
    const [key, value] = next(cursor) === '[' ? readPair(cursor) : readRecord(cursor, names, options);
    return { args: ['SET', key, value], database: 0, offset };
  };
  if ((await nextInFile(input)) === '[' && (await input.read(holdsRecords))) {
    yield* readItems(input, ']', read);
    return expectEnd(input);
  }
  yield* input.readAll((cursor) => (skipGap(cursor) ? null : cursor.atEnd() ? END : read(cursor)));
}

/** Whether the next array contains records, rather than being the first pair itself. Consumes nothing. */
function holdsRecords(cursor: Cursor): boolean {
  const first = cursor
    .ahead()
    .subarray(1)
    .find((byte) => byte > 0x20);
  return '{[]'.includes(String.fromCharCode(first ?? cursor.needMore(cursor.remaining + 1, 'a record')));
}

function readPair(cursor: Cursor): [string, string] {
  const { offset } = cursor;
  const wrong = (): never => cursor.reject('an array that is not a pair; expected [key, value]', offset);
  if (!more(cursor, true, ']')) wrong();
  const key = readKey(cursor);
  if (!more(cursor, false, ']')) wrong();
  const value = readValue(cursor);
  return more(cursor, false, ']') ? wrong() : [key, value];
}

function readKey(cursor: Cursor): string {
  if ('{[tfn'.includes(next(cursor))) cursor.reject('a key must be a string or a number');
  return readValue(cursor);
}

function readRecord(
  cursor: Cursor,
  names: { key: string; value: string },
  given: TextOptions,
): [string, string] {
  const { offset, taken } = cursor;
  if (next(cursor) !== '{') unexpected(cursor, 'a record: {"key": …, "value": …} or [key, value]');
  const members = new Map<string, string>();
  for (let first = true; more(cursor, first, '}'); first = false) {
    const name = readName(cursor);
    if (members.has(name)) cursor.reject(`the record has the member ${quoted(name)} twice`, offset);
    members.set(name, name === names.key ? readKey(cursor) : readValue(cursor));
  }
  const member = (role: 'key' | 'value'): string =>
    members.get(names[role]) ??
    cursor.reject(
      `the record has no member ${quoted(names[role])} among ${listed(members.keys())}; specify the member that holds the ${role} with kvorum import --${role} <name>`,
      offset,
    );
  const key = member('key');
  if (given.value !== undefined) return [key, member('value')];
  if (given.key !== undefined) return [key, readValue(new Cursor('', cursor.since(taken), offset, true))];
  for (const name of members.keys())
    if (name !== names.key && name !== names.value)
      cursor.reject(
        `the member ${quoted(name)} would be lost; kvorum import --key key stores whole records, and --value <name> one member`,
        offset,
      );
  return [key, member('value')];
}

/** Writes a line `{"key":…,"value":…}` for each string. */
export function jsonLinesEncoder(): Encoder {
  return entryEncoder((entry) => {
    const { key, value } = plainOf(entry);
    return Buffer.from(`{"key":${literal(key, key)},"value":${literal(value, key)}}\n`, 'latin1');
  });
}
