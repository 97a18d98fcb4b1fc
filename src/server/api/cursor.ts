/**
 * A cursor is a position between two keys, short enough for a URL: the shortest prefix of the second key that
 * is greater than the first key. If even that is too long, a hash replaces its end.
 */
import { createHash } from 'node:crypto';
import { HttpError, invalidRequest } from '../http/errors.ts';
import type { KeyOrder } from '../watch/key-order.ts';
import { rangeOfPrefix } from '../watch/key-range.ts';
import { separatorOf } from '../watch/sorted-keys.ts';

const PLAIN_BYTES_MAX = 2048;

/** The cursor before the first key, in either direction. No position between two keys has it. */
export const FIRST_CURSOR = 'k';

export function cursorBetween(one: string, other: string): string {
  const [before, after] = one < other ? [one, other] : [other, one];
  const place = separatorOf(before, after);
  const same = place.length - 1;
  const plain = `k${Buffer.from(place.slice(0, PLAIN_BYTES_MAX), 'latin1').toString('base64url')}`;
  if (place.length <= PLAIN_BYTES_MAX) return plain;
  return `${plain}.${same}.${hashOf(after.slice(0, same))}.${after.charCodeAt(same)}`;
}

/**
 * Returns the smallest possible key above the cursor, or null if the cursor is hashed and no key in `order`
 * has its prefix.
 */
export function findKeyOfCursor(cursor: string, order: KeyOrder | null): string | null {
  const [, plain, same, hash, byte] = /^k([\w-]*)(?:\.(\d+)\.([\w-]+)\.(\d+))?$/.exec(cursor) ?? [];
  if (plain === undefined)
    throw invalidRequest(
      `cursor: ${cursor} is not a valid cursor; pass the field "next" of the previous page`,
    );
  const start = Buffer.from(plain, 'base64url').toString('latin1');
  if (same === undefined) return start;
  let found: string | null = null;
  if (start.length === PLAIN_BYTES_MAX)
    order?.visit(rangeOfPrefix(start), (key) => {
      const shared = key.slice(0, Number(same));
      if (hashOf(shared) === hash) found = shared + String.fromCharCode(Number(byte));
      return found === null;
    });
  return found;
}

export function cursorGone(): never {
  throw new HttpError(
    410,
    'gone',
    'the cursor is no longer valid, because the very long keys on both sides of it were deleted; list from the start again',
  );
}

function hashOf(bytes: string): string {
  return createHash('sha256').update(bytes, 'latin1').digest('base64url');
}
