/**
 * File formats for import and export.
 *
 * ```
 *                        ┌──────────── src/formats ────────────┐
 *  file ──▶ Buffers ──▶  │ Input ──▶ reader ──▶ commands       │ ──▶ a cluster, a data directory
 *  file ◀── Buffers ◀──  │           Encoder ◀── entries       │ ◀── DUMP of each key
 *                        └─────────────────────────────────────┘
 * ```
 *
 * A reader turns bytes into commands, so anything that runs commands can import any format. Values in Redis
 * snapshots become RESTORE commands, usually with the original bytes of the file, so the store has the only
 * value decoder. An encoder turns entries into bytes. An entry that its format can't represent causes an
 * error, and is never skipped silently.
 *
 * Nothing here opens a file. A reader holds one record at a time, and trusts a length field only when that
 * many bytes have arrived. The first error in a file stops the reader with a `FileError`.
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

/** The user's options for a text file. */
export interface TextOptions {
  /**
   * Name of the encoding; `binary`: inline commands may contain any bytes. A byte order mark overrides it.
   * Default: UTF-8.
   */
  readonly encoding?: string | undefined;
  /** Names of the columns or members that hold keys and values. */
  readonly key?: string | undefined;
  readonly value?: string | undefined;
  /** False: the first row of a table holds data, and columns are named 1, 2, and so on. */
  readonly header?: boolean | undefined;
  readonly delimiter?: string | undefined;
  /**
   * Whether quotes enclose cells (`csv`) or are ordinary characters (`text`). By default they enclose cells,
   * and a file in which that is ambiguous is rejected.
   */
  readonly quotes?: 'csv' | 'text' | undefined;
  /**
   * Whether to remove the apostrophe in front of cells that look like formulas. By default it is removed only
   * from files that kvorum exported.
   */
  readonly unescapeFormulas?: boolean | undefined;
}

/** A command to run, and its offset in the file. */
export interface ReadCommand {
  readonly args: readonly string[];
  /** The database of the command; 0 in formats that have only one. */
  readonly database: number;
  readonly offset: number;
}

/** Options of a reader. */
export interface ReaderOptions extends TextOptions {
  /**
   * Whether to validate the contents of every value instead of only finding its end. Set in the first pass
   * over a file.
   */
  readonly check: boolean;
  /** Called for content that can't be imported. Unless it throws, the reader skips that content. */
  readonly leaveOut: (what: string, offset: number, key?: string) => void;
  /** Called for content that is imported, but may not be what its author meant. */
  readonly warn?: (warning: string, offset: number) => void;
  /** Called for a key without elements, which is skipped. */
  readonly onEmpty?: () => void;
  /** Decides whether to skip a key of a snapshot that has this expiry time. Default: no key is skipped. */
  readonly skipsExpired?: (key: { database: number; expiresAt: number; first: boolean }) => boolean;
  /** Called when the file turns out to be the append-only file of a server. */
  readonly onAppendOnly?: () => void;
}

interface EntryKey {
  /** Default: 0. */
  readonly database?: number;
  readonly key: string;
  readonly expiresAt: number | null;
}

/** Input of an encoder. */
export type Entry =
  /** `record`: the type byte, the key and the value in RDB's encoding, if the source has them already. */
  | (EntryKey & { readonly kind: 'string'; readonly value: string; readonly record?: Buffer })
  /** A value of any type, as DUMP returns it. */
  | (EntryKey & { readonly kind: 'dump'; readonly dump: string })
  /** A key that is deleted when its lease ends. No format has leases, so it would become permanent. */
  | { readonly kind: 'leased'; readonly database: number; readonly key: string }
  /** A library of functions. */
  | { readonly kind: 'library'; readonly code: string };

/** Writes one file. */
export interface Encoder {
  /** The first bytes of the file. */
  readonly head: Buffer;
  /**
   * Adds an entry, and returns the next bytes of the file. An encoder may hold bytes back until a later call.
   * Throws {@link Unrepresentable}.
   */
  entry(entry: Entry): Buffer;
  /**
   * Returns the last bytes of the file, and a replacement header if the header contains a number that was not
   * known at the start.
   */
  end(): { readonly tail: Buffer; readonly head: Buffer | null };
  /** What the user should know about the file, once it is complete. */
  readonly warning?: string | undefined;
}

/** Returns the encoder of a format that has nothing before and after its entries. */
export function entryEncoder(entry: Encoder['entry']): Encoder {
  return { head: Buffer.alloc(0), entry, end: () => ({ tail: Buffer.alloc(0), head: null }) };
}

/** The format can't represent an entry. */
export class Unrepresentable extends Error {
  override readonly name = 'Unrepresentable';
}

export function describeLeased(key: string): string {
  return `${quoted(key)}, which has a lease`;
}

/** Number of bytes at the start of a file that suffice to recognise any format. */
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
/** How text files begin, after a byte order mark and blank lines. */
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

/** What to do with a file that has no known format. */
export const CONVERSION_ADVICE =
  'unpack a compressed file or an archive first, save a workbook or a table as CSV, and name the encoding of other text, as in kvorum import --encoding utf-16le';

/** The magic number of a snapshot that Valkey has compressed as a whole. */
export const COMPRESSED_BY_VALKEY = 'VCS\x01';

/** Other common file extensions. */
const ENDINGS: Readonly<Record<string, Format>> = { aof: 'resp', txt: 'resp', tsv: 'csv', ndjson: 'jsonl' };

/** Returns the format that the extension of a file name indicates; null if there is none. */
export function formatNamed(file: string): Format | null {
  const ending = /\.([^./\\]+)$/.exec(file)?.[1]?.toLowerCase() ?? '';
  return FORMATS.find((format) => format === ending) ?? ENDINGS[ending] ?? null;
}

/** Returns the delimiter for a table that is written to this file. */
export function delimiterNamed(file: string): string {
  return /\.tsv$/i.test(file) ? '\t' : ',';
}

/** Lists the first ten names for a message. */
export function listed(names: Iterable<string>): string {
  return [...names].slice(0, 10).map(quoted).join(', ') || 'none';
}

/** Returns a key in quotes, escaped and truncated, for a message. */
export function quoted(key: string): string {
  const text = Array.from(key.slice(0, 64), (character) =>
    character >= ' ' && character <= '~' && character !== '"' && character !== '\\'
      ? character
      : `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`,
  ).join('');
  return key.length > 64 ? `"${text}"…` : `"${text}"`;
}
