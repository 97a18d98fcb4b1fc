/** Lists, hashes, sets, sorted sets and counters: the library's methods, each as one asynchronous command. */
import { BaseCounter, BaseHash, BaseList, BaseMemberSet, BaseSortedSet, type Scored } from './collections.ts';
import type { Bytes } from './text.ts';

/** A list of values, returned by `list(key)`. */
export class List<V = string, In = Bytes> extends BaseList<'async', V, In> implements AsyncIterable<V> {
  /** Iterates over all values, as they were at one point in time. */
  [Symbol.asyncIterator](): AsyncIterableIterator<V> {
    return this.elements();
  }
}

/** A hash of fields and values, returned by `hash(key)`. */
export class Hash<V = string, In = Bytes, F = string>
  extends BaseHash<'async', V, In, F>
  implements AsyncIterable<[F, V]>
{
  /** Iterates over all fields and values, as they were at one point in time. */
  [Symbol.asyncIterator](): AsyncIterableIterator<[F, V]> {
    return this.elements();
  }
}

/** A set of members, returned by `memberSet(key)`. */
export class MemberSet<V = string, In = Bytes>
  extends BaseMemberSet<'async', V, In>
  implements AsyncIterable<V>
{
  /** Iterates over all members, as they were at one point in time. */
  [Symbol.asyncIterator](): AsyncIterableIterator<V> {
    return this.elements();
  }
}

/** Members ordered by score, and then by their bytes, returned by `sortedSet(key)`. */
export class SortedSet<V = string, In = Bytes>
  extends BaseSortedSet<'async', V, In>
  implements AsyncIterable<Scored<V>>
{
  /** Iterates over all members in ascending order of scores, as they were at one point in time. */
  [Symbol.asyncIterator](): AsyncIterableIterator<Scored<V>> {
    return this.elements();
  }
}

/** A 64-bit integer, returned by `counter(key)`. A missing key counts as 0. */
export class Counter extends BaseCounter<'async'> {}
