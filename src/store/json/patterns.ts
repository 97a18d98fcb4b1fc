/**
 * Regular expressions for `=~`. The running time of `re2js` is proportional to the sizes of the text and the
 * pattern. Its version is pinned and it has its own Unicode tables, so all nodes get the same results. The
 * worst-case cost is charged before the work is done.
 */
import { RE2JS, RE2JSException } from 're2js';
import { rejectWith } from '../errors.ts';
import type { Work } from './limits.ts';
import { LIMIT_ERRORS, limitText } from '../limit-errors.ts';

export const PATTERN_BYTES_MAX = 512;
/** Maximum number of cached patterns. A limit is needed because patterns can come from the document. */
const KEPT_MAX = 16;
/** RE2's limit for repetition counts such as `{3}`, which also applies to the product of nested counts. */
const REPEATS_MAX = 1000;
/**
 * Steps for compiling: per pattern, per byte and repetition, per `\p`, and per character range that `(?i)`
 * may have to case-fold.
 */
const STEPS = { pattern: 2000, byte: 40, unicodeClass: 50_000, wideRange: 300_000 } as const;

/** The compiled patterns of one search. */
export class Patterns {
  readonly #compiled = new Map<string, RE2JS | null>();

  /** Whether the pattern matches anywhere in the text. As in Redis, a malformed pattern matches nothing. */
  test(pattern: string, text: string, work: Work): boolean {
    work.bytes(pattern.length);
    let compiled = this.#compiled.get(pattern);
    if (compiled === undefined) {
      if (this.#compiled.size === KEPT_MAX) this.#compiled.clear();
      compiled = compile(pattern, work);
      this.#compiled.set(pattern, compiled);
    }
    if (compiled === null) return false;
    work.steps(16 + Math.ceil((compiled.programSize() * (text.length + 1)) / 2));
    return compiled.matcher(decoded(text)).find();
  }
}

function compile(pattern: string, work: Work): RE2JS | null {
  if (pattern.length > PATTERN_BYTES_MAX)
    rejectWith(limitText(LIMIT_ERRORS.jsonPattern, pattern.length, PATTERN_BYTES_MAX));
  work.steps(stepsToCompile(pattern));
  try {
    return RE2JS.compile(decoded(pattern));
  } catch (error) {
    if (error instanceof RE2JSException) return null;
    throw error;
  }
}

function stepsToCompile(pattern: string): number {
  const count = (what: RegExp): number => pattern.match(what)?.length ?? 0;
  let repeats = 1;
  for (const [, least, most] of pattern.matchAll(/\{(\d+)(?:,(\d*))?\}/g))
    repeats = Math.min(REPEATS_MAX, repeats * Math.max(1, Number(least), Number(most ?? 0)));
  return (
    STEPS.pattern +
    STEPS.byte * pattern.length * repeats +
    STEPS.unicodeClass * count(/\\[pP]/g) +
    STEPS.wideRange * count(/-\\?(?:x\{|[\xc4-\xff])/g)
  );
}

function decoded(bytes: string): string {
  return /[\x80-\xff]/.test(bytes) ? Buffer.from(bytes, 'latin1').toString() : bytes;
}
