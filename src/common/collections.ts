/**
 * The methods of lists, hashes, sets, sorted sets and counters, each as one command. The library reads
 * synchronously and the client asynchronously; their subclasses choose the mode and add the iterators.
 */
import { checked, checkNoSurplus, invalidArgument, isRecord, toArgument } from './arguments.ts';
import {
  count,
  integer,
  items,
  lastOf,
  number,
  pairsOf,
  scoreText,
  text,
  unexpected,
  whole,
  yes,
} from './collection-values.ts';
import { BYTES, type Codec, TEXT } from './encoding.ts';
import type { AsBuffers, Scope } from './scope.ts';
import { showAs } from './shown.ts';
import { type Bytes, toText } from './text.ts';
import type { Value } from './value.ts';
import { nextTurn } from '../time/real-clock.ts';

export type Mode = 'sync' | 'async';
type Read<M extends Mode, T> = M extends 'sync' ? T : Promise<T>;
type Elements<M extends Mode, T> = M extends 'sync' ? IterableIterator<T> : AsyncIterableIterator<T>;

/** Runs commands in a store, on a connection or in a transaction. */
export interface Runner<M extends Mode> {
  readonly mode: M;
  /** The arguments and the strings of the reply are byte strings. */
  run(args: readonly string[]): Read<M, Value>;
  /** Like `run`, for a command that reads a whole collection: divides its reply into replies of that form. */
  pages?(args: readonly string[]): Read<M, Iterable<Value>>;
  /** Calls `work` synchronously. A transaction fails with it, even if the promise is not awaited. */
  write<T>(work: () => Read<M, T>): Promise<T>;
}

/** The key of a collection, and the codecs for its values and for the fields of a hash. */
interface CollectionTarget<V, In = never, F = unknown> {
  readonly key: string;
  readonly values: Codec<V, In>;
  readonly fields: Codec<F, Bytes>;
}

/** `call`: names the method in an error. */
export function placeOf(
  call: string,
  { prefix, codec }: Scope<unknown, unknown>,
  key: Bytes,
  options?: AsBuffers,
): CollectionTarget<unknown, unknown> {
  const buffers = options !== undefined && checked(call, options, ['buffers']).buffers;
  return { key: prefix + toArgument(key), values: buffers ? BYTES : codec, fields: buffers ? BYTES : TEXT };
}

/**
 * A function, so that an invalid argument can reject a promise. Null: nothing runs, and the reply is null.
 */
type Command = () => readonly string[] | null;
type Convert<V, F, T> = (reply: Value, target: CollectionTarget<V, never, F>) => T;

abstract class Collection<M extends Mode, V, In, F = unknown> {
  readonly #runner: Runner<M>;
  readonly #target: CollectionTarget<V, In, F>;

  static {
    showAs(this.prototype, ({ key }) => ({ key: toText(key) }));
  }

  constructor(runner: Runner<M>, target: CollectionTarget<V, In, F>) {
    this.#runner = runner;
    this.#target = target;
  }

  protected get key(): string {
    return this.#target.key;
  }

  protected run<T>(command: Command, convert: Convert<V, F, T>): Read<M, T> {
    if (this.#runner.mode === 'async') return this.#runAsync(command, convert) as Read<M, T>;
    const args = command();
    return convert(args && (this.#runner.run(args) as Value), this.#target) as Read<M, T>;
  }

  async #runAsync<T>(command: Command, convert: Convert<V, F, T>): Promise<T> {
    const args = command();
    return convert(args && (await this.#runner.run(args)), this.#target);
  }

  /** Iterates over the elements that the command reads. */
  protected iterate<T>(args: readonly string[], convert: Convert<V, F, T[]>): Elements<M, T> {
    if (this.#runner.mode === 'async') return this.#iterateAsync(args, convert) as Elements<M, T>;
    const runner = this.#runner as Runner<'sync'>;
    return this.#iterateSync(runner.pages?.(args) ?? [runner.run(args)], convert) as Elements<M, T>;
  }

  *#iterateSync<T>(pages: Iterable<Value>, convert: Convert<V, F, T[]>): IterableIterator<T> {
    for (const page of pages) yield* convert(page, this.#target);
  }

  async *#iterateAsync<T>(args: readonly string[], convert: Convert<V, F, T[]>): AsyncIterableIterator<T> {
    const runner = this.#runner as Runner<'async'>;
    let isFirst = true;
    for (const page of (await runner.pages?.(args)) ?? [await runner.run(args)]) {
      if (!isFirst) await nextTurn();
      isFirst = false;
      yield* convert(page, this.#target);
    }
  }

  protected write<T>(command: Command, convert: Convert<V, F, T>): Promise<T> {
    return this.#runner.write<T>(() => this.run(command, convert));
  }

  protected encode(value: In): string {
    return this.#target.values.element(value);
  }

  /** Encodes a value that the store looks up by its bytes, which requires a deterministic encoding. */
  protected member(value: In): string {
    const { name, varies } = this.#target.values;
    if (varies)
      throw invalidArgument('encoding', name, 'one that gives equal values the same bytes, such as json');
    return this.encode(value);
  }
}

export abstract class BaseList<M extends Mode, V, In> extends Collection<M, V, In> {
  /** Number of values; 0 if the key does not exist. */
  get length(): Read<M, number> {
    return this.run(() => ['LLEN', this.key], count);
  }

  /** Appends values at the end; resolves to the new length. */
  push(...values: [In, ...In[]]): Promise<number> {
    return this.write(
      () => ['RPUSH', this.key, ...withoutGuard(values).map((each) => this.encode(each))],
      count,
    );
  }

  /**
   * Inserts values at the beginning, one after the other, so the last one becomes the first; resolves to the
   * new length.
   */
  unshift(...values: [In, ...In[]]): Promise<number> {
    return this.write(
      () => ['LPUSH', this.key, ...withoutGuard(values).map((each) => this.encode(each))],
      count,
    );
  }

  /** Removes the last value and resolves to it; `undefined` if the list is empty. */
  pop(): Promise<V | undefined> {
    return this.write(() => exactly('pop', arguments, 0, ['RPOP', this.key]), one);
  }

  /** Removes the first value and resolves to it; `undefined` if the list is empty. */
  shift(): Promise<V | undefined> {
    return this.write(() => exactly('shift', arguments, 0, ['LPOP', this.key]), one);
  }

  /** Returns the value at an index; a negative index counts from the end. */
  at(index: number): Read<M, V | undefined> {
    return this.run(() => ['LINDEX', this.key, toArgument(index)], one);
  }

  /** Returns the values from `start` up to, but not including, `end`. Negative indexes count from the end. */
  slice(start = 0, end?: number): Read<M, V[]> {
    return this.run(() => (end === 0 ? null : ['LRANGE', this.key, toArgument(start), lastOf(end)]), all);
  }

  /** Replaces the value at an index; rejects with `COMMAND` if the index does not exist. */
  set(index: number, value: In): Promise<void> {
    return this.write(
      () => exactly('set', arguments, 2, ['LSET', this.key, toArgument(index), this.encode(value)]),
      () => undefined,
    );
  }

  /** Removes all values equal to `value`; resolves to their number. */
  remove(value: In): Promise<number> {
    return this.write(
      () => exactly('remove', arguments, 1, ['LREM', this.key, '0', this.member(value)]),
      count,
    );
  }

  protected elements(): Elements<M, V> {
    return this.iterate(['LRANGE', this.key, '0', '-1'], all);
  }
}

export abstract class BaseHash<M extends Mode, V, In, F> extends Collection<M, V, In, F> {
  /** Number of fields. */
  get size(): Read<M, number> {
    return this.run(() => ['HLEN', this.key], count);
  }

  /** Returns the value of a field; `undefined` if the field does not exist. */
  get(field: Bytes): Read<M, V | undefined> {
    return this.run(() => ['HGET', this.key, toArgument(field)], one);
  }

  /** Whether the field exists. */
  has(field: Bytes): Read<M, boolean> {
    return this.run(() => exactly('has', arguments, 1, ['HEXISTS', this.key, toArgument(field)]), yes);
  }

  /** Sets a field; resolves to whether the field is new. */
  set(field: Bytes, value: In): Promise<boolean> {
    return this.write(
      () => exactly('set', arguments, 2, ['HSET', this.key, toArgument(field), this.encode(value)]),
      yes,
    );
  }

  /** Sets all fields of an object, a `Map` or a list of pairs; resolves to the number of new fields. */
  assign(fields: Readonly<Record<string, In>> | Iterable<readonly [Bytes, In]>): Promise<number> {
    return this.write(
      () => {
        checkNoSurplus('assign', arguments);
        const args = pairsOf(fields).flatMap(([field, value]) => [toArgument(field), this.encode(value)]);
        return args.length === 0 ? null : ['HSET', this.key, ...args];
      },
      (reply) => count(reply ?? 0),
    );
  }

  /** Removes a field; resolves to whether the field existed. */
  delete(field: Bytes): Promise<boolean> {
    return this.write(() => exactly('delete', arguments, 1, ['HDEL', this.key, toArgument(field)]), yes);
  }

  /**
   * Adds to the 64-bit integer in a field. A missing field counts as 0. Resolves to the sum, which is a
   * bigint beyond 2^53.
   */
  increment(field: Bytes, by: number | bigint = 1): Promise<number | bigint> {
    return this.write(
      () => exactly('increment', arguments, 2, ['HINCRBY', this.key, toArgument(field), toArgument(by)]),
      whole,
    );
  }

  /** Returns all fields and values as an object. */
  toObject(): Read<M, Record<string, V>> {
    return this.run(() => ['HGETALL', this.key], record);
  }

  /** Returns all fields. */
  keys(): Read<M, F[]> {
    return this.run(() => ['HKEYS', this.key], fieldNames);
  }

  /** Returns all values, in the order of `keys`. */
  values(): Read<M, V[]> {
    return this.run(() => ['HVALS', this.key], all);
  }

  protected elements(): Elements<M, [F, V]> {
    return this.iterate(['HGETALL', this.key], entries);
  }
}

export abstract class BaseMemberSet<M extends Mode, V, In> extends Collection<M, V, In> {
  /** Number of members. */
  get size(): Read<M, number> {
    return this.run(() => ['SCARD', this.key], count);
  }

  /** Whether the set contains the member. */
  has(member: In): Read<M, boolean> {
    return this.run(() => exactly('has', arguments, 1, ['SISMEMBER', this.key, this.member(member)]), yes);
  }

  /** Adds members; resolves to the number of new members. */
  add(...members: [In, ...In[]]): Promise<number> {
    return this.write(
      () => ['SADD', this.key, ...withoutGuard(members).map((each) => this.member(each))],
      count,
    );
  }

  /** Removes members; resolves to the number of removed members. */
  delete(...members: [In, ...In[]]): Promise<number> {
    return this.write(
      () => ['SREM', this.key, ...withoutGuard(members).map((each) => this.member(each))],
      count,
    );
  }

  /** Removes a random member and resolves to it; `undefined` if the set is empty. */
  pop(): Promise<V | undefined> {
    return this.write(() => exactly('pop', arguments, 0, ['SPOP', this.key]), one);
  }

  protected elements(): Elements<M, V> {
    return this.iterate(['SMEMBERS', this.key], all);
  }
}

/** A member of a sorted set with its score. */
export interface Scored<V = string> {
  /** The member. */
  readonly member: V;
  /** The score; may be infinite. */
  readonly score: number;
}

export abstract class BaseSortedSet<M extends Mode, V, In> extends Collection<M, V, In> {
  /** Number of members. */
  get size(): Read<M, number> {
    return this.run(() => ['ZCARD', this.key], count);
  }

  /** Sets the score of a member; resolves to whether the member is new. */
  add(member: In, score: number): Promise<boolean> {
    return this.write(
      () => exactly('add', arguments, 2, ['ZADD', this.key, scoreText(score), this.member(member)]),
      yes,
    );
  }

  /** Adds to the score of a member. A missing member counts as 0. Resolves to the sum. */
  increment(member: In, by: number): Promise<number> {
    return this.write(
      () => exactly('increment', arguments, 2, ['ZINCRBY', this.key, scoreText(by), this.member(member)]),
      count,
    );
  }

  /** Removes a member; resolves to whether the member existed. */
  delete(member: In): Promise<boolean> {
    return this.write(() => exactly('delete', arguments, 1, ['ZREM', this.key, this.member(member)]), yes);
  }

  /** Returns the score of a member; `undefined` if the member does not exist. */
  score(member: In): Read<M, number | undefined> {
    return this.run(() => ['ZSCORE', this.key, this.member(member)], number);
  }

  /**
   * Returns the number of members before this one; `undefined` if the member does not exist. `reverse`:
   * counts from the highest score.
   */
  rank(member: In, options: { reverse?: boolean | undefined } = {}): Read<M, number | undefined> {
    return this.run(() => {
      const { reverse } = checked('rank', options, ['reverse']);
      return [reverse ? 'ZREVRANK' : 'ZRANK', this.key, this.member(member)];
    }, number);
  }

  /**
   * Returns the members with ranks from `start` up to, but not including, `end`. Negative ranks count from
   * the end. `reverse`: begins with the highest score.
   */
  slice(start = 0, end?: number, options: { reverse?: boolean | undefined } = {}): Read<M, Scored<V>[]> {
    return this.run(() => {
      const order = checked('slice', options, ['reverse']).reverse ? ['REV'] : [];
      return end === 0 ? null : ['ZRANGE', this.key, toArgument(start), lastOf(end), ...order, 'WITHSCORES'];
    }, scored);
  }

  /** Returns the members with scores from `min` to `max`, both included. */
  between(min: number, max: number): Read<M, Scored<V>[]> {
    return this.run(
      () => ['ZRANGE', this.key, scoreText(min), scoreText(max), 'BYSCORE', 'WITHSCORES'],
      scored,
    );
  }

  protected elements(): Elements<M, Scored<V>> {
    return this.iterate(['ZRANGE', this.key, '0', '-1', 'WITHSCORES'], scored);
  }
}

export abstract class BaseCounter<M extends Mode> extends Collection<M, unknown, unknown> {
  /**
   * The number; a bigint beyond 2^53. Fails with `COMMAND`, a `CommandError`, if the key holds anything else.
   */
  get value(): Read<M, number | bigint> {
    return this.run(() => ['GET', this.key], integer);
  }

  /** Adds a positive or negative number; resolves to the new value. Rejects with `COMMAND` beyond 64 bits. */
  add(by: number | bigint = 1): Promise<number | bigint> {
    return this.write(() => exactly('add', arguments, 1, ['INCRBY', this.key, toArgument(by)]), whole);
  }
}

/** Returns `args`. Throws if the call has more than `expected` arguments. */
function exactly(call: string, given: IArguments, expected: number, args: string[]): string[] {
  checkNoSurplus(call, given, expected);
  return args;
}

/** An encoding such as `json` would take a last argument `{ guard }` for one more value. */
function withoutGuard<In>(values: readonly In[]): readonly In[] {
  const last = values.at(-1);
  if (values.length > 1 && isRecord(last) && 'guard' in last && isRecord(last.guard) && 'token' in last.guard)
    throw invalidArgument('value', last, 'no guard; use the collection in transaction(run, { guard })');
  return values;
}

function one<V>(reply: Value, { key, values }: CollectionTarget<V>): V | undefined {
  return reply === null ? undefined : values.decode(text(reply), key);
}

function all<V>(reply: Value, { key, values }: CollectionTarget<V>): V[] {
  return items(reply ?? []).map((each) => values.decode(text(each), key));
}

function fieldNames<F>(reply: Value, { key, fields }: CollectionTarget<unknown, never, F>): F[] {
  return items(reply).map((each) => fields.decode(text(each), key));
}

function entries<V, F>(reply: Value, { key, values, fields }: CollectionTarget<V, never, F>): [F, V][] {
  if (!(reply instanceof Map)) throw unexpected(reply);
  return Array.from(reply, ([field, value]: [Value, Value]) => [
    fields.decode(text(field), key),
    values.decode(text(value), key),
  ]);
}

function record<V>(reply: Value, target: CollectionTarget<V>): Record<string, V> {
  return Object.fromEntries(entries(reply, target).map(([field, value]) => [String(field), value]));
}

function scored<V>(reply: Value, { key, values }: CollectionTarget<V>): Scored<V>[] {
  return items(reply ?? []).map((each) => {
    const [member = null, score = null] = items(each);
    return { member: values.decode(text(member), key), score: count(score) };
  });
}
