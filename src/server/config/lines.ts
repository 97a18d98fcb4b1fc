/**
 * Reads files in the syntax of `redis.conf` and `users.acl`. Any word of a wrong line may be a secret, so
 * messages name the line and never quote it.
 */
import { readFileSync, statSync } from 'node:fs';
import { normalizedText } from '../../formats/text.ts';
import { InvalidValue } from './values.ts';

/** The users of a file must fit into one log entry. */
const FILE_MIB_MAX = 1;
/** Concatenated files have a byte order mark in the middle. */
const INDENT = /^(?:\xef\xbb\xbf|[ \t])+/;

export interface Line {
  /** `path:number`. */
  readonly location: string;
  /** A byte string, because passwords and key patterns need not be UTF-8. */
  readonly text: string;
}

/** Returns the lines that are neither empty nor comments. Throws an {@link InvalidValue}. */
export function linesOf(path: string): Line[] {
  return linesIn(normalizedText(contentOf(path)), path);
}

/** Like {@link linesOf}, for the content of the file as a byte string. */
export function linesIn(content: string, path: string): Line[] {
  if (content.includes('\0')) throw new InvalidValue('is not a text file; to load data, use kvorum import');
  return content
    .split('\n')
    .map((text, at) => ({ location: `${path}:${at + 1}`, text: text.replace(INDENT, '') }))
    .filter(({ text }) => text !== '' && !text.startsWith('#'));
}

function contentOf(path: string): Buffer {
  try {
    const stats = statSync(path);
    // A pipe would be empty after the node has replaced its process.
    if (stats.isFile() && stats.size <= FILE_MIB_MAX * 2 ** 20) return readFileSync(path);
  } catch (error) {
    throw new InvalidValue(whyUnreadable(error));
  }
  throw new InvalidValue(`is not a regular file of at most ${FILE_MIB_MAX} MiB`);
}

/** Describes a failed read without the path. */
export function whyUnreadable(error: unknown): string {
  return `can't be read (${(error as NodeJS.ErrnoException).code}); check its path and its permissions`;
}
