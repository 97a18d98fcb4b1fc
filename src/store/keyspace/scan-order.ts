/**
 * The order in which SCAN visits keys: by bucket, and within a bucket by *rank*. Both depend on the key's
 * hash alone, so a *position* in this order means the same on every node and after every restart.
 *
 * The hash tables of a bucket are laid out by rank, so the keys of a range of ranks are found without
 * visiting the others. Scripts can observe ranks and cursors, so neither may change without a new log format.
 */

/**
 * Number of buckets. Memory use and the speed of GET and SET hardly depend on it (4096 and 16384 are within 5
 * %). More buckets make KEYS and SCAN slower in a tiny keyspace. With 5M keys a bucket holds 1200.
 */
export const BUCKET_COUNT = 4096;
const BUCKET_BITS: number = 31 - Math.clz32(BUCKET_COUNT);
const RANK_BITS = 16;
export const RANK_COUNT: number = 2 ** RANK_BITS;
/** The position after all keys. */
export const END_POSITION: number = BUCKET_COUNT * RANK_COUNT;
/** Added to a position inside a bucket to form its cursor, which still fits into a signed 32-bit integer. */
const INSIDE_BUCKET: number = 2 ** 30;

/** Returns the bucket of all keys with this hash. */
export function bucketOf(hash: number): number {
  return hash & (BUCKET_COUNT - 1);
}

export function rankOf(hash: number): number {
  return scrambled(hash) >>> (32 - RANK_BITS);
}

export function positionOf(hash: number): number {
  return bucketOf(hash) * RANK_COUNT + rankOf(hash);
}

/** Returns the index of a hash in a table of its bucket. `length`: a power of two, at least 2. */
export function indexOfHash(hash: number, length: number): number {
  return scrambled(hash) >>> (Math.clz32(length) + 1);
}

/** Returns the lowest index that {@link indexOfHash} gives to a hash of this rank. */
export function firstIndexOf(rank: number, length: number): number {
  return Math.floor((rank * length) / RANK_COUNT);
}

/** Returns the index after the highest one that {@link indexOfHash} gives to a hash below this rank. */
export function endIndexOf(rank: number, length: number): number {
  return Math.ceil((rank * length) / RANK_COUNT);
}

export function hasRankIn(hash: number, from: number, to: number): boolean {
  const rank = rankOf(hash);
  return rank >= from && rank < to;
}

/** The start of a bucket has the bucket's number as its cursor, as in all releases. The end has cursor 0. */
export function cursorAt(position: number): number {
  return position % RANK_COUNT === 0 ? (position / RANK_COUNT) % BUCKET_COUNT : INSIDE_BUCKET + position;
}

/** A number that is not a cursor gives the end. */
export function positionAt(cursor: number): number {
  if (cursor < BUCKET_COUNT) return cursor * RANK_COUNT;
  return cursor < INSIDE_BUCKET ? END_POSITION : Math.min(cursor - INSIDE_BUCKET, END_POSITION);
}

/** Snapshots hold the keys of a bucket in the order of their hashes, which would cluster if used directly. */
function scrambled(hash: number): number {
  return Math.imul(hash >>> BUCKET_BITS, 0x9e37_79b1);
}
