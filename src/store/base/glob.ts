/**
 * Redis's glob patterns over bytes: `*`, `?`, `[a-z]`, `[^…]`, `\` before a literal. Matching uses no regular
 * expression and no recursion. After a mismatch only the last `*` is tried again, one byte later. That is
 * enough, and the worst case takes |pattern| × |text| steps; a naive matcher is exponential (`a*a*a*…b`).
 *
 * A pattern and a string of a megabyte each would still take minutes, so comparisons are counted, in bytes of
 * the pattern, and bounded.
 */
import { meter } from './meter.ts';

/**
 * Number of comparisons that a match may always take per byte of the text. A pattern shorter than this never
 * reaches the limit.
 */
export const COMPARISONS_PER_BYTE = 64;
/** Additional comparisons that one match may take, about a millisecond of work. */
const COMPARISONS_MAX = 1_000_000;
/** The price of a match, and of each comparison in it: see `steps.ts`. */
export const MATCH_STEPS = 40;
export const COMPARISON_STEPS = 4;

/** Whether the pattern matches. A match that takes more than {@link COMPARISONS_MAX} comparisons fails. */
export function matchesGlob(pattern: string, text: string): boolean {
  const result = compareGlob(pattern, text, COMPARISONS_PER_BYTE * text.length + COMPARISONS_MAX);
  meter.progress(MATCH_STEPS + COMPARISON_STEPS * Math.abs(result));
  return result > 0;
}

/** Returns what every text that matches the pattern starts with, for a `PrefixIndex`. */
export function literalPrefixOf(pattern: string): string {
  const end = pattern.search(/[*?[\\]/);
  return end === -1 ? pattern : pattern.slice(0, end);
}

/** Returns the number of comparisons, negative if there is no match or if they exceed `limit`. */
export function compareGlob(pattern: string, text: string, limit: number): number {
  // As in Redis, `*` does not match the empty string. KEYS and similar commands special-case the pattern `*`.
  if (text.length === 0) return pattern === '' ? 1 : -1;
  let comparisons = 0;
  let patternAt = 0;
  let textAt = 0;
  /** Position after the last `*`. */
  let partAt = 0;
  let partTextAt = 0;
  while (textAt < text.length) {
    let next = -patternAt;
    if (patternAt < pattern.length) {
      if (pattern.charCodeAt(patternAt) === STAR) {
        patternAt++;
        comparisons += patternAt - partAt;
        if (patternAt === pattern.length) return comparisons;
        partAt = patternAt;
        partTextAt = textAt;
        continue;
      }
      next = matchOne(pattern, patternAt, text.charCodeAt(textAt));
      if (next > 0) {
        patternAt = next;
        textAt++;
        continue;
      }
    }
    comparisons += -next - partAt;
    if (partAt === 0 || comparisons > limit) return -comparisons;
    patternAt = partAt;
    textAt = ++partTextAt;
  }
  comparisons += patternAt - partAt;
  while (patternAt < pattern.length && pattern.charCodeAt(patternAt) === STAR) patternAt++;
  return patternAt === pattern.length ? comparisons : -comparisons;
}

const STAR = 0x2a;
const QUESTION_MARK = 0x3f;
const OPEN = 0x5b;
const CLOSE = 0x5d;
const BACKSLASH = 0x5c;
const CARET = 0x5e;
const DASH = 0x2d;

/** Returns the position after the element at `at`, negative if that element doesn't match the byte. */
function matchOne(pattern: string, at: number, byte: number): number {
  const element = pattern.charCodeAt(at);
  if (element === QUESTION_MARK) return at + 1;
  if (element === OPEN) return matchSet(pattern, at + 1, byte);
  // A backslash at the very end stands for itself.
  const literal = element === BACKSLASH && at + 1 < pattern.length ? at + 1 : at;
  return pattern.charCodeAt(literal) === byte ? literal + 1 : -literal - 1;
}

/** As `matchOne`, for a set whose `[` is before `start`. A set without `]` ends with the pattern. */
function matchSet(pattern: string, start: number, byte: number): number {
  let at = start;
  const negated = pattern.charCodeAt(at) === CARET;
  if (negated) at++;
  let found = false;
  while (at < pattern.length && pattern.charCodeAt(at) !== CLOSE) {
    if (pattern.charCodeAt(at) === BACKSLASH && at + 1 < pattern.length) {
      found ||= pattern.charCodeAt(at + 1) === byte;
      at += 2;
    } else if (at + 2 < pattern.length && pattern.charCodeAt(at + 1) === DASH) {
      const one = pattern.charCodeAt(at);
      const other = pattern.charCodeAt(at + 2);
      found ||= byte >= Math.min(one, other) && byte <= Math.max(one, other);
      at += 3;
    } else {
      found ||= pattern.charCodeAt(at) === byte;
      at++;
    }
  }
  const end = Math.min(at + 1, pattern.length);
  return found === negated ? -end : end;
}
