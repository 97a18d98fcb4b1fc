/** Reads a typed line as redis-cli does, except that it never drops a backslash. */
import { splitWords } from '../../store/base/split-words.ts';
import { bytesOf, hasEscapes } from '../base/bytes.ts';

const QUOTED = /'(?:\\'|[^'])*'|"(?:\\.|[^"\\])*"/gs;
const KNOWN_ESCAPE = /\\(?:[\\"'nrtab]|x[\da-fA-F]{2})/g;

/** Returns the arguments as byte strings, or what is wrong with the line. */
export function argumentsOf(line: string): string[] | string {
  const args = splitWords(bytesOf(line));
  if (args === null) return 'the quotes do not match';
  if (hasEscapes(line.replaceAll(QUOTED, ' ')))
    return 'put \\xHH into double quotes for a byte, or into single quotes for text';
  const dropsBackslash = (line.match(QUOTED) ?? []).some(
    (text) => text.startsWith('"') && text.replaceAll(KNOWN_ESCAPE, '').includes('\\'),
  );
  return dropsBackslash ? 'in double quotes, write a backslash as \\\\' : args;
}
