/** The collections of a view or a transaction, in the library and in the client. */
import {
  type BaseCounter,
  type BaseHash,
  type BaseList,
  type BaseMemberSet,
  type BaseSortedSet,
  type Mode,
  placeOf,
  type Runner,
  type Scored,
} from './collections.ts';
import type { AsBuffers, Scope } from './scope.ts';
import type { Bytes } from './text.ts';

type Items<M extends Mode, T> = M extends 'sync'
  ? { [Symbol.iterator](): IterableIterator<T> }
  : { [Symbol.asyncIterator](): AsyncIterableIterator<T> };
type ListOf<M extends Mode, V, In = Bytes> = BaseList<M, V, In> & Items<M, V>;
type HashOf<M extends Mode, V, In, F = string> = BaseHash<M, V, In, F> & Items<M, [F, V]>;
type MemberSetOf<M extends Mode, V, In = Bytes> = BaseMemberSet<M, V, In> & Items<M, V>;
type SortedSetOf<M extends Mode, V, In = Bytes> = BaseSortedSet<M, V, In> & Items<M, Scored<V>>;

type Class<M extends Mode, T> = new (runner: Runner<M>, place: ReturnType<typeof placeOf>) => T;
interface Classes<M extends Mode> {
  readonly List: Class<M, ListOf<M, unknown, unknown>>;
  readonly Hash: Class<M, HashOf<M, unknown, unknown, unknown>>;
  readonly MemberSet: Class<M, MemberSetOf<M, unknown, unknown>>;
  readonly SortedSet: Class<M, SortedSetOf<M, unknown, unknown>>;
  readonly Counter: Class<M, BaseCounter<M>>;
}

export abstract class BaseKeyed<M extends Mode, V, In> {
  /** @internal */
  readonly scope: Scope<V, In>;
  readonly #runner: Runner<M>;
  readonly #classes: Classes<M>;

  constructor(scope: Scope<V, In>, runner: Runner<M>, classes: Classes<M>) {
    this.scope = scope;
    this.#runner = runner;
    this.#classes = classes;
  }

  /** Returns the list at the key, with buffers for its contents. */
  list(key: Bytes, options: AsBuffers): ListOf<M, Buffer>;
  /** Returns the list at the key. */
  list(key: Bytes): ListOf<M, V, In>;
  list(key: Bytes, options?: AsBuffers): unknown {
    return new this.#classes.List(this.#runner, placeOf('list', this.scope, key, options));
  }

  /** Returns the hash at the key, with buffers for its contents. */
  hash(key: Bytes, options: AsBuffers): HashOf<M, Buffer, Bytes, Buffer>;
  /** Returns the hash at the key. */
  hash(key: Bytes): HashOf<M, V, In>;
  hash(key: Bytes, options?: AsBuffers): unknown {
    return new this.#classes.Hash(this.#runner, placeOf('hash', this.scope, key, options));
  }

  /** Returns the set at the key, with buffers for its contents. */
  memberSet(key: Bytes, options: AsBuffers): MemberSetOf<M, Buffer>;
  /** Returns the set at the key. */
  memberSet(key: Bytes): MemberSetOf<M, V, In>;
  memberSet(key: Bytes, options?: AsBuffers): unknown {
    return new this.#classes.MemberSet(this.#runner, placeOf('memberSet', this.scope, key, options));
  }

  /** Returns the sorted set at the key, with buffers for its contents. */
  sortedSet(key: Bytes, options: AsBuffers): SortedSetOf<M, Buffer>;
  /** Returns the sorted set at the key. */
  sortedSet(key: Bytes): SortedSetOf<M, V, In>;
  sortedSet(key: Bytes, options?: AsBuffers): unknown {
    return new this.#classes.SortedSet(this.#runner, placeOf('sortedSet', this.scope, key, options));
  }

  /** Returns the counter at the key. Counters are decimal text in every encoding. */
  counter(key: Bytes): BaseCounter<M> {
    return new this.#classes.Counter(this.#runner, placeOf('counter', this.scope, key));
  }
}
