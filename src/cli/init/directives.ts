/** Looks at the text of configuration files that are not on this machine's disk. Texts are byte strings. */
import { toText } from '../../formats/text.ts';

/** Returns the lines that are neither empty nor comments. */
export function directivesIn(text: string | null | undefined): string[] {
  return text?.match(/(?<=^[ \t]*)[^#\s].*/gm) ?? [];
}

/** Returns what a line sets: the name of its directive, or `user <name>`. */
export function subjectOf(line: string): string {
  const [first = '', second = ''] = line.trim().split(/[ \t]+/);
  const name = first.toLowerCase();
  return name === 'user' ? `user ${second}` : name;
}

/** Returns the value of the last line with one of the names. */
export function valueIn(text: string | null | undefined, ...names: readonly string[]): string | null {
  const line = directivesIn(text).findLast((each) => names.includes(subjectOf(each)));
  if (line === undefined) return null;
  return toText(line)
    .replace(/^\S+/, '')
    .trim()
    .replace(/^(["'])(.*)\1$/, '$2');
}
