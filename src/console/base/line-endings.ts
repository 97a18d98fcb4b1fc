/**
 * A browser's text area turns every line ending into `\n`. This keeps the real ones beside its text, and
 * follows each edit, so that untouched lines keep their endings, and pasted lines bring their own.
 */

const ENDING = /\r\n?|\n/g;

/** What is known about one edit, besides the text before and after it. */
export interface Edit {
  /** The edit starts here or earlier. */
  readonly start: number;
  /** Where the inserted text ends. Among equal lines, only the two positions tell which has changed. */
  readonly end: number;
  /** The text that was pasted or dropped, with its own line endings. */
  readonly inserted: string;
}

export class LineEndings {
  /** The text as the text area has it. */
  #shown: string;
  #endings: readonly string[];
  /** The ending of a typed line: that of the original text if it has only one kind. */
  readonly #typed: string;
  /** The endings of earlier texts, by hash, for the browser's undo and redo. */
  readonly #earlier = new Map<number, readonly string[]>();

  constructor(text: string) {
    this.#shown = withLineFeeds(text);
    this.#endings = endingsOf(text);
    const [first = '\n', other] = new Set(this.#endings);
    this.#typed = other === undefined ? first : '\n';
  }

  get shown(): string {
    return this.#shown;
  }

  /** The text with its real line endings. */
  get text(): string {
    return this.slice(0, Infinity);
  }

  /** Returns the text between two positions of the text area, with its real line endings. */
  slice(start: number, end: number): string {
    let at = endingsOf(this.#shown.slice(0, start)).length;
    return this.#shown.slice(start, end).replaceAll('\n', () => this.#endings[at++] ?? '\n');
  }

  edit(shown: string, { start, end, inserted }: Edit): void {
    const before = this.#shown;
    const shorter = Math.min(before.length, shown.length);
    let [head, tail] = [0, 0];
    const tailMax = Math.min(shorter, shown.length - end);
    while (tail < tailMax && before.at(-1 - tail) === shown.at(-1 - tail)) tail += 1;
    const headMax = Math.min(shorter - tail, start);
    while (head < headMax && before[head] === shown[head]) head += 1;
    const [kept, added, rest] = [
      shown.slice(0, head),
      shown.slice(head, shown.length - tail),
      shown.slice(shown.length - tail),
    ].map((part) => endingsOf(part).length) as [number, number, number];
    const own = endingsOf(inserted);
    this.#become(shown, [
      ...this.#endings.slice(0, kept),
      ...(own.length === added ? own : Array<string>(added).fill(this.#typed)),
      ...this.#endings.slice(this.#endings.length - rest),
    ]);
  }

  /** Follows an undo or a redo. */
  restore(shown: string): void {
    const endings = this.#earlier.get(hashOf(shown));
    if (endings?.length === endingsOf(shown).length) this.#become(shown, endings);
    else this.edit(shown, { start: Infinity, end: 0, inserted: '' });
  }

  #become(shown: string, endings: readonly string[]): void {
    const before = this.#endings;
    this.#earlier.set(hashOf(this.#shown), before);
    this.#shown = shown;
    // Most edits keep the endings, and then share one array.
    if (endings.length !== before.length || endings.some((ending, at) => ending !== before[at]))
      this.#endings = endings;
  }
}

export function withLineFeeds(text: string): string {
  return text.replaceAll(ENDING, '\n');
}

export function endingsOf(text: string): string[] {
  return text.match(ENDING) ?? [];
}

function hashOf(text: string): number {
  let hash = text.length;
  for (let at = 0; at < text.length; at += 1) hash = Math.imul(hash ^ text.charCodeAt(at), 16_777_619);
  return hash;
}
