/** Sets of slots. */
import { SLOTS } from './slot.ts';

/** Both ends belong to the range. */
export type Range = readonly [first: number, last: number];
/** In ascending order; no two touch. */
export type Ranges = readonly Range[];

export const ALL_SLOTS: Ranges = [[0, SLOTS - 1]];

export function contains(ranges: Ranges, slot: number): boolean {
  for (const range of ranges) if (slot <= range[1]) return slot >= range[0];
  return false;
}

export function countOf(ranges: Ranges): number {
  return ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

/** Whether the ranges, in any order, have each slot exactly once. */
export function coversOnce(ranges: readonly Range[]): boolean {
  return countOf(ranges) === SLOTS && countOf(joined(ranges)) === SLOTS;
}

/** Returns the slots of ranges that may overlap, and come in any order. */
export function joined(ranges: readonly Range[]): Ranges {
  const all: [number, number][] = [];
  for (const [first, last] of ranges.toSorted(([one], [other]) => one - other)) {
    const before = all.at(-1);
    if (before !== undefined && first <= before[1] + 1) before[1] = Math.max(before[1], last);
    else all.push([first, last]);
  }
  return all;
}

export function without(ranges: Ranges, others: Ranges): Ranges {
  return ranges.flatMap(([first, last]) => {
    const rest: Range[] = [];
    let next = first;
    for (const [from, to] of others) {
      if (to < next || from > last) continue;
      if (from > next) rest.push([next, from - 1]);
      next = to + 1;
    }
    return next <= last ? [...rest, [next, last] as const] : rest;
  });
}

export function shared(ranges: Ranges, others: Ranges): Ranges {
  return without(ranges, without(ranges, others));
}

/** Returns a 1 for each slot in the ranges, and a 0 for the others. */
export function flagsOf(ranges: Ranges): Uint8Array {
  const flags = new Uint8Array(SLOTS);
  for (const [first, last] of ranges) flags.fill(1, first, last + 1);
  return flags;
}

/** Such as `0-99,200`. */
export function rangesText(ranges: Ranges, separator = ','): string {
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(separator);
}

/** Reads what {@link rangesText} writes; undefined for anything else. */
export function parseRanges(text: string): Ranges | undefined {
  const ranges: Range[] = [];
  for (const part of text.split(',')) {
    const [, first, last = first] = /^\s*(\d{1,5})(?:\s*-\s*(\d{1,5}))?\s*$/.exec(part) ?? [];
    if (!(Number(first) <= Number(last) && Number(last) < SLOTS)) return undefined;
    ranges.push([Number(first), Number(last)]);
  }
  return joined(ranges);
}
