/** Lists, hashes, sets, sorted sets and counters: the library's methods, each as one asynchronous command. */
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
import type { Codec } from '../../common/encoding.ts';
import { showAs } from '../../common/shown.ts';
import { type Bytes, toText } from '../../common/text.ts';
import type { Value } from '../../common/value.ts';
import type { Scored } from '../../embedded/views/collections.ts';
import { CommandError } from '../../files/errors.ts';
import type { Command } from '../backend.ts';

/** Runs commands on a connection or in a transaction. Arguments and strings of the reply are byte strings. */
export interface Runner {
  run(args: Command): Promise<Value>;
  /** Calls `work` synchronously. A transaction fails with it, even if its promise is not awaited. */
  write<T>(work: () => Promise<T>): Promise<T>;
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

  protected run(command: string, args: readonly string[] = []): Promise<Value> {
    return this.#place.runner.run([command, this.#place.key, ...args]);
  }

  /** `args` is a function, so that an invalid argument rejects the promise. */
  protected write<T>(
    command: string,
    args: () => readonly string[],
    convert: (reply: Value) => T,
  ): Promise<T> {
    return this.attempt(async () => convert(await this.run(command, args())));
  }

  protected attempt<T>(work: () => Promise<T>): Promise<T> {
    return this.#place.runner.write(work);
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

/** A list of values, returned by `list(key)`. */
export class List<V = string, In = Bytes> extends Collection<V, In> implements AsyncIterable<V> {
  /** Number of values; 0 if the key does not exist. */
  get length(): Promise<number> {
    return this.run('LLEN').then(count);
  }

  /** Appends values at the end; resolves to the new length. */
  push(...values: [In, ...In[]]): Promise<number> {
    return this.write('RPUSH', () => values.map((each) => this.encode(each)), count);
  }

  /** Inserts values at the beginning, one after the other; resolves to the new length. */
  unshift(...values: [In, ...In[]]): Promise<number> {
    return this.write('LPUSH', () => values.map((each) => this.encode(each)), count);
  }

  /** Removes the last value and resolves to it; `undefined` if the list is empty. */
  pop(): Promise<V | undefined> {
    return this.write('RPOP', none, (reply) => this.one(reply));
  }

  /** Removes the first value and resolves to it; `undefined` if the list is empty. */
  shift(): Promise<V | undefined> {
    return this.write('LPOP', none, (reply) => this.one(reply));
  }

  /** Resolves to the value at an index; a negative index counts from the end. */
  async at(index: number): Promise<V | undefined> {
    return this.one(await this.run('LINDEX', [toArgument(index)]));
  }

  /**
   * Resolves to the values from `start` up to, but not including, `end`. Negative indexes count from the end.
   */
  async slice(start = 0, end?: number): Promise<V[]> {
    return end === 0 ? [] : this.all(await this.run('LRANGE', [toArgument(start), lastOf(end)]));
  }

  /** Replaces the value at an index; rejects with `COMMAND` if the index does not exist. */
  set(index: number, value: In): Promise<void> {
    return this.write(
      'LSET',
      () => [toArgument(index), this.encode(value)],
      () => undefined,
    );
  }

  /** Removes all values equal to `value`; resolves to their number. */
  remove(value: In): Promise<number> {
    return this.write('LREM', () => exactly('remove', arguments, 1, ['0', this.member(value)]), count);
  }

  /** Iterates over all values, from a single read. */
  async *[Symbol.asyncIterator](): AsyncIterableIterator<V> {
    yield* await this.slice();
  }
}

/** A hash of fields and values, returned by `hash(key)`. */
export class Hash<V = string, In = Bytes, F = string>
  extends Collection<V, In, F>
  implements AsyncIterable<[F, V]>
{
  /** Number of fields. */
  get size(): Promise<number> {
    return this.run('HLEN').then(count);
  }

  /** Resolves to the value of a field; `undefined` if the field does not exist. */
  async get(field: Bytes): Promise<V | undefined> {
    return this.one(await this.run('HGET', [toArgument(field)]));
  }

  /** Resolves to whether the field exists. */
  async has(field: Bytes): Promise<boolean> {
    return yes(await this.run('HEXISTS', exactly('has', arguments, 1, [toArgument(field)])));
  }

  /** Sets a field; resolves to whether the field is new. */
  set(field: Bytes, value: In): Promise<boolean> {
    return this.write(
      'HSET',
      () => exactly('set', arguments, 2, [toArgument(field), this.encode(value)]),
      yes,
    );
  }

  /** Sets all fields of an object, a `Map` or a list of pairs; resolves to the number of new fields. */
  assign(fields: Readonly<Record<string, In>> | Iterable<readonly [Bytes, In]>): Promise<number> {
    return this.attempt(async () => {
      const args = pairsOf(fields).flatMap(([field, value]) => [toArgument(field), this.encode(value)]);
      return args.length === 0 ? 0 : count(await this.run('HSET', args));
    });
  }

  /** Removes a field; resolves to whether the field existed. */
  delete(field: Bytes): Promise<boolean> {
    return this.write('HDEL', () => exactly('delete', arguments, 1, [toArgument(field)]), yes);
  }

  /** Adds to the 64-bit integer in a field. Resolves to the sum, which is a bigint beyond 2^53. */
  increment(field: Bytes, by: number | bigint = 1): Promise<number | bigint> {
    return this.write('HINCRBY', () => [toArgument(field), toArgument(by)], whole);
  }

  /** Resolves to all fields and values as an object. */
  async toObject(): Promise<Record<string, V>> {
    return Object.fromEntries((await this.#entries()).map(([field, value]) => [String(field), value]));
  }

  /** Resolves to all fields. */
  async keys(): Promise<F[]> {
    return items(await this.run('HKEYS')).map((field) => this.field(field));
  }

  /** Resolves to all values, in the order of `keys`. */
  async values(): Promise<V[]> {
    return this.all(await this.run('HVALS'));
  }

  /** Iterates over all fields and values, from a single read. */
  async *[Symbol.asyncIterator](): AsyncIterableIterator<[F, V]> {
    yield* await this.#entries();
  }

  async #entries(): Promise<[F, V][]> {
    const reply = await this.run('HGETALL');
    if (!(reply instanceof Map)) throw unexpected(reply);
    return Array.from(reply, ([field, value]: [Value, Value]): [F, V] => [
      this.field(field),
      this.decode(value),
    ]);
  }
}

/** A set of members, returned by `memberSet(key)`. */
export class MemberSet<V = string, In = Bytes> extends Collection<V, In> implements AsyncIterable<V> {
  /** Number of members. */
  get size(): Promise<number> {
    return this.run('SCARD').then(count);
  }

  /** Resolves to whether the set contains the member. */
  async has(member: In): Promise<boolean> {
    return yes(await this.run('SISMEMBER', exactly('has', arguments, 1, [this.member(member)])));
  }

  /** Adds members; resolves to the number of new members. */
  add(...members: [In, ...In[]]): Promise<number> {
    return this.write('SADD', () => members.map((each) => this.member(each)), count);
  }

  /** Removes members; resolves to the number of removed members. */
  delete(...members: [In, ...In[]]): Promise<number> {
    return this.write('SREM', () => members.map((each) => this.member(each)), count);
  }

  /** Removes a random member and resolves to it; `undefined` if the set is empty. */
  pop(): Promise<V | undefined> {
    return this.write('SPOP', none, (reply) => this.one(reply));
  }

  /** Iterates over all members, from a single read. */
  async *[Symbol.asyncIterator](): AsyncIterableIterator<V> {
    yield* this.all(await this.run('SMEMBERS'));
  }
}

/** Members ordered by score, and then by their bytes, returned by `sortedSet(key)`. */
export class SortedSet<V = string, In = Bytes> extends Collection<V, In> implements AsyncIterable<Scored<V>> {
  /** Number of members. */
  get size(): Promise<number> {
    return this.run('ZCARD').then(count);
  }

  /** Sets the score of a member; resolves to whether the member is new. */
  add(member: In, score: number): Promise<boolean> {
    return this.write(
      'ZADD',
      () => exactly('add', arguments, 2, [scoreText(score), this.member(member)]),
      yes,
    );
  }

  /** Adds to the score of a member. A missing member counts as 0. Resolves to the sum. */
  increment(member: In, by: number): Promise<number> {
    return this.write('ZINCRBY', () => [scoreText(by), this.member(member)], count);
  }

  /** Removes a member; resolves to whether the member existed. */
  delete(member: In): Promise<boolean> {
    return this.write('ZREM', () => exactly('delete', arguments, 1, [this.member(member)]), yes);
  }

  /** Resolves to the score of a member; `undefined` if the member does not exist. */
  async score(member: In): Promise<number | undefined> {
    return number(await this.run('ZSCORE', [this.member(member)]));
  }

  /**
   * Resolves to the number of members before this one; `undefined` if the member does not exist. `reverse`:
   * counts from the highest score.
   */
  async rank(member: In, options: { reverse?: boolean | undefined } = {}): Promise<number | undefined> {
    const { reverse = false } = checked('rank', options, ['reverse']);
    return number(await this.run(reverse ? 'ZREVRANK' : 'ZRANK', [this.member(member)]));
  }

  /**
   * Resolves to the members with ranks from `start` up to, but not including, `end`. Negative ranks count
   * from the end. `reverse`: begins with the highest score.
   */
  async slice(
    start = 0,
    end?: number,
    options: { reverse?: boolean | undefined } = {},
  ): Promise<Scored<V>[]> {
    const { reverse = false } = checked('slice', options, ['reverse']);
    return end === 0 ? [] : this.#range([toArgument(start), lastOf(end), ...(reverse ? ['REV'] : [])]);
  }

  /** Resolves to the members with scores from `min` to `max`, both included. */
  between(min: number, max: number): Promise<Scored<V>[]> {
    return this.#range([scoreText(min), scoreText(max), 'BYSCORE']);
  }

  /** Iterates over all members in ascending order of scores, from a single read. */
  async *[Symbol.asyncIterator](): AsyncIterableIterator<Scored<V>> {
    yield* await this.slice();
  }

  async #range(args: readonly string[]): Promise<Scored<V>[]> {
    return items(await this.run('ZRANGE', [...args, 'WITHSCORES'])).map((each) => {
      const [member = null, score = null] = items(each);
      return { member: this.decode(member), score: count(score) };
    });
  }
}

/** A 64-bit integer, returned by `counter(key)`. A missing key counts as 0. */
export class Counter extends Collection<unknown, unknown> {
  /** The number; a bigint beyond 2^53. Rejects with `COMMAND` if the key holds anything else. */
  get value(): Promise<number | bigint> {
    return this.run('GET').then((reply) => {
      const digits = text(reply ?? '0');
      if (!/^-?\d{1,19}$/.test(digits) || String(BigInt.asIntN(64, BigInt(digits))) !== digits)
        throw new CommandError('get', 'ERR value is not an integer or out of range');
      return Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits);
    });
  }

  /** Adds a positive or negative number; resolves to the new value. Rejects with `COMMAND` beyond 64 bits. */
  add(by: number | bigint = 1): Promise<number | bigint> {
    return this.write('INCRBY', () => [toArgument(by)], whole);
  }
}

function none(): string[] {
  return [];
}

/** Returns `args`. Throws if the call has more than `expected` arguments. */
function exactly(call: string, given: IArguments, expected: number, args: string[]): string[] {
  checkNoSurplus(call, given, expected);
  return args;
}
