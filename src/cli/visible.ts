/**
 * Prints to the terminal safely. Keys, values, paths and server messages may contain control sequences that a
 * terminal would execute, so those are shown as escapes. JSON keeps its meaning, because such characters can
 * occur only inside its strings.
 */
import { isUtf8 } from 'node:buffer';
import { isJournal, withPriority } from '../server/logging/log-journal.ts';
import { visible } from '../server/logging/log-text.ts';
import { quoted } from '../server/resp/quoted.ts';
import { redact } from './redact.ts';

export { visible };

const STANDARD_ERROR = 2;
/** The level of pino for errors. */
const ERROR_LEVEL = 50;

/**
 * {@link visible} for a byte string. A string that is not UTF-8 keeps its bytes, except those that terminals
 * without UTF-8 execute.
 */
export function visibleBytes(bytes: string): string {
  const buffer = Buffer.from(bytes, 'latin1');
  if (!isUtf8(buffer)) return visible(bytes);
  const text = buffer.toString('utf8');
  const escaped = visible(text);
  return escaped === text ? bytes : Buffer.from(escaped, 'utf8').toString('latin1');
}

/** Quotes a key or value, so that it stays on one line and cannot control a terminal. */
export function quotedBytes(bytes: string | Uint8Array): string {
  return typeof bytes === 'string'
    ? visible(JSON.stringify(bytes))
    : quoted(Buffer.from(bytes).toString('latin1'));
}

/** Bytes as the HTTP API encodes them. */
export type JsonBytes = string | { readonly base64: string };

/** Quotes a name or value unless it is one printable word. */
export function shown(bytes: JsonBytes): string {
  if (typeof bytes !== 'string') return quotedBytes(Buffer.from(bytes.base64, 'base64'));
  return /^[!#-~]+$/.test(bytes) ? bytes : quotedBytes(bytes);
}

export interface JsonFlag {
  readonly json?: boolean | undefined;
}

/** Prints the result of a command: as one JSON object with `--json`, and otherwise as the lines. */
export function print({ json }: JsonFlag, result: object, lines: readonly string[]): void {
  if (json === true) say(JSON.stringify(result, null, 2));
  else if (lines.length > 0) say(lines.join('\n'));
}

export function say(text: string): void {
  console.log(visible(redact(text)));
}

/** Prints errors and notes, which are not part of the requested output. */
export function note(text: string): void {
  console.error(visible(redact(text)));
}

/** Prints why the command has failed. */
export function noteError(message: string): void {
  const text = `kvorum: ${message}`;
  note(isJournal(STANDARD_ERROR) ? withPriority(ERROR_LEVEL, text) : text);
}
