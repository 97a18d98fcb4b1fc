/**
 * Keys and values are byte strings here, as in the store: one character for each byte.
 *
 * They are shown in one notation: `\xHH` is a byte, and all other text stands for its UTF-8. So paths, JSON
 * and regular expressions keep their backslashes. Only a backslash that would start an escape is written as
 * one, `\x5c`. What the user types is read in that notation only on request.
 */

/** Bytes as the HTTP API represents them in JSON: as text, or in base64. */
export type JsonBytes = string | { readonly base64: string };

/** Characters that are invisible, look like a space, or merge with the letter before them. */
const INVISIBLE = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u0300-\u036f\u2800]/v;
/** Such a run is escaped unless it is normalized, because it would look like its normal form. */
const NOT_ASCII_RUN = /\P{ASCII}+/gv;
/**
 * Emoji, and words in Arabic and Indic scripts, contain such characters with a visible effect. The first
 * lookahead only saves time.
 */
const JOINED = /(?=\p{Emoji}\P{ASCII})\p{RGI_Emoji}|\p{Join_Control}(?<=[\p{Script=Arabic}\p{M}].)(?=\p{L})/v;
const JOINED_OR_INVISIBLE = new RegExp(`(${JOINED.source})|${INVISIBLE.source}`, 'gv');
/** White space at the edge of a value or at the end of a line. */
const OUTER_SPACE = /^[ \t\n]|[ \t](?=\n)|[ \t\n]$/g;
const ESCAPE = /\\x([\da-fA-F]{2})/g;
const EMPTY_NAME = '(empty name)';
const NOT_ASCII = /[\u0080-\uffff]/;
const CHUNK_BYTES = 8192;

export function bytesOf(value: JsonBytes): string {
  if (typeof value !== 'string') return atob(value.base64);
  if (!NOT_ASCII.test(value)) return value;
  const encoded = new TextEncoder().encode(value);
  let bytes = '';
  for (let at = 0; at < encoded.length; at += CHUNK_BYTES)
    bytes += String.fromCharCode(...encoded.subarray(at, at + CHUNK_BYTES));
  return bytes;
}

export function jsonOf(bytes: string): JsonBytes {
  return /[^ -~]/.test(bytes) ? { base64: btoa(bytes) } : bytes;
}

/**
 * Decodes a byte string as UTF-8; `null` if it is invalid. `cut`: the bytes were truncated, so the last
 * character may be incomplete.
 */
export function textOf(bytes: string, cut = false): string | null {
  if (!NOT_ASCII.test(bytes)) return bytes;
  try {
    const array = Uint8Array.from(bytes, (byte) => byte.charCodeAt(0));
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(array, { stream: cut });
  } catch {
    return null;
  }
}

export function hexOf(byte: string): string {
  return byte.charCodeAt(0).toString(16).padStart(2, '0');
}

export function percentEncoded(bytes: string): string {
  return bytes.replaceAll(/[^\w-]/g, (byte) => `%${hexOf(byte)}`);
}

export function escaped(bytes: string): string {
  return Array.from(bytes, (byte) => `\\x${hexOf(byte)}`).join('');
}

/** Escapes the invisible characters of a message. `lines`: keeps newlines and tabs. */
export function visible(text: string, lines = false): string {
  return text.replaceAll(JOINED_OR_INVISIBLE, (found, joined?: string) =>
    joined !== undefined || (lines && '\n\t'.includes(found)) ? found : escaped(bytesOf(found)),
  );
}

function printable(bytes: string, lines: boolean, cut: boolean): string {
  const text = textOf(bytes, cut) ?? bytes.replaceAll(/[\x80-\xff]/g, escaped);
  const distinct = text.replaceAll(NOT_ASCII_RUN, (word) =>
    word.normalize() === word ? word : escaped(bytesOf(word)),
  );
  return visible(distinct, lines) + (cut ? '…' : '');
}

/** Returns the first `max` bytes in the notation. `lines`: keeps newlines and tabs. */
export function shown(bytes: string, max = 200, lines = false): string {
  const head = bytes.slice(0, max).replaceAll(ESCAPE, '\\x5cx$1');
  return printable(head, lines, bytes.length > max).replaceAll(OUTER_SPACE, escaped);
}

export function hasEscapes(text: string): boolean {
  return text.search(ESCAPE) !== -1;
}

/** Splits text in the notation into the user's own text and runs of escapes, which alternate. */
export function partsOf(text: string): string[] {
  return text.split(/((?:\\x(?!5c)[\da-f]{2})+)/).map((part) => part.replaceAll('\\x5c', '\\'));
}

/** The inverse of {@link shown}. */
export function parsed(text: string): string {
  return bytesOf(text).replaceAll(ESCAPE, (_all, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
}

/** Like {@link shown}, as an argument of the command line, where quotes and backslashes need a backslash. */
export function quoted(bytes: string, max = 200): string {
  return `"${printable(bytes.slice(0, max).replaceAll(/["\\]/g, '\\$&'), false, bytes.length > max)}"`;
}

/**
 * Returns the first `max` characters of a command's arguments, with quotes where the command line needs them.
 */
export function shownArguments(args: readonly string[], max: number): string {
  const line = args.map((arg) => (/^[!#-&(-[\]-~]+$/.test(arg) ? arg : quoted(arg, Infinity))).join(' ');
  return line.length > max ? `${line.slice(0, max)}…` : line;
}

export function shownKey(key: string, max?: number): string {
  if (key === EMPTY_NAME) return key.replace('(', escaped);
  return key === '' ? EMPTY_NAME : shown(key, max);
}
