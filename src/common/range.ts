/** Bounds and order of an iteration. */
import { checkFunction } from './arguments.ts';
import { StoreError } from '../files/errors.ts';
import { type Bytes, toStored } from './text.ts';

/** Bounds and order of an iteration. */
export interface RangeOptions {
  /** Only keys with this prefix. */
  prefix?: Bytes | undefined;
  /**
   * Only keys greater than or equal to this one. Keys are ordered by their bytes; for text, that is the order
   * of code points.
   */
  gte?: Bytes | undefined;
  /** Only keys greater than this one. */
  gt?: Bytes | undefined;
  /** Only keys less than this one. */
  lt?: Bytes | undefined;
  /** Only keys less than or equal to this one. */
  lte?: Bytes | undefined;
  /** Only keys for which the function returns true. */
  filter?: ((key: string) => boolean) | undefined;
  /**
   * Whether to sort by key. Default: true with a prefix, a bound or `reverse`; otherwise the order is
   * undefined.
   */
  sorted?: boolean | undefined;
  /** Whether to iterate in descending order. Default: false. */
  reverse?: boolean | undefined;
  /** Maximum number of results: a non-negative integer. Default: no limit. */
  limit?: number | undefined;
}

/** Keys from `from` (included) to `to` (excluded). `to` is null for a range without an upper bound. */
export interface Range {
  readonly from: string;
  readonly to: string | null;
  readonly sorted: boolean;
  readonly reverse: boolean;
  readonly limit: number;
}

export const RANGE_OPTIONS = [
  'prefix',
  'gte',
  'gt',
  'lt',
  'lte',
  'filter',
  'sorted',
  'reverse',
  'limit',
  'buffers',
] as const;

/** `base`: the prefix of a view, which is prepended to all bounds. */
export function rangeOf(
  base: string,
  { filter, prefix, gte, gt, lt, lte, sorted, reverse = false, limit = Infinity }: RangeOptions,
): Range {
  if (limit !== Infinity && (!Number.isInteger(limit) || limit < 0))
    throw new StoreError('INVALID_ARGUMENT', `limit: ${limit}; expected a non-negative integer`);
  if (filter !== undefined) checkFunction('filter', filter);
  let from = base;
  let to = afterPrefix(base);
  const raise = (bound: string): void => void (from = bound > from ? bound : from);
  const lower = (bound: string | null): void => {
    if (bound !== null) to = to === null || bound < to ? bound : to;
  };
  if (prefix !== undefined) {
    raise(base + toStored(prefix));
    lower(afterPrefix(base + toStored(prefix)));
  }
  if (gte !== undefined) raise(base + toStored(gte));
  if (gt !== undefined) raise(`${base + toStored(gt)}\0`);
  if (lt !== undefined) lower(base + toStored(lt));
  if (lte !== undefined) lower(`${base + toStored(lte)}\0`);
  const bounded = from !== '' || to !== null;
  return { from, to, sorted: sorted ?? (bounded || reverse), reverse, limit };
}

/** Returns the first string after all strings with this prefix; null if there is none. */
function afterPrefix(prefix: string): string | null {
  let end = prefix.length;
  while (end > 0 && prefix.charCodeAt(end - 1) === 255) end--;
  if (end === 0) return null;
  return prefix.slice(0, end - 1) + String.fromCharCode(prefix.charCodeAt(end - 1) + 1);
}
