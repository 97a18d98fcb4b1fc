/** The keys from `from` (included) to `to` (excluded), and the direction in which they are read. */
export interface KeyRange {
  readonly from: string;
  /** Null: no upper bound. */
  readonly to: string | null;
  readonly reverse: boolean;
}

/** Returns the keys with a prefix, in ascending order. */
export function rangeOfPrefix(prefix: string): KeyRange {
  let last = prefix.length - 1;
  while (prefix.charCodeAt(last) === 0xff) last--;
  const to = last < 0 ? null : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
  return { from: prefix, to, reverse: false };
}

/** Returns the lower of two upper bounds. */
export function lowerOf(one: string | null, other: string | null): string | null {
  return one === null || (other !== null && other < one) ? other : one;
}

export function isInRange(key: string, { from, to }: KeyRange): boolean {
  return key >= from && (to === null || key < to);
}
