/** Transactions: reads and writes without other writes in between. */
import { toBuffer } from '../../store/base/bytes.ts';
import { callOf } from '../calls.ts';
import { checked, checkFunction, checkNoSurplus } from '../../common/arguments.ts';
import { showAs } from '../../common/shown.ts';
import { type Bytes, toStored } from '../../common/text.ts';
import { stringOf } from '../strings.ts';
import type { Argument, ExecuteOptions, Value } from '../../common/value.ts';
import { Keyed } from '../views/keyed.ts';
import { type Scope, type Scoped, scopeOf } from '../../common/scope.ts';
import type { Attempt } from './attempt.ts';
import { deleteOperation, keyedCall, putOperation } from './operation.ts';
import type { Transactions } from './transactions.ts';

/**
 * The store or view inside the function passed to `transaction()`. Reads include the transaction's own
 * writes, which are invisible outside until it commits. After the transaction has ended, all calls fail with
 * `CLOSED`.
 *
 * Writes to collections resolve immediately and need no `await`. If one fails, the whole transaction fails.
 */
export class Transaction<V = string, In = Bytes> extends Keyed<V, In> {
  readonly #all: Transactions;
  readonly #attempt: Attempt;

  static {
    showAs(this.prototype, (transaction) => ({
      writes: transaction.#attempt.operations.length,
      over: transaction.#attempt.over,
    }));
  }

  /** @internal Use `store.transaction()`. */
  constructor(all: Transactions, attempt: Attempt, scope: Scope<V, In>) {
    super(scope, {
      mode: 'sync',
      run: (args) => all.operate(attempt, callOf(args)),
      pages: (args) => attempt.pages(args) ?? [all.operate(attempt, callOf(args))],
      write: (work) => writeIn(attempt, work),
    });
    this.#all = all;
    this.#attempt = attempt;
  }

  /**
   * Returns the value of a string; `undefined` if the key does not exist. Throws a `CommandError` for other
   * types.
   */
  get(key: Bytes): V | undefined {
    const stored = this.#key(key);
    const found = this.#attempt.find(stored);
    return found && this.scope.codec.decode(stringOf(found.value), stored);
  }

  /** Returns the bytes of a string, otherwise like `get`. */
  getBuffer(key: Bytes): Buffer | undefined {
    const found = this.#attempt.find(this.#key(key));
    return found && toBuffer(stringOf(found.value));
  }

  /** Whether the key exists, with a value of any type. */
  has(key: Bytes): boolean {
    checkNoSurplus('has', arguments);
    return this.#attempt.find(this.#key(key)) !== undefined;
  }

  /**
   * Sets the key. `ttl`: time to live in milliseconds; 0: the entry never expires. Default: the store's
   * `defaultTtl`.
   */
  set(key: Bytes, value: In, options: { ttl?: number | undefined } = {}): void {
    const { ttl } = checked('set', options, ['ttl']);
    this.#all.operate(this.#attempt, putOperation(this.scope, key, value, ttl));
  }

  /** Deletes the key if it exists. */
  delete(key: Bytes): void {
    checkNoSurplus('delete', arguments);
    this.#all.operate(this.#attempt, deleteOperation(this.#key(key)));
  }

  /** Runs a command like `execute` of a `View`. All its keys count as read. */
  execute(args: readonly [string, ...Argument[]], options: ExecuteOptions = {}): Value {
    const { buffers = false } = checked('execute', options, ['buffers']);
    return this.#all.operate(this.#attempt, keyedCall(this.scope.prefix, args), buffers);
  }

  /** Returns the same transaction with the prefix and encoding of another view, or of the store. */
  in<W, WIn>(view: Scoped<W, WIn>): Transaction<W, WIn> {
    return new Transaction(this.#all, this.#attempt, scopeOf(view, this.scope.owner));
  }

  /**
   * Runs a nested transaction. When `run` returns, its writes become part of this transaction. If `run`
   * throws, only its own writes are dropped, and the promise rejects.
   */
  async transaction<T>(run: (transaction: Transaction<V, In>) => T | Promise<T>): Promise<T> {
    checkFunction('transaction', run);
    checkNoSurplus('transaction', arguments);
    return this.#all.run(this.#attempt, (attempt) => run(new Transaction(this.#all, attempt, this.scope)));
  }

  #key(key: Bytes): string {
    return this.scope.prefix + toStored(key);
  }
}

function writeIn<T>(attempt: Attempt, work: () => T): Promise<T> {
  try {
    return Promise.resolve(work());
  } catch (error) {
    const rejection = Promise.reject(error);
    if (attempt.over) return rejection;
    // The promise of the transaction reports the error.
    attempt.failures.push(error);
    rejection.catch(() => undefined);
    return rejection;
  }
}
