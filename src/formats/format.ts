/**
 * Formats of the files that data are imported from and exported to.
 *
 * ```
 *                        ┌──────────── src/formats ────────────┐
 *  file ──▶ Buffers ──▶  │ Input ──▶ reader ──▶ commands       │ ──▶ a cluster, a data directory
 *  file ◀── Buffers ◀──  │           Encoder ◀── entries       │ ◀── DUMP of each key
 *                        └─────────────────────────────────────┘
 * ```
 *
 * A reader turns bytes into commands, so everything that runs commands can be filled from any format. Values
 * in Redis's snapshots become RESTORE with the very bytes of the file, so there is one decoder of values, the
 * store's. An encoder turns entries into bytes. An entry that its format can't represent is refused, and
 * never left out silently.
 *
 * Nothing here opens a file. A reader holds one record at a time, and trusts a length in a file only when the
 * announced bytes are there. The first error in a file ends the reading with a `FileError`.
 *
 * Keys, values and arguments are byte strings: one character per byte.
 */

/**
 * A format of files: `json` (`{version, timestamp, data}`), `binary` (magic 0x4B56DB), `kvsp` (a snapshot),
 * `kvlg` (a log), `rdb` (Redis's snapshots), `resp` (commands as clients send them, and Redis's append-only
 * files), `jsonl` (JSON Lines) and `csv` (written with tabs if the file's name ends in `.tsv`).
 */
export type Format = 'json' | 'binary' | 'kvsp' | 'kvlg' | 'rdb' | 'resp' | 'jsonl' | 'csv';
export const FORMATS: readonly Format[] = ['json', 'binary', 'kvsp', 'kvlg', 'rdb', 'resp', 'jsonl', 'csv'];

/** A format that can be read: those that can be written, and `object` (a plain JSON object). */
export type ImportFormat = Format | 'object';
export const IMPORT_FORMATS: readonly ImportFormat[] = [...FORMATS, 'object'];

export function hasDatabases(format: ImportFormat): boolean {
  return format === 'rdb' || format === 'resp';
}

/** What the user says about a text file. */
export interface TextOptions {
  /** Name of the encoding; `binary`: typed commands may hold any bytes. Default: UTF-8 or UTF-16. */
  readonly encoding?: string;
  /** Names of the columns or members that hold keys and values. */
  readonly key?: string;
  readonly value?: string;
  /** False: the first row of a table holds data, and columns are named 1, 2, and so on. */
  readonly header?: boolean;
  readonly delimiter?: string;
  /** Whether quotes enclose cells or are ordinary characters. Default: `csv`, unless that is ambiguous. */
  readonly quotes?: 'csv' | 'text';
  /** Whether to remove the apostrophe in front of cells that look like formulas. Default: only in exports. */
  readonly unescapeFormulas?: boolean;
}

/** A command to run, and its offset in the file. */
export interface ReadCommand {
  readonly args: readonly string[];
  /** The database of the command; 0 in formats that have only one. */
  readonly database: number;
  readonly offset: number;
}

/** Options of a reader. */
export interface Reading extends TextOptions {
  /**
   * Whether to check the inside of every value, and not only find its end. For the first reading of a file.
   */
  readonly check: boolean;
  /** Called for content that can't be taken over. Throws, or lets the reader go on without it. */
  readonly leaveOut: (what: string, offset: number) => void;
  /** Called for content beside the data, which is skipped. */
  readonly onExtra?: (what: string) => void;
  /** Called for content that is imported, but may not be what its author meant. */
  readonly warn?: (warning: string, offset: number) => void;
  /** Called for a key without elements, which is skipped. */
  readonly onEmpty?: () => void;
  /** Called when the file turns out to be the append-only file of a server. */
  readonly onAppendOnly?: () => void;
}

interface EntryKey {
  /** Missing: 0. */
  readonly database?: number;
  readonly key: string;
  readonly expiresAt: number | null;
}

/** Input of an encoder. */
export type Entry =
  | (EntryKey & { readonly kind: 'string'; readonly value: string })
  /** Any value, as DUMP gives it. */
  | (EntryKey & { readonly kind: 'dump'; readonly dump: string })
  /** A library of functions. */
  | { readonly kind: 'library'; readonly code: string };

/** Writes one file. */
export interface Encoder {
  /** The first bytes of the file. */
  readonly head: Buffer;
  /** The bytes of the next entry. Throws {@link Unrepresentable}. */
  entry(entry: Entry): Buffer;
  /**
   * Returns the last bytes of the file, and new first bytes if these hold a number that was not known before.
   */
  end(): { readonly tail: Buffer; readonly head: Buffer | null };
}

/** The format can't represent an entry. */
export class Unrepresentable extends Error {
  override readonly name = 'Unrepresentable';
}

/** The first bytes of a file, enough to recognise any format. */
export const RECOGNISED_BYTES = 64;

/** The first bytes of files, by format. */
const MAGICS: readonly (readonly [string, Format])[] = [
  ['REDIS', 'rdb'],
  ['VALKEY', 'rdb'],
  ['KVSP', 'kvsp'],
  ['KVLG', 'kvlg'],
  ['\x00KV\xdb', 'binary'],
  ['\xdbVK\x00', 'binary'],
  ['*', 'resp'],
  ['#', 'resp'],
  // A manifest of Redis's append-only files.
  ['file ', 'resp'],
];
/** How text files begin, behind a byte order mark and blank lines. */
const TEXT_STARTS: readonly (readonly [RegExp, ImportFormat])[] = [
  [/^\{/, 'json'],
  [/^\[/, 'jsonl'],
  [/^(?:sep=|"?key"?[,;\t|])/i, 'csv'],
  [/^(?:"?[A-Za-z]|[*#])/, 'resp'],
];

/**
 * Returns the format of a file that begins with these bytes; null if there is none. `json` stands for all
 * files that begin with an object: see `shapeOf`.
 */
export function recognise(start: Uint8Array): ImportFormat | null {
  const text = Buffer.from(start.subarray(0, RECOGNISED_BYTES)).toString('latin1');
  const found = MAGICS.find(([magic]) => text.startsWith(magic));
  if (found !== undefined) return found[1];
  const content = text.replace(/^(?:\xef\xbb\xbf)?[ \t\r\n]*/, '');
  return TEXT_STARTS.find(([pattern]) => pattern.test(content))?.[1] ?? null;
}

/** The first bytes of files that people may take for importable ones. */
const OTHERS: readonly (readonly [string, string])[] = [
  ['\x1f\x8b', 'compressed with gzip; unpack it first'],
  ['\x28\xb5\x2f\xfd', 'compressed with zstd; unpack it first'],
  ['\xfd7zXZ', 'compressed with xz; unpack it first'],
  ['BZh9', 'compressed with bzip2; unpack it first'],
  ['PK\x03\x04', 'a ZIP archive or a workbook; unpack it, or save the sheet as CSV'],
  ['\xd0\xcf\x11\xe0', 'a file of Microsoft Office; save the sheet as CSV'],
  ['SQLite format 3', 'a database of SQLite; write the table as CSV'],
  ['```', 'a code block of Markdown; remove the lines with ```'],
  ['{\\rtf', 'rich text; save it as plain text'],
  ['\xff\xfe\0\0', 'text in UTF-32; save it as UTF-8'],
  ['\0\0\xfe\xff', 'text in UTF-32; save it as UTF-8'],
];

/** Names a file of another sort, with the remedy; null if the sort is not known. */
export function otherSort(start: Buffer): string | null {
  return OTHERS.find(([magic]) => start.toString('latin1').startsWith(magic))?.[1] ?? null;
}

/** Other endings that people give files. */
const ENDINGS: Readonly<Record<string, Format>> = { aof: 'resp', txt: 'resp', tsv: 'csv', ndjson: 'jsonl' };

/** Returns the format that the ending of a file's name stands for; null if there is none. */
export function formatNamed(file: string): Format | null {
  const ending = /\.([^./\\]+)$/.exec(file)?.[1]?.toLowerCase() ?? '';
  return FORMATS.find((format) => format === ending) ?? ENDINGS[ending] ?? null;
}

/** Returns the delimiter for a table that is written to this file. */
export function delimiterNamed(file: string): string {
  return /\.tsv$/i.test(file) ? '\t' : ',';
}

/** Returns the first names for a message. */
export function listed(names: Iterable<string>): string {
  return [...names].slice(0, 10).map(quoted).join(', ') || 'none';
}

/** Returns a key in a form that people can read. */
export function quoted(key: string): string {
  const text = Array.from(key.slice(0, 64), (character) =>
    character >= ' ' && character <= '~' && character !== '"' && character !== '\\'
      ? character
      : `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`,
  ).join('');
  return key.length > 64 ? `"${text}"…` : `"${text}"`;
}
