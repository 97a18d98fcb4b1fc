/**
 * Writes tables that are safe to open in a spreadsheet, and that an import reads back unchanged.
 *
 * ```
 * key,"value"
 * "total","'=SUM(A1:A9)"
 * ```
 *
 * A cell that a spreadsheet would run as a formula gets an apostrophe in front. In other programs' files such
 * an apostrophe may be data, so an import must recognise an export. It does so by the quoting of the header,
 * which makes no difference to other readers: every name is in quotes except the first.
 *
 * A formula is a cell that starts with `=`, `+`, `-`, `@`, a tab or a line break, except a signed number.
 * Files have a byte order mark and CR LF line endings.
 */
import { isUtf8 } from 'node:buffer';
import { valueOf } from '../store/rdb/restore.ts';
import { Hash } from '../store/types/hash.ts';
import { plainOf } from './entries.ts';
import {
  describeLeased,
  type Encoder,
  type Entry,
  listed,
  quoted,
  type TextOptions,
  Unrepresentable,
} from './format.ts';
import { MARK, toText, utf8Of } from './text.ts';

/** The delimiters that an import detects automatically. */
export const DELIMITERS: readonly string[] = [',', ';', '\t', '|'];
/** Prevents an unclosed quote from loading the whole file into memory. */
export const ROW_BYTES_MAX: number = 64 * 1024 * 1024;

/**
 * Matches the start of a cell that a spreadsheet would run as a formula, also in full-width characters. It
 * matches after leading apostrophes too, so that such a cell gets one more and an import can always remove
 * one.
 */
const FORMULA = /^'*(?:[\t\r\n]| *(?:[=+@-]|\xef\xbc[\x8b\x8d\x9d\xa0]))/;
const SIGNED_NUMBER = /^[+-]\d+(?:\.\d+)?$/;
const WARNING =
  'cells that look like formulas get a leading apostrophe, which only kvorum import removes, and a spreadsheet may change cells such as 007 unless you open all columns as Text';

function escapeFormula(cell: string): string {
  return FORMULA.test(cell) && !SIGNED_NUMBER.test(cell) ? `'${cell}` : cell;
}

export function isEscapedFormula(cell: string): boolean {
  return cell.startsWith("'") && FORMULA.test(cell);
}

export function inQuotes(cell: string): string {
  return `"${cell.includes('"') ? cell.replaceAll('"', '""') : cell}"`;
}

/** Returns the header as an export writes it, without its line end. */
export function exportedHeader([key = '', ...others]: readonly string[], delimiter: string): string {
  return [key, ...others.map(inQuotes)].join(delimiter);
}

/** Whether a column's name matches the given one. Letter case and surrounding spaces are ignored. */
export function isNamed(cell: string, name: string): boolean {
  const plain = (bytes: string): string => toText(bytes).trim().toLowerCase();
  return plain(cell) === plain(name);
}

/**
 * Writes strings into the columns `key` and `value`. With the option `key`, writes hashes instead: that
 * column holds the keys, and the fields of the first hash are the other columns.
 */
export function csvEncoder(options: TextOptions): Encoder {
  const { delimiter = ',' } = options;
  const keyColumn = utf8Of(options.key ?? 'key');
  /** Null until the header is written. */
  let columns: readonly string[] | null = null;
  const header = (names: readonly string[]): string =>
    `${exportedHeader([keyColumn, ...names.map(escapeFormula)], delimiter)}\r\n`;
  return {
    // Without the byte order mark, Excel reads the file in the system's code page.
    head: MARK,
    entry(entry) {
      const { key, fields } = options.key === undefined ? stringRow(entry) : hashRow(entry);
      if (key === '') throw new Unrepresentable('the empty key');
      const names = columns ?? checkedNames(key, [...fields.keys()], keyColumn);
      if (fields.size !== names.length || !names.every((name) => fields.has(name)))
        throw new Unrepresentable(`${quoted(key)}, whose fields are not the columns ${listed(names)}`);
      const cells = [key, ...names.map((name) => fields.get(name) ?? '')];
      checkSize(
        key,
        cells.reduce((sum, { length }) => sum + length, 0),
      );
      const row = cells.map((cell) => inQuotes(escapeFormula(cell))).join(delimiter);
      const bytes = Buffer.from(`${columns === null ? header(names) : ''}${row}\r\n`, 'latin1');
      checkSize(key, bytes.length);
      if (!isUtf8(bytes)) throw new Unrepresentable(`${quoted(key)}, which has bytes that are not UTF-8`);
      columns = names;
      return bytes;
    },
    end: () => ({ tail: Buffer.from(columns === null ? header(['value']) : '', 'latin1'), head: null }),
    warning: WARNING,
  };
}

interface Row {
  readonly key: string;
  readonly fields: ReadonlyMap<string, string>;
}

function stringRow(entry: Entry): Row {
  const { key, value } = plainOf(entry);
  return { key, fields: new Map([['value', value]]) };
}

function hashRow(entry: Entry): Row {
  if (entry.kind === 'library') throw new Unrepresentable('a library of functions');
  const { key } = entry;
  if (entry.kind === 'leased') throw new Unrepresentable(describeLeased(key));
  const hash = entry.kind === 'dump' ? valueOf(Buffer.from(entry.dump, 'latin1')) : null;
  if (!(hash instanceof Hash)) throw new Unrepresentable(`${quoted(key)}, which is not a hash`);
  if (entry.expiresAt !== null) throw new Unrepresentable(`${quoted(key)}, which expires`);
  const fields = new Map<string, string>();
  hash.visit(0, ({ name, value, expiresAt }) => {
    if (expiresAt !== null) throw new Unrepresentable(`${quoted(key)}, which has a field that expires`);
    fields.set(name, value);
  });
  return { key, fields };
}

/** Rejects the names that an import would not accept for a column. */
function checkedNames(key: string, names: readonly string[], keyColumn: string): readonly string[] {
  const invalid = names.find((name) => /^[ \t]*$|^ | $/.test(name) || isNamed(name, keyColumn));
  if (invalid === undefined) return names;
  throw new Unrepresentable(
    `${quoted(key)}, whose field ${quoted(invalid)} is empty, has spaces around it, or is named like the key column`,
  );
}

function checkSize(key: string, bytes: number): void {
  if (bytes > ROW_BYTES_MAX)
    throw new Unrepresentable(`${quoted(key)}, whose row has more than ${ROW_BYTES_MAX} bytes`);
}
