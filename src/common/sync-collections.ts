/**
 * Lists, hashes, sets, sorted sets and counters. Reads are synchronous. Writes apply immediately and return a
 * promise that resolves to the result when the write is durable. If the key holds another type, reads throw
 * and writes reject.
 */
import { BaseCounter, BaseHash, BaseList, BaseMemberSet, BaseSortedSet, type Scored } from './collections.ts';
import type { Bytes } from './text.ts';

/**
 * A list of values, returned by `store.list(key)`. An iteration returns the values as they were at its start.
 */
export class List<V = string, In = Bytes> extends BaseList<'sync', V, In> implements Iterable<V> {
  /** Iterates over all values. */
  [Symbol.iterator](): IterableIterator<V> {
    return this.elements();
  }
}

/** A hash of fields and values, returned by `store.hash(key)`. */
export class Hash<V = string, In = Bytes, F = string>
  extends BaseHash<'sync', V, In, F>
  implements Iterable<[F, V]>
{
  /** Iterates over all fields and values. */
  [Symbol.iterator](): IterableIterator<[F, V]> {
    return this.elements();
  }
}

/** A set of members, returned by `store.memberSet(key)`. */
export class MemberSet<V = string, In = Bytes> extends BaseMemberSet<'sync', V, In> implements Iterable<V> {
  /** Iterates over all members. */
  [Symbol.iterator](): IterableIterator<V> {
    return this.elements();
  }
}

/**
 * Members ordered by score, returned by `store.sortedSet(key)`. Members with equal scores are ordered by
 * their bytes.
 */
export class SortedSet<V = string, In = Bytes>
  extends BaseSortedSet<'sync', V, In>
  implements Iterable<Scored<V>>
{
  /** Iterates over all members in ascending order of scores. */
  [Symbol.iterator](): IterableIterator<Scored<V>> {
    return this.elements();
  }
}

/** A 64-bit integer, returned by `store.counter(key)`. A missing key counts as 0. */
export class Counter extends BaseCounter<'sync'> {}
