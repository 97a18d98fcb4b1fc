/** Formats log lines as human-readable text. */
import { styleText } from 'node:util';

/** Control characters except tab and newline, and characters that change the text direction. */
const INVISIBLE = /(?![\t\n]|\r\n)[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** Escapes the characters that a terminal would interpret. */
export function visible(text: string): string {
  return text.replaceAll(
    INVISIBLE,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** The `topic` of the lines of the audit trail. */
export const AUDIT_TOPIC = 'audit';

/** A line of the log, as pino writes it. */
export interface LogRecord {
  readonly level: number;
  readonly time: number;
  readonly node?: string;
  readonly msg?: string;
  readonly err?: { readonly stack?: string };
  readonly [field: string]: unknown;
}

const LEVELS = new Map<number, readonly [string, Parameters<typeof styleText>[0]]>([
  [10, ['trace', 'dim']],
  [20, ['debug', 'dim']],
  [30, ['info ', 'green']],
  [40, ['warn ', 'yellow']],
  [50, ['error', 'red']],
  [60, ['fatal', 'red']],
]);

/** Returns local time, node, level, message and further fields. Has colours where standard output does. */
export function logText({ level, time, node = '-', msg = '', err, ...fields }: LogRecord): string {
  const [name, colour] = LEVELS.get(level) ?? [`${level}`, 'dim'];
  const local = new Date(time - new Date(time).getTimezoneOffset() * 60_000);
  const clock = local.toISOString().slice(0, -1).replace('T', ' ');
  const rest = Object.entries(fields).map(([field, value]) => {
    const isWord = typeof value === 'string' && /^[\w.:/-]+$/.test(value);
    return ` ${field}=${isWord ? value : JSON.stringify(value)}`;
  });
  const stack = err === undefined ? '' : `\n${err.stack ?? JSON.stringify(err)}`;
  const head = `${styleText('dim', clock)} ${styleText('bold', node)} ${styleText(colour, name)}`;
  return `${head} ${indented(msg)}${styleText('dim', indented(rest.join('') + stack))}\n`;
}

/** Indents continuation lines, so that text from a client can't be mistaken for a log line. */
function indented(text: string): string {
  return visible(text).replaceAll('\n', '\n    ');
}
