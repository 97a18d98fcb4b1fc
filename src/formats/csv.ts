/**
 * CSV import. A row becomes a string, or a hash if only the key column is specified.
 *
 * Nothing is guessed: the first row must name the key column, unless the user specifies that there is no
 * header. The delimiter is the one that splits the first row so that this name is found.
 *
 * A first line such as `sep=;` overrides that delimiter. Quoting follows RFC 4180. If the header has a space
 * after each delimiter, one such space is dropped in every row. Column names are case-insensitive, and other
 * spaces around them are ignored, but the file is rejected if the column's cells have such spaces too. Other
 * cells are stored exactly as they are written.
 */
import type { CsvError } from 'csv-parse';
import {
  DELIMITERS,
  exportedHeader,
  inQuotes,
  isEscapedFormula,
  isNamed,
  ROW_BYTES_MAX,
} from './csv-export.ts';
import { listed, quoted, type ReadCommand, type ReaderOptions, type TextOptions } from './format.ts';
import type { Input } from './input.ts';
import { flatMapRuns } from './runs.ts';
import { isUtf8Text, MARK, NOT_UTF8, skipMark, utf8Of } from './text.ts';

const FIRST_ROW_BYTES: number = 1024 * 1024;
const LINE_ENDS = ['\r\n', '\n', '\r'];
const MARK_TEXT = MARK.toString('latin1');
const PARSING = {
  encoding: 'latin1' as const,
  // Files that were concatenated have byte order marks at the start of rows.
  record_delimiter: [...LINE_ENDS.map((end) => end + MARK_TEXT), ...LINE_ENDS],
  relax_column_count: true,
};

const QUOTES_AS_TEXT = 'kvorum import --quotes text reads quotes as ordinary characters';
const QUOTING = `put the whole cell in quotes, and double the quotes in it; or ${QUOTES_AS_TEXT}`;
const TEXT_AFTER_QUOTE = `text after a closing quote; ${QUOTING}`;
const REASONS: Readonly<Record<string, string>> = {
  CSV_QUOTE_NOT_CLOSED: `a quote of this row is never closed; close it, or ${QUOTES_AS_TEXT}`,
  CSV_MAX_RECORD_SIZE: `a row of more than ${ROW_BYTES_MAX} bytes, or a quote that is never closed`,
  INVALID_OPENING_QUOTE: `a quote in a cell that does not begin with one; ${QUOTING}`,
  CSV_INVALID_CLOSING_QUOTE: TEXT_AFTER_QUOTE,
};

const SWALLOWED_ROWS = `a quoted cell contains line breaks and delimiters, so a stray quote may have joined several rows; ${QUOTES_AS_TEXT}, and --quotes csv accepts the cell`;
const KEPT_APOSTROPHE =
  'a cell has an apostrophe in front of a formula, which is stored with it; --unescape-formulas removes it';

interface Row {
  readonly cells: readonly string[];
  /** The raw text of the row. */
  readonly raw: string;
  readonly offset: number;
}

/** A row as the parser returns it. */
interface Parsed {
  readonly record: readonly string[];
  readonly raw: string;
}

interface Columns {
  readonly names: readonly string[];
  readonly key: number;
  /** Index of the value column. Null if rows become hashes, whose fields are all columns except the key. */
  readonly value: number | null;
}

/** The layout of the file, derived from the first row and the options. */
interface Table extends Columns {
  readonly delimiter: string;
  /** Whether kvorum exported the file. */
  readonly exported: boolean;
  /**
   * Whether it is known if a quote at the start of a cell encloses the cell or is data: from the header, or
   * from the user's options.
   */
  readonly knowsQuoting: boolean;
  readonly unescapes: boolean;
  /** Whether each column's name has spaces around it. Those around its cells may then be layout or data. */
  readonly padded: readonly boolean[];
}

export async function* readCsv(input: Input, reading: ReaderOptions): AsyncGenerator<Iterable<ReadCommand>> {
  if (await input.atEnd()) return;
  await input.read(skipMark);
  const delimiter = await delimiterOf(input, reading);
  const isSpaced = await hasSpacedHeader(input, delimiter, reading);
  let table: Table | null = null;
  yield* flatMapRuns(rowsOf(input, delimiter, isSpaced, reading), (row) => {
    const { cells, raw, offset } = row;
    const reject = (reason: string): never => input.reject(reason, offset);
    const isHeader = table === null && reading.header !== false;
    table ??= tableOf(row, delimiter, isSpaced, reading, reject);
    if (raw.startsWith(MARK_TEXT)) reject('two byte order marks in a row; remove them');
    if (!table.knowsQuoting && delimiter === '\t' && cells.some((cell) => mayHoldRows(cell, delimiter)))
      reject(SWALLOWED_ROWS);
    if (isHeader) return [];
    if (reading.header !== false && repeatsHeader(row, table))
      reject('the header is repeated; remove this row');
    if (table.padded.some((isAmbiguous, at) => isAmbiguous && isPadded(cells[at] ?? '', raw)))
      reject(
        'spaces around a cell, as around the name of its column; remove them from all rows, or only from the header if they are data',
      );
    if (reading.check && !table.unescapes && cells.some(isEscapedFormula))
      reading.warn?.(KEPT_APOSTROPHE, offset);
    if (reading.check && mayHaveSwallowedRows(row, table)) reading.warn?.(SWALLOWED_ROWS, offset);
    const values = table.unescapes ? cells.map(unescapeFormula) : cells;
    return commandsFor(values, table, reject).map((args) => ({ args, database: 0, offset }));
  });
}

function tableOf(
  { cells, raw }: Row,
  delimiter: string,
  isSpaced: boolean,
  options: TextOptions,
  reject: (reason: string) => never,
): Table {
  const hasHeader = options.header !== false;
  const separator = utf8Of(delimiter);
  // kvorum's exports are recognised by their quoted column names. Other programs also quote a name that
  // contains special characters, so the header must have a name that does not need its quotes.
  const hasPlainName = cells.slice(1).some((cell) => !cell.includes(separator) && !/["\r\n]/.test(cell));
  const exported = hasHeader && !isSpaced && hasPlainName && raw.startsWith(exportedHeader(cells, separator));
  const quotesNames = hasHeader && cells.some((cell) => !/[\r\n]/.test(cell) && raw.includes(inQuotes(cell)));
  const unescapes = exported || options.unescapeFormulas === true;
  const padded = cells.map((cell) => hasHeader && isPadded(cell, raw));
  const names = cells.map((cell, at) => (padded[at] ? cell.replaceAll(/^ +|(?<! ) +$/g, '') : cell));
  return {
    ...columnsOf(unescapes ? names.map(unescapeFormula) : names, options, reject),
    padded: padded.map((isNamePadded, at) => isNamePadded || (isSpaced && at > 0)),
    delimiter,
    exported,
    knowsQuoting: exported || quotesNames || options.quotes !== undefined,
    unescapes,
  };
}

function unescapeFormula(cell: string): string {
  return isEscapedFormula(cell) ? cell.slice(1) : cell;
}

function mayHoldRows(cell: string, delimiter: string): boolean {
  return cell.includes(delimiter) && /[\r\n]/.test(cell);
}

function repeatsHeader({ cells, raw }: Row, { names, exported }: Table): boolean {
  // In a file that kvorum exported, the header never begins with a quote, so a row that does is data.
  return !(exported && raw.startsWith('"')) && names.every((name, at) => isNamed(cells[at] ?? '', name));
}

/** Whether a quoted cell has several lines, each of which would be a complete row without the quotes. */
function mayHaveSwallowedRows({ cells, raw }: Row, { names, delimiter, knowsQuoting }: Table): boolean {
  if (knowsQuoting || !cells.some((cell) => mayHoldRows(cell, delimiter))) return false;
  const lines = raw.trimEnd().split(/[\r\n]+/);
  return lines.every((line) => line.split(delimiter).length === names.length);
}

/** Whether a cell has unquoted spaces around its text. `row`: the raw text of the row. */
function isPadded(cell: string, row: string): boolean {
  return /^ | $/.test(cell) && !isBlank(cell) && !row.includes(inQuotes(cell));
}

function isBlank(cell: string): boolean {
  return /^[ \t]*$/.test(cell);
}

/**
 * Whether a cell is empty, or contains only unquoted spaces. Spaces in quotes are data. `row`: the raw text
 * of the row.
 */
function isEmpty(cell: string, row: string): boolean {
  return cell === '' || (isBlank(cell) && !row.includes(`"${cell}"`));
}

function parsingOf({ quotes }: TextOptions): typeof PARSING & { readonly quote: string | false } {
  return { ...PARSING, quote: quotes === 'text' ? false : '"' };
}

/** Reads Excel's `sep=;` line if there is one. Otherwise detects the delimiter from the first row. */
async function delimiterOf(input: Input, options: TextOptions): Promise<string> {
  const { delimiter, header, key = 'key' } = options;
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
      const [cells = []] = parse(start, { ...parsingOf(options), ...first, delimiter: each });
      return cells.length > 1 ? [{ each, cells }] : [];
    } catch {
      return [];
    }
  });
  const fitting = splitting.filter(
    ({ cells }) => header === false || cells.some((cell) => isNamed(cell, utf8Of(key))),
  );
  if (fitting.length > 1)
    input.reject(
      `the delimiter may be ${fitting.map(({ each }) => JSON.stringify(each)).join(' or ')}; specify it with kvorum import --delimiter`,
    );
  // If no delimiter yields the key column, use one that at least splits the first row, so that the error can
  // list the column names.
  return (fitting[0] ?? splitting[0])?.each ?? ',';
}

/** The parser takes the first delimiter that matches. */
function withOptionalSpace(delimiter: string): Buffer[] {
  return [Buffer.from(`${delimiter} `), Buffer.from(delimiter)];
}

/** Whether the header has a space after each delimiter, as in `key, value`. */
async function hasSpacedHeader(input: Input, delimiter: string, options: TextOptions): Promise<boolean> {
  if (options.header === false || isBlank(delimiter)) return false;
  const start = await input.peek(FIRST_ROW_BYTES);
  const { parse } = await import('csv-parse/sync');
  const first = { ...parsingOf(options), to: 1, skip_records_with_empty_values: true };
  const countWith = (delimiters: Buffer[]): number =>
    parse(start, { ...first, delimiter: delimiters })[0]?.length ?? 0;
  try {
    const count = countWith([Buffer.from(`${delimiter} `)]);
    return count > 1 && count === countWith(withOptionalSpace(delimiter));
  } catch {
    return false;
  }
}

/** Yields the rows that are not empty. */
async function* rowsOf(
  input: Input,
  delimiter: string,
  isSpaced: boolean,
  options: TextOptions,
): AsyncGenerator<Iterable<Row>> {
  const { parse } = await import('csv-parse');
  const base = input.offset;
  let offset = base;
  const parsed: (Parsed & { readonly offset: number })[] = [];
  // Most programs that write tab-separated files do not quote cells, so tolerate stray quotes in them.
  const relaxed = delimiter === '\t' && options.quotes !== 'text';
  const parser = parse({
    ...parsingOf(options),
    delimiter: isSpaced ? withOptionalSpace(delimiter) : Buffer.from(delimiter),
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
  // Ignore the event: the callbacks of `write` and `end` receive the same error.
  parser.on('error', () => {});
  function* taken(error: unknown): Generator<Row> {
    for (const row of parsed.splice(0)) {
      const { record: cells, raw } = row;
      if (!cells.every(isUtf8Text)) input.reject(NOT_UTF8, row.offset);
      if (relaxed && cells.some((cell) => isGarbled(cell, raw))) input.reject(TEXT_AFTER_QUOTE, row.offset);
      if (!cells.every((cell) => isEmpty(cell, raw))) yield { cells, raw, offset: row.offset };
    }
    if (error) input.reject(REASONS[(error as CsvError).code] ?? (error as Error).message, offset);
  }
  for await (const chunk of input.rest()) yield taken(await new Promise((done) => parser.write(chunk, done)));
  yield taken(await new Promise((done) => parser.end(done)));
}

/**
 * Whether lenient parsing has corrupted a cell that has text after its closing quote, such as `"a"b`. The
 * parser may have dropped some of its quotes, or included the following cells in it. `row`: the raw text of
 * the row.
 */
function isGarbled(cell: string, row: string): boolean {
  if (!cell.startsWith('"') || row.includes(inQuotes(cell))) return false;
  return /[\t\r\n]/.test(cell) || !row.includes(cell);
}

function columnsOf(
  first: readonly string[],
  options: TextOptions,
  reject: (reason: string) => never,
): Columns {
  const numbered = options.header === false;
  const names = numbered ? first.map((_, at) => String(at + 1)) : first;
  const list = listed(names);
  const find = (role: 'key' | 'value', number: string): number => {
    const name = utf8Of(options[role] ?? (numbered ? number : role));
    const at = names.findIndex((each) => isNamed(each, name));
    if (at !== -1) return at;
    const others = numbered ? '' : '; pass --no-header if this row holds data, or remove it if it is a title';
    return reject(
      `no column ${quoted(name)} among ${list}; name the column with kvorum import --${role} <name>, or pass another --delimiter${others}`,
    );
  };
  const key = find('key', '1');
  const named = names.filter((name) => !isBlank(name));
  const seen = new Set<string>();
  for (const name of named) {
    if (seen.has(name)) reject(`two columns are named ${quoted(name)}; rename one`);
    seen.add(name);
  }
  if (options.value === undefined && options.key !== undefined && named.length > 1)
    return { names, key, value: null };
  if (options.value === undefined && named.length > 2)
    reject(
      `more columns than a key and a value: ${list}; kvorum import --key <name> makes a hash of each row, and --value <name> takes one column`,
    );
  return { names, key, value: find('value', '2') };
}

function commandsFor(
  cells: readonly string[],
  columns: Columns,
  reject: (reason: string) => never,
): string[][] {
  const { names, value } = columns;
  const stray = cells.findIndex((cell, at) => cell !== '' && isBlank(names[at] ?? ''));
  if (stray !== -1)
    reject(
      `cell ${stray + 1} belongs to no named column; name the column, or put a cell that holds the delimiter in quotes`,
    );
  const count = 1 + names.findLastIndex((name) => !isBlank(name));
  if (cells.length < count)
    reject(`the row has only ${cells.length} of ${count} cells; complete or remove it`);
  const key = cells[columns.key] || reject('the cell of the key is empty; fill it or remove the row');
  if (value !== null) return [['SET', key, cells[value] ?? '']];
  const fields = names.flatMap((name, at) =>
    at === columns.key || isBlank(name) ? [] : [name, cells[at] ?? ''],
  );
  return [
    ['DEL', key],
    ['HSET', key, ...fields],
  ];
}
