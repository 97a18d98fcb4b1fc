/**
 * Lists, hashes, sets, sorted sets and counters. Reads are synchronous. Writes apply immediately and return a
 * promise that resolves to the result when the write is durable. If the key holds another type, reads throw
 * and writes reject.
 */
import { toText } from '../../store/base/bytes.ts';
import { parseInteger } from '../../store/base/integer.ts';
import { checked, checkNoSurplus, invalidArgument, toArgument } from '../../common/arguments.ts';
import {
  count,
  items,
  lastOf,
  number,
  pairsOf,
  scoreText,
  text,
  unexpected,
  whole,
  yes,
} from '../../common/collection-values.ts';
import { CommandError } from '../../files/errors.ts';
import { showAs } from '../../common/shown.ts';
import type { Bytes } from '../../common/text.ts';
import type { Value } from '../../common/value.ts';
import type { Codec } from '../../common/encoding.ts';

/** Runs commands in a store or in a transaction. */
export interface Runner {
  /** The arguments and the strings of the reply are byte strings. */
  run(args: readonly string[]): Value;
  /** Calls `work` synchronously; the promise settles like that of a write. */
  write<T>(work: () => T): Promise<T>;
}

/** The location of a collection, and the codecs for its values and for the fields of a hash. */
export interface Place<V, In, F> {
  readonly runner: Runner;
  readonly key: string;
  readonly values: Codec<V, In>;
  readonly fields: Codec<F, Bytes>;
}

abstract class Collection<V, In, F = unknown> {
  readonly #place: Place<V, In, F>;

  static {
    showAs(this.prototype, (collection) => ({ key: toText(collection.#place.key) }));
  }

  constructor(place: Place<V, In, F>) {
    this.#place = place;
  }

  protected run(command: string, args: readonly string[] = []): Value {
    return this.#place.runner.run([command, this.#place.key, ...args]);
  }

  protected write<T>(work: () => T): Promise<T> {
    return this.#place.runner.write(work);
  }

  /** Runs a write command with the encoded values; resolves to the count that it returns. */
  protected writeAll(command: string, values: readonly In[], encode: (value: In) => string): Promise<number> {
    return this.write(() => count(this.run(command, values.map(encode))));
  }

  protected encode(value: In): string {
    return this.#place.values.element(value);
  }

  /** Encodes a value that the store looks up by its bytes, which requires a deterministic encoding. */
  protected member(value: In): string {
    const { name, varies } = this.#place.values;
    if (varies)
      throw invalidArgument('encoding', name, 'one that gives equal values the same bytes, such as json');
    return this.encode(value);
  }

  protected decode(reply: Value): V {
    return this.#place.values.decode(text(reply), this.#place.key);
  }

  protected field(reply: Value): F {
    return this.#place.fields.decode(text(reply), this.#place.key);
  }

  /** Returns `undefined` for a null reply. */
  protected one(reply: Value): V | undefined {
    return reply === null ? undefined : this.decode(reply);
  }

  protected all(reply: Value): V[] {
    return items(reply).map((each) => this.decode(each));
  }
}

/**
 * A list of values, returned by `store.list(key)`. An iteration returns the values as they were at its start.
 */
export class List<V = string, In = Bytes> extends Collection<V, In> implements Iterable<V> {
  /** Number of values; 0 if the key does not exist. */
  get length(): number {
    return count(this.run('LLEN'));
  }

  /** Appends values at the end; resolves to the new length. */
  push(...values: [In, ...In[]]): Promise<number> {
    return this.writeAll('RPUSH', values, (each) => this.encode(each));
  }

  /**
   * Inserts values at the beginning, one after the other, so the last one becomes the first; resolves to the
   * new length.
   */
  unshift(...values: [In, ...In[]]): Promise<number> {
    return this.writeAll('LPUSH', values, (each) => this.encode(each));
  }

  /** Removes the last value and resolves to it; `undefined` if the list is empty. */
  pop(): Promise<V | undefined> {
    return this.write(() => this.one(this.run('RPOP')));
  }

  /** Removes the first value and resolves to it; `undefined` if the list is empty. */
  shift(): Promise<V | undefined> {
    return this.write(() => this.one(this.run('LPOP')));
  }

  /** Returns the value at an index; a negative index counts from the end. */
  at(index: number): V | undefined {
    return this.one(this.run('LINDEX', [toArgument(index)]));
  }

  /** Returns the values from `start` up to, but not including, `end`. Negative indexes count from the end. */
  slice(start = 0, end?: number): V[] {
    if (end === 0) return [];
    return this.all(this.run('LRANGE', [toArgument(start), lastOf(end)]));
  }

  /** Replaces the value at an index; rejects with `COMMAND` if the index does not exist. */
  set(index: number, value: In): Promise<void> {
    return this.write(() => void this.run('LSET', [toArgument(index), this.encode(value)]));
  }

  /** Removes all values equal to `value`; resolves to their number. */
  remove(value: In): Promise<number> {
    return this.write(() => {
      checkNoSurplus('remove', arguments);
      return count(this.run('LREM', ['0', this.member(value)]));
    });
  }

  /** Iterates over all values. */
  [Symbol.iterator](): IterableIterator<V> {
    return this.slice()[Symbol.iterator]();
  }
}

/** A hash of fields and values, returned by `store.hash(key)`. */
export class Hash<V = string, In = Bytes, F = string>
  extends Collection<V, In, F>
  implements Iterable<[F, V]>
{
  /** Number of fields. */
  get size(): number {
    return count(this.run('HLEN'));
  }

  /** Returns the value of a field; `undefined` if the field does not exist. */
  get(field: Bytes): V | undefined {
    return this.one(this.run('HGET', [toArgument(field)]));
  }

  /** Whether the field exists. */
  has(field: Bytes): boolean {
    checkNoSurplus('has', arguments);
    return yes(this.run('HEXISTS', [toArgument(field)]));
  }

  /** Sets a field; resolves to whether the field is new. */
  set(field: Bytes, value: In): Promise<boolean> {
    return this.write(() => {
      checkNoSurplus('set', arguments, 2);
      return yes(this.run('HSET', [toArgument(field), this.encode(value)]));
    });
  }

  /** Sets all fields of an object, a `Map` or a list of pairs; resolves to the number of new fields. */
  assign(fields: Readonly<Record<string, In>> | Iterable<readonly [Bytes, In]>): Promise<number> {
    return this.write(() => {
      const args = pairsOf(fields).flatMap(([field, value]) => [toArgument(field), this.encode(value)]);
      return args.length === 0 ? 0 : count(this.run('HSET', args));
    });
  }

  /** Removes a field; resolves to whether the field existed. */
  delete(field: Bytes): Promise<boolean> {
    return this.write(() => {
      checkNoSurplus('delete', arguments);
      return yes(this.run('HDEL', [toArgument(field)]));
    });
  }

  /**
   * Adds to the 64-bit integer in a field. A missing field counts as 0. Resolves to the sum, which is a
   * bigint beyond 2^53.
   */
  increment(field: Bytes, by: number | bigint = 1): Promise<number | bigint> {
    return this.write(() => whole(this.run('HINCRBY', [toArgument(field), toArgument(by)])));
  }

  /** Returns all fields and values as an object. */
  toObject(): Record<string, V> {
    return Object.fromEntries(Array.from(this, ([field, value]) => [String(field), value]));
  }

  /** Returns all fields. */
  keys(): F[] {
    return items(this.run('HKEYS')).map((field) => this.field(field));
  }

  /** Returns all values, in the order of `keys`. */
  values(): V[] {
    return this.all(this.run('HVALS'));
  }

  /** Iterates over all fields and values. */
  [Symbol.iterator](): IterableIterator<[F, V]> {
    const reply = this.run('HGETALL');
    if (!(reply instanceof Map)) throw unexpected(reply);
    return Array.from(reply, ([field, value]: [Value, Value]): [F, V] => [
      this.field(field),
      this.decode(value),
    ]).values();
  }
}

/** A set of members, returned by `store.memberSet(key)`. */
export class MemberSet<V = string, In = Bytes> extends Collection<V, In> implements Iterable<V> {
  /** Number of members. */
  get size(): number {
    return count(this.run('SCARD'));
  }

  /** Whether the set contains the member. */
  has(member: In): boolean {
    checkNoSurplus('has', arguments);
    return yes(this.run('SISMEMBER', [this.member(member)]));
  }

  /** Adds members; resolves to the number of new members. */
  add(...members: [In, ...In[]]): Promise<number> {
    return this.writeAll('SADD', members, (each) => this.member(each));
  }

  /** Removes members; resolves to the number of removed members. */
  delete(...members: [In, ...In[]]): Promise<number> {
    return this.writeAll('SREM', members, (each) => this.member(each));
  }

  /** Removes a random member and resolves to it; `undefined` if the set is empty. */
  pop(): Promise<V | undefined> {
    return this.write(() => this.one(this.run('SPOP')));
  }

  /** Iterates over all members. */
  [Symbol.iterator](): IterableIterator<V> {
    return this.all(this.run('SMEMBERS'))[Symbol.iterator]();
  }
}

/** A member of a sorted set with its score. */
export interface Scored<V = string> {
  /** The member. */
  readonly member: V;
  /** The score; may be infinite. */
  readonly score: number;
}

/**
 * Members ordered by score, returned by `store.sortedSet(key)`. Members with equal scores are ordered by
 * their bytes.
 */
export class SortedSet<V = string, In = Bytes> extends Collection<V, In> implements Iterable<Scored<V>> {
  /** Number of members. */
  get size(): number {
    return count(this.run('ZCARD'));
  }

  /** Sets the score of a member; resolves to whether the member is new. */
  add(member: In, score: number): Promise<boolean> {
    return this.write(() => {
      checkNoSurplus('add', arguments, 2);
      return yes(this.run('ZADD', [scoreText(score), this.member(member)]));
    });
  }

  /** Adds to the score of a member. A missing member counts as 0. Resolves to the sum. */
  increment(member: In, by: number): Promise<number> {
    return this.write(() => count(this.run('ZINCRBY', [scoreText(by), this.member(member)])));
  }

  /** Removes a member; resolves to whether the member existed. */
  delete(member: In): Promise<boolean> {
    return this.write(() => {
      checkNoSurplus('delete', arguments);
      return yes(this.run('ZREM', [this.member(member)]));
    });
  }

  /** Returns the score of a member; `undefined` if the member does not exist. */
  score(member: In): number | undefined {
    return number(this.run('ZSCORE', [this.member(member)]));
  }

  /**
   * Returns the number of members before this one; `undefined` if the member does not exist. `reverse`:
   * counts from the highest score.
   */
  rank(member: In, options: { reverse?: boolean | undefined } = {}): number | undefined {
    const { reverse = false } = checked('rank', options, ['reverse']);
    return number(this.run(reverse ? 'ZREVRANK' : 'ZRANK', [this.member(member)]));
  }

  /**
   * Returns the members with ranks from `start` up to, but not including, `end`. Negative ranks count from
   * the end. `reverse`: begins with the highest score.
   */
  slice(start = 0, end?: number, options: { reverse?: boolean | undefined } = {}): Scored<V>[] {
    const { reverse = false } = checked('slice', options, ['reverse']);
    if (end === 0) return [];
    const args = [toArgument(start), lastOf(end)];
    if (reverse) args.push('REV');
    return this.#scored(this.run('ZRANGE', [...args, 'WITHSCORES']));
  }

  /** Returns the members with scores from `min` to `max`, both included. */
  between(min: number, max: number): Scored<V>[] {
    return this.#scored(this.run('ZRANGE', [scoreText(min), scoreText(max), 'BYSCORE', 'WITHSCORES']));
  }

  /** Iterates over all members in ascending order of scores. */
  [Symbol.iterator](): IterableIterator<Scored<V>> {
    return this.slice()[Symbol.iterator]();
  }

  #scored(reply: Value): Scored<V>[] {
    return items(reply).map((each) => {
      const [member = null, score = null] = items(each);
      return { member: this.decode(member), score: count(score) };
    });
  }
}

/** A 64-bit integer, returned by `store.counter(key)`. A missing key counts as 0. */
export class Counter extends Collection<unknown, unknown> {
  /** The number; a bigint beyond 2^53. Throws a `CommandError` if the key holds anything else. */
  get value(): number | bigint {
    const value = parseInteger(text(this.run('GET') ?? '0'));
    if (value === undefined) throw new CommandError('get', 'ERR value is not an integer or out of range');
    return value;
  }

  /** Adds a positive or negative number; resolves to the new value. Rejects with `COMMAND` beyond 64 bits. */
  add(by: number | bigint = 1): Promise<number | bigint> {
    return this.write(() => whole(this.run('INCRBY', [toArgument(by)])));
  }
}
