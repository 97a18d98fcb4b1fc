/**
 * Tables in CSV. A row becomes a string, or a hash if only the column of the keys is named.
 *
 * Nothing is guessed: the first row must name the column of the keys, unless the user says that there is no
 * header. The delimiter is the one by which that name is found.
 */
import { isUtf8 } from 'node:buffer';
import type { CsvError } from 'csv-parse';
import { listed, quoted, type ReadCommand, type TextOptions } from './format.ts';
import type { Input } from './input.ts';
import { NOT_UTF8, skipMark, utf8Of } from './text.ts';

const DELIMITERS = [',', ';', '\t', '|'];
const FIRST_ROW_BYTES: number = 1024 * 1024;
/** Keeps a quote that is never closed from taking the whole file into memory. */
const ROW_BYTES_MAX: number = 64 * 1024 * 1024;
const PARSING = {
  encoding: 'latin1' as const,
  record_delimiter: ['\r\n', '\n', '\r'],
  relax_column_count: true,
};

const QUOTING = 'put the whole cell in quotes, and double the quotes in it';
const BEHIND_QUOTE = `text behind a closing quote; ${QUOTING}`;
const REASONS: Readonly<Record<string, string>> = {
  CSV_QUOTE_NOT_CLOSED: 'a quote of this row is never closed',
  CSV_MAX_RECORD_SIZE: `a row of more than ${ROW_BYTES_MAX} bytes, or a quote that is never closed`,
  INVALID_OPENING_QUOTE: `a quote in a cell that does not begin with one; ${QUOTING}`,
  CSV_INVALID_CLOSING_QUOTE: BEHIND_QUOTE,
};

interface Row {
  readonly cells: readonly string[];
  readonly offset: number;
}

/** A row as the parser gives it. */
interface Parsed {
  readonly record: readonly string[];
  readonly raw: string;
}

interface Columns {
  readonly names: readonly string[];
  readonly key: number;
  /** Null: all other columns are the fields of a hash. */
  readonly value: number | null;
}

export async function* readCsv(input: Input, options: TextOptions): AsyncGenerator<ReadCommand> {
  if (await input.atEnd()) return;
  await input.read(skipMark);
  let columns: Columns | null = null;
  for await (const row of rowsOf(input, await delimiterOf(input, options))) {
    const { cells, offset } = row;
    const refuse = (reason: string): never => input.refuse(reason, offset);
    if (columns === null) {
      columns = columnsOf(cells, options, refuse);
      if (options.header !== false) continue;
    } else if (options.header !== false && columns.names.every((name, at) => isNamed(cells[at] ?? '', name)))
      refuse('the header a second time; remove this row');
    for (const args of commandsFor(cells, columns, refuse)) yield { args, database: 0, offset };
  }
}

function isBlank(cell: string): boolean {
  return /^[ \t]*$/.test(cell);
}

/** Spaces in quotes are data. `row`: as it is written. */
function isEmpty(cell: string, row: string): boolean {
  return cell === '' || (isBlank(cell) && !row.includes(`"${cell}"`));
}

function isNamed(cell: string, name: string): boolean {
  const plain = (bytes: string): string => Buffer.from(bytes, 'latin1').toString().trim().toLowerCase();
  return plain(cell) === plain(name);
}

/** Reads Excel's line `sep=;` if there is one. Otherwise looks at the first row. */
async function delimiterOf(input: Input, { delimiter, header, key = 'key' }: TextOptions): Promise<string> {
  const start = await input.peek(FIRST_ROW_BYTES);
  const [line, named] = /^"?sep=([\t -~])"?(?=[\r\n])/i.exec(start.toString('latin1', 0, 8)) ?? [];
  if (line !== undefined) await input.read((cursor) => cursor.view(line.length, 'a line'));
  const given = delimiter ?? named;
  if (given !== undefined) return given;
  const { parse } = await import('csv-parse/sync');
  const splitting = DELIMITERS.flatMap((each) => {
    try {
      const first = {
        to: 1,
        relax_quotes: header !== false || each === '\t',
        skip_records_with_empty_values: true,
      };
      const [cells = []] = parse(start, { ...PARSING, ...first, delimiter: each });
      return cells.length > 1 ? [{ each, cells }] : [];
    } catch {
      return [];
    }
  });
  const fitting = splitting.filter(
    ({ cells }) => header === false || cells.some((cell) => isNamed(cell, utf8Of(key))),
  );
  if (fitting.length > 1)
    input.refuse(
      `the delimiter may be ${fitting.map(({ each }) => JSON.stringify(each)).join(' or ')}; say which with kvorum import --delimiter`,
    );
  // Without a fitting one, the first row is refused with the names that it has.
  return (fitting[0] ?? splitting[0])?.each ?? ',';
}

/** Yields the rows that are not empty. */
async function* rowsOf(input: Input, delimiter: string): AsyncGenerator<Row> {
  const { parse } = await import('csv-parse');
  const base = input.offset;
  let offset = base;
  const parsed: (Parsed & { readonly offset: number })[] = [];
  // Most programs that write tabs quote nothing.
  const relaxed = delimiter === '\t';
  const parser = parse({
    ...PARSING,
    delimiter: Buffer.from(delimiter),
    relax_quotes: relaxed,
    raw: true,
    max_record_size: ROW_BYTES_MAX,
    on_record(found: unknown, { bytes }) {
      const { record, raw } = found as Parsed;
      parsed.push({ record, raw, offset });
      offset = base + bytes;
      return null;
    },
  });
  // The callbacks below get the error, too.
  parser.on('error', () => {});
  function* taken(error: unknown): Generator<Row> {
    for (const row of parsed.splice(0)) {
      const { record: cells, raw } = row;
      if (!cells.every((cell) => isUtf8(Buffer.from(cell, 'latin1')))) input.refuse(NOT_UTF8, row.offset);
      if (relaxed && cells.some((cell) => isGarbled(cell, raw))) input.refuse(BEHIND_QUOTE, row.offset);
      if (!cells.every((cell) => isEmpty(cell, raw))) yield { cells, offset: row.offset };
    }
    if (error instanceof Error) input.refuse(REASONS[(error as CsvError).code] ?? error.message, offset);
  }
  for await (const chunk of input.rest())
    yield* taken(await new Promise((done) => parser.write(chunk, done)));
  yield* taken(await new Promise((done) => parser.end(done)));
}

/** Whether a cell with text behind its closing quote has lost quotes, or swallowed other cells. */
function isGarbled(cell: string, row: string): boolean {
  if (!cell.startsWith('"') || row.includes(`"${cell.replaceAll('"', '""')}"`)) return false;
  return /[\t\r\n]/.test(cell) || !row.includes(cell);
}

function columnsOf(
  first: readonly string[],
  options: TextOptions,
  refuse: (reason: string) => never,
): Columns {
  const numbered = options.header === false;
  const names = numbered ? first.map((_, at) => String(at + 1)) : first;
  const list = listed(names);
  const find = (role: 'key' | 'value', number: string): number => {
    const name = utf8Of(options[role] ?? (numbered ? number : role));
    const at = names.findIndex((each) => isNamed(each, name));
    if (at !== -1) return at;
    const others = numbered ? '' : '; give --no-header if this row holds data, or remove it if it is a title';
    return refuse(
      `no column ${quoted(name)} among ${list}; name the column with kvorum import --${role} <name>, or give another --delimiter${others}`,
    );
  };
  const key = find('key', '1');
  const named = names.filter((name) => !isBlank(name));
  const seen = new Set<string>();
  for (const name of named) {
    if (seen.has(name)) refuse(`two columns are named ${quoted(name)}; rename one`);
    seen.add(name);
    if (name.startsWith(' ') || name.endsWith(' '))
      refuse(
        `spaces around the name ${quoted(name)}; in CSV they are part of a cell, so remove them from all rows`,
      );
  }
  if (options.value === undefined && options.key !== undefined && named.length > 1)
    return { names, key, value: null };
  if (options.value === undefined && named.length > 2)
    refuse(
      `more columns than a key and a value: ${list}; kvorum import --key <name> makes a hash of each row, and --value <name> takes one column`,
    );
  return { names, key, value: find('value', '2') };
}

function commandsFor(
  cells: readonly string[],
  columns: Columns,
  refuse: (reason: string) => never,
): string[][] {
  const { names, value } = columns;
  const stray = cells.findIndex((cell, at) => cell !== '' && isBlank(names[at] ?? ''));
  if (stray !== -1)
    refuse(
      `cell ${stray + 1} belongs to no named column; name the column, or put a cell that holds the delimiter in quotes`,
    );
  const count = 1 + names.findLastIndex((name) => !isBlank(name));
  if (cells.length < count)
    refuse(`the row has only ${cells.length} of ${count} cells; complete or remove it`);
  const key = cells[columns.key] || refuse('the cell of the key is empty; fill it or remove the row');
  if (value !== null) return [['SET', key, cells[value] ?? '']];
  const fields = names.flatMap((name, at) =>
    at === columns.key || isBlank(name) ? [] : [name, cells[at] ?? ''],
  );
  return [
    ['DEL', key],
    ['HSET', key, ...fields],
  ];
}
