/** Keys and values are byte strings here, as in the store: one character for each byte. */

/** Bytes as the HTTP API represents them in JSON: as text, or in base64. */
export type JsonBytes = string | { readonly base64: string };

/** Control characters, and characters that are invisible or change the direction of writing. */
const INVISIBLE = /[\p{Cc}\u00ad\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/gu;
const NAMED: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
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

function escaped(bytes: string): string {
  return NAMED[bytes] ?? Array.from(bytes, (byte) => `\\x${hexOf(byte)}`).join('');
}

/**
 * Shows invisible characters with the escapes that the command line accepts. `lines`: keeps newlines and
 * tabs.
 */
export function visible(text: string, lines = false): string {
  return text.replaceAll(INVISIBLE, (found) =>
    lines && '\n\t'.includes(found) ? found : escaped(bytesOf(found)),
  );
}

/** Returns the first `max` bytes as one line of printable text. */
export function shown(bytes: string, max = 200): string {
  const [head, cut] = [bytes.slice(0, max), bytes.length > max];
  const text = textOf(head, cut);
  return (text === null ? head.replaceAll(/[^ -~]/g, escaped) : visible(text)) + (cut ? '…' : '');
}

export function shownKey(key: string, max?: number): string {
  return key === ''
    ? '(empty name)'
    : key.startsWith(' ') || key.endsWith(' ')
      ? `"${shown(key, max)}"`
      : shown(key, max);
}
