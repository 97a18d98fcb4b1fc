/**
 * The number of keys in each bucket of a table. Buckets are also counted in groups, so that SCAN and KEYS
 * skip the empty ones, and RANDOMKEY finds a key's bucket, without visiting each.
 */
import { BUCKET_COUNT } from './scan-order.ts';

/** As many buckets as a word has bits. */
const GROUP_BITS = 5;
const GROUP_MASK = 31;
const GROUP_COUNT: number = BUCKET_COUNT >> GROUP_BITS;

export class BucketSizes {
  readonly #sizes = new Uint32Array(BUCKET_COUNT);
  /** For each group, its number of keys, and a bit for each of its buckets that has any. */
  readonly #totals = new Uint32Array(GROUP_COUNT);
  readonly #occupied = new Int32Array(GROUP_COUNT);

  of(bucket: number): number {
    return this.#sizes[bucket] ?? 0;
  }

  /** Returns the bucket's new size. */
  add(bucket: number, keys: 1 | -1): number {
    const group = bucket >> GROUP_BITS;
    const size = this.of(bucket) + keys;
    const bit = 1 << (bucket & GROUP_MASK);
    const others = (this.#occupied[group] ?? 0) & ~bit;
    this.#sizes[bucket] = size;
    this.#totals[group] = (this.#totals[group] ?? 0) + keys;
    this.#occupied[group] = size === 0 ? others : others | bit;
    return size;
  }

  /** Returns the first bucket from `from` on that has a key here or in `other`, or {@link BUCKET_COUNT}. */
  nextOccupied(from: number, other: BucketSizes): number {
    let mask = -1 << (from & GROUP_MASK);
    for (let group = from >> GROUP_BITS; group < GROUP_COUNT; group++, mask = -1) {
      const bits = ((this.#occupied[group] ?? 0) | (other.#occupied[group] ?? 0)) & mask;
      if (bits !== 0) return (group << GROUP_BITS) + 31 - Math.clz32(bits & -bits);
    }
    return BUCKET_COUNT;
  }

  /**
   * Returns the bucket of the key at an index, counting the keys here and in `other` by bucket. Returns the
   * last bucket if there are not so many.
   */
  bucketAt(index: number, other: BucketSizes): number {
    let left = index;
    let group = 0;
    for (; group < GROUP_COUNT - 1; group++) {
      const total = (this.#totals[group] ?? 0) + (other.#totals[group] ?? 0);
      if (left < total) break;
      left -= total;
    }
    let bucket = group << GROUP_BITS;
    while (bucket < BUCKET_COUNT - 1 && (left -= this.of(bucket) + other.of(bucket)) >= 0) bucket++;
    return bucket;
  }
}
