/**
 * The command history, in a file that only its owner can read. Lines with passwords and multi-line commands
 * are never saved. If the file can't be read or written, only the history of the current session is
 * available.
 */
import { appendFileSync, chmodSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { isSecret } from '../../server/activity/secrets.ts';

/** Number of lines that are loaded. The file is truncated to these when a session starts. */
export const HISTORY_LINES_MAX = 1000;
const LINE_CHARS_MAX = 10_000;
const OWNER_ONLY = 0o600;

export function historyFile(environment: NodeJS.ProcessEnv): string {
  const state = environment['XDG_STATE_HOME'] || join(homedir(), '.local', 'state');
  return join(state, 'kvorum', 'history');
}

/** Returns the newest line first, as readline expects. */
export function readHistory(file: string): string[] {
  try {
    const lines = readFileSync(file, 'utf8').split('\n');
    lines.pop();
    const kept = lines.slice(-HISTORY_LINES_MAX);
    if (kept.length < lines.length) {
      const next = `${file}.${process.pid}`;
      writeFileSync(next, kept.map((line) => `${line}\n`).join(''), { mode: OWNER_ONLY });
      renameSync(next, file);
    }
    return kept.reverse();
  } catch {
    return [];
  }
}

export function appendHistory(file: string, line: string): void {
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    appendFileSync(file, `${line}\n`, { mode: OWNER_ONLY });
    // The file may have existed with another mode.
    chmodSync(file, OWNER_ONLY);
  } catch {
    // Ignored: without the file, only the history of the current session is available.
  }
}

/** Whether a line may be saved in the history. `words`: its arguments. */
export function mayBeKept(line: string, words: readonly string[]): boolean {
  if (line.trim() === '' || line.length > LINE_CHARS_MAX) return false;
  return !words.some((_word, at) => isSecret(words, at));
}
