/**
 * Prints to the terminal safely. Keys, values, paths and server messages may contain control sequences that a
 * terminal would execute, so those are shown as escapes. JSON keeps its meaning, because such characters can
 * occur only inside its strings.
 */
import { isUtf8 } from 'node:buffer';
import { visible } from '../server/log-text.ts';
import { redact } from './redact.ts';

export { visible };

/**
 * {@link visible} for a byte string. A string that is not UTF-8 keeps its bytes, except those that terminals
 * without UTF-8 execute.
 */
export function visibleBytes(bytes: string): string {
  const buffer = Buffer.from(bytes, 'latin1');
  if (!isUtf8(buffer)) return visible(bytes);
  const text = buffer.toString('utf8');
  const shown = visible(text);
  return shown === text ? bytes : Buffer.from(shown, 'utf8').toString('latin1');
}

export function say(text: string): void {
  console.log(visible(redact(text)));
}

/** Prints errors and notes, which are not part of the requested output. */
export function note(text: string): void {
  console.error(visible(redact(text)));
}
