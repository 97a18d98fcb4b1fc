/** The collections of a view or a transaction. */
import { placeOf, type Runner } from '../../common/collections.ts';
import type { AsBuffers, Scope } from '../../common/scope.ts';
import type { Bytes } from '../../common/text.ts';
import { Counter, Hash, List, MemberSet, SortedSet } from './collections.ts';

/** The methods for collections that `View` and `Transaction` share. The key need not exist yet. */
export abstract class Keyed<V, In> {
  /** @internal */
  readonly scope: Scope<V, In>;
  readonly #runner: Runner<'sync'>;

  constructor(scope: Scope<V, In>, runner: Runner<'sync'>) {
    this.scope = scope;
    this.#runner = runner;
  }

  /** Returns the list at the key, with buffers for its contents. */
  list(key: Bytes, options: AsBuffers): List<Buffer>;
  /** Returns the list at the key. */
  list(key: Bytes): List<V, In>;
  list(key: Bytes, options?: AsBuffers): List<unknown, unknown> {
    return new List(this.#runner, placeOf('list', this.scope, key, options));
  }

  /** Returns the hash at the key, with buffers for its contents. */
  hash(key: Bytes, options: AsBuffers): Hash<Buffer, Bytes, Buffer>;
  /** Returns the hash at the key. */
  hash(key: Bytes): Hash<V, In>;
  hash(key: Bytes, options?: AsBuffers): Hash<unknown, unknown, unknown> {
    return new Hash(this.#runner, placeOf('hash', this.scope, key, options));
  }

  /** Returns the set at the key, with buffers for its contents. */
  memberSet(key: Bytes, options: AsBuffers): MemberSet<Buffer>;
  /** Returns the set at the key. */
  memberSet(key: Bytes): MemberSet<V, In>;
  memberSet(key: Bytes, options?: AsBuffers): MemberSet<unknown, unknown> {
    return new MemberSet(this.#runner, placeOf('memberSet', this.scope, key, options));
  }

  /** Returns the sorted set at the key, with buffers for its contents. */
  sortedSet(key: Bytes, options: AsBuffers): SortedSet<Buffer>;
  /** Returns the sorted set at the key. */
  sortedSet(key: Bytes): SortedSet<V, In>;
  sortedSet(key: Bytes, options?: AsBuffers): SortedSet<unknown, unknown> {
    return new SortedSet(this.#runner, placeOf('sortedSet', this.scope, key, options));
  }

  /** Returns the counter at the key. Counters are decimal text in every encoding. */
  counter(key: Bytes): Counter {
    return new Counter(this.#runner, placeOf('counter', this.scope, key));
  }
}
