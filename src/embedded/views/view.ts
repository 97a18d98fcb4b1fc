/** The methods that operate on keys. A store itself is the view without a prefix, with text for values. */
import { toText } from '../../store/base/bytes.ts';
import { isString, textOf } from '../../store/types/value.ts';
import {
  checked,
  checkFunction,
  checkNoMore,
  checkNoSurplus,
  rejectSurplus,
  wholeMs,
} from '../../common/arguments.ts';
import { Batch } from '../atomic/batch.ts';
import { keyedCall } from '../atomic/operation.ts';
import { Transaction } from '../atomic/transaction.ts';
import type { Core } from '../core.ts';
import { type Visited } from '../scan.ts';
import { showAs } from '../../common/shown.ts';
import { type Bytes, toStored } from '../../common/text.ts';
import { stringOf } from '../strings.ts';
import type { Argument, ExecuteOptions, Value } from '../../common/value.ts';
import { type Codec, type Encoding, isEqual, TEXT } from '../../common/encoding.ts';
import { Keyed } from './keyed.ts';
import { RANGE_OPTIONS, type RangeOptions } from '../../common/range.ts';
import {
  type AsBuffers,
  decodersOf,
  innerScope,
  prefixToClear,
  type Scope,
  type ViewOptions,
} from '../../common/scope.ts';
import { type Change, storedTarget, type Target, type WatchOptions } from '../../common/watch.ts';

/** Options for setting a key. */
export interface SetOptions {
  /** Time to live in milliseconds; 0: the entry never expires. Default: the store's `defaultTtl`. */
  ttl?: number | undefined;
  /** Set the key only if it does not exist. Default: false. */
  nx?: boolean | undefined;
  /** Set the key only if it exists. Default: false. */
  xx?: boolean | undefined;
}
export const SET_OPTIONS = ['ttl', 'nx', 'xx'] as const;

type Scan = RangeOptions & Partial<AsBuffers>;

/**
 * The keys of a store that begin with a prefix, with values in an encoding. Created by `store.view()`.
 * Methods take and return keys without the prefix, take values as `In` and return them as `V`; otherwise they
 * are those of `Store`. A value that does not fit the encoding is rejected with `INVALID_ARGUMENT`. A view
 * need not be closed.
 */
export class View<V, In = V> extends Keyed<V, In> {
  readonly #core: Core;

  static {
    showAs(this.prototype, ({ scope }) => ({ prefix: toText(scope.prefix), encoding: scope.codec.name }));
  }

  /** @internal Use `store.view()`. */
  constructor(core: Core, scope: Scope<V, In>) {
    super(scope, core);
    this.#core = core;
  }

  /** Returns a view inside this one, with text for values. */
  view(options: ViewOptions<'text'>): View<string, Bytes>;
  /** The same with buffers for values. */
  view(options: ViewOptions<'bytes'>): View<Buffer, Bytes>;
  /** The same with values of the type `W`. */
  view<W = unknown>(options: ViewOptions<'json' | 'v8' | Encoding<W>>): View<W>;
  /** The same with the encoding of this view. */
  view(options: Partial<ViewOptions<undefined>>): View<V, In>;
  view(options: Partial<ViewOptions<string | Encoding<unknown> | undefined>>): unknown {
    return new View(this.#core, innerScope(this.scope, options));
  }

  /** Returns the value, newly decoded; `undefined` if the key does not exist. */
  get(key: Bytes): V | undefined {
    checkNoMore('get', arguments[1], 'use getBuffer, or a view with an encoding');
    const stored = this.#key(key);
    const entry = this.#core.use(stored);
    return entry && this.scope.codec.decode(stringOf(entry.value), stored);
  }

  /** Whether the key exists, with a value of any type. */
  has(key: Bytes): boolean {
    checkNoSurplus('has', arguments);
    return this.#core.find(this.#key(key)) !== undefined;
  }

  /**
   * Returns the remaining time to live in milliseconds; null if the entry never expires, `undefined` if the
   * key does not exist.
   */
  ttl(key: Bytes): number | null | undefined {
    const entry = this.#core.find(this.#key(key));
    if (entry === undefined) return undefined;
    return entry.expiresAt === 0 ? null : Math.max(0, entry.expiresAt - this.#core.parts.now());
  }

  /** Returns the keys as buffers. */
  keys(options: RangeOptions & AsBuffers): IterableIterator<Buffer>;
  /** Returns the keys. */
  keys(options?: RangeOptions): IterableIterator<string>;
  keys(options: Scan = {}): IterableIterator<unknown> {
    const { name } = decodersOf(this.scope, checked('keys', options, RANGE_OPTIONS));
    return this.#scan(options, false, ({ key }) => name(key));
  }

  /** Returns the values of strings as buffers. */
  values(options: RangeOptions & AsBuffers): IterableIterator<Buffer>;
  /** Returns the values of strings. */
  values(options?: RangeOptions): IterableIterator<V>;
  values(options: Scan = {}): IterableIterator<unknown> {
    const { codec } = decodersOf(this.scope, checked('values', options, RANGE_OPTIONS));
    return this.#scan(options, true, (found) => valueOf(found, codec));
  }

  /** Returns keys and values of strings as buffers. */
  entries(options: RangeOptions & AsBuffers): IterableIterator<[key: Buffer, value: Buffer]>;
  /** Returns keys and values of strings. */
  entries(options?: RangeOptions): IterableIterator<[key: string, value: V]>;
  entries(options: Scan = {}): IterableIterator<unknown> {
    const { name, codec } = decodersOf(this.scope, checked('entries', options, RANGE_OPTIONS));
    return this.#scan(options, true, (found) => [name(found.key), valueOf(found, codec)]);
  }

  /** Returns the same as `entries()`. */
  [Symbol.iterator](): IterableIterator<[key: string, value: V]> {
    return this.entries();
  }

  /** Sets the key and replaces any old value, except a lock. */
  async set(key: Bytes, value: In, options: SetOptions = {}): Promise<void> {
    await this.setIf(key, value, options);
  }

  /** Sets the key like `set`; resolves to whether `nx` and `xx` allowed that. */
  setIf(key: Bytes, value: In, options: SetOptions): Promise<boolean> {
    return this.#core.write(() => {
      const stored = this.#key(key);
      const { ttl, nx, xx } = checked('set', options, SET_OPTIONS);
      if (!this.#core.allows(stored, nx, xx)) return false;
      this.#core.writer.put(stored, this.scope.codec.encode(value), ttl);
      return true;
    });
  }

  /**
   * Sets the key if it holds `expected`, or if `expected` is `undefined` and
   * the key does not exist. Resolves to whether the key was set.
   */
  compareAndSet(
    key: Bytes,
    expected: In | undefined,
    value: In,
    options: Pick<SetOptions, 'ttl'> = {},
  ): Promise<boolean> {
    return this.#core.write(() => {
      const { ttl } = checked('compareAndSet', options, ['ttl']);
      const { codec } = this.scope;
      const stored = this.#key(key);
      const found = this.#core.find(stored)?.value;
      const isExpected =
        expected === undefined
          ? found === undefined
          : found !== undefined && isString(found) && isEqual(codec, textOf(found), stored, expected);
      if (isExpected) this.#core.writer.put(stored, codec.encode(value), ttl);
      return isExpected;
    });
  }

  /**
   * Resolves to the value of the key. A missing key is set to the result of `load`, which runs once for all
   * callers.
   */
  async getOrSet(
    key: Bytes,
    load: () => In | Promise<In>,
    options: Pick<SetOptions, 'ttl'> = {},
  ): Promise<V> {
    const { ttl } = checked('getOrSet', options, ['ttl']);
    if (ttl !== undefined) wholeMs(ttl);
    checkFunction('getOrSet', load);
    const { codec } = this.scope;
    const stored = this.#key(key);
    const value = await this.#core.getOrSet(stored, async () => codec.encode(await load()), ttl);
    return codec.decode(value, stored);
  }

  /** Deletes the key; resolves to whether the key existed. */
  delete(key: Bytes): Promise<boolean> {
    return (
      rejectSurplus('delete', arguments) ?? this.#core.write(() => this.#core.writer.remove(this.#key(key)))
    );
  }

  /**
   * Atomically deletes all keys of the view, or those with an additional prefix. Locks are kept, unless the
   * whole database is cleared. An empty or undefined prefix is rejected with `INVALID_ARGUMENT`.
   */
  clear(options?: { prefix: Bytes }): Promise<void>;
  async clear(): Promise<void> {
    await this.#core.clear(prefixToClear(this.scope, arguments));
  }

  /** Sets the time to live to `ttl` milliseconds from now; resolves to whether the key existed. */
  expire(key: Bytes, ttl: number): Promise<boolean> {
    return (
      rejectSurplus('expire', arguments, 2) ??
      this.#core.write(() => this.#core.writer.expire(this.#key(key), ttl))
    );
  }

  /** Removes the expiry time and the lease of the entry; resolves to whether it had either. */
  persist(key: Bytes): Promise<boolean> {
    return (
      rejectSurplus('persist', arguments) ??
      this.#core.write(() => this.#core.run(['PERSIST', this.#key(key)]) === 1)
    );
  }

  /** Creates a batch: writes that are applied together or not at all. */
  batch(): Batch<In> {
    checkNoMore('batch', arguments[0], 'write batch().put(key, value).write()');
    return new Batch(
      { operations: [], apply: (operations) => this.#core.writer.apply(operations) },
      this.scope,
    );
  }

  /** Runs a transaction; resolves to the result of `run` when the writes are durable. */
  async transaction<T>(run: (transaction: Transaction<V, In>) => T | Promise<T>): Promise<T> {
    checkFunction('transaction', run);
    checkNoSurplus('transaction', arguments);
    const { transactions } = this.#core;
    return transactions.run(null, (attempt) => run(new Transaction(transactions, attempt, this.scope)));
  }

  /**
   * Runs a command with the prefix prepended to its keys. Other arguments and the reply are not converted.
   * Scripts, `SORT` and commands without keys are rejected with `INVALID_ARGUMENT`.
   */
  execute(args: readonly [string, ...Argument[]], options: ExecuteOptions = {}): Value {
    const { buffers = false } = checked('execute', options, ['buffers']);
    return this.#core.execute(keyedCall(this.scope.prefix, args), buffers);
  }

  /** Returns changes with buffers for keys and values. */
  watch(
    target: string | Target<Bytes>,
    options: WatchOptions & AsBuffers,
  ): AsyncIterableIterator<Change<Buffer, Buffer>>;
  /** Returns the changes of a key, or of all keys with a prefix, from now on. */
  watch(target: string | Target, options?: WatchOptions): AsyncIterableIterator<Change<V>>;
  watch(
    target: string | Target<Bytes>,
    options: WatchOptions & Partial<AsBuffers> = {},
  ): AsyncIterableIterator<Change<unknown, unknown>> {
    const { name, codec } = decodersOf(
      this.scope,
      checked('watch', options, ['signal', 'buffer', 'buffers', 'reason', 'previous']),
    );
    const { writer, parts } = this.#core;
    writer.check();
    parts.notifier.listening = true;
    return parts.notifier.watchers.add(
      storedTarget(this.scope.prefix, target, options.buffers === true),
      options,
      { name, codec },
    );
  }

  #key(key: Bytes): string {
    return this.scope.prefix + toStored(key);
  }

  /** Iterates over the entries of this view. With `strings`, leaves out entries that are not strings. */
  *#scan(
    options: RangeOptions,
    strings: boolean,
    take: (found: Visited) => unknown,
  ): IterableIterator<unknown> {
    for (const found of this.#core.visit(this.scope.prefix, options, strings))
      if (!strings || isString(found.value)) yield take(found);
  }
}

function valueOf({ key, value, plain }: Visited, codec: Codec<unknown, never>): unknown {
  return plain && codec === TEXT && typeof value === 'string' ? value : codec.decode(stringOf(value), key);
}
