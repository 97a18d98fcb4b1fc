/** The prefix and the encoding that a view shares with its batches, transactions and collections. */
import { invalidArgument } from './arguments.ts';
import type { Codec } from './encoding.ts';

export interface Scope<V, In> {
  /** The same object for all scopes of one store. */
  readonly owner: object;
  /** A byte string. */
  readonly prefix: string;
  readonly codec: Codec<V, In>;
}

/** A store or a view. */
export interface Scoped<V, In> {
  readonly scope: Scope<V, In>;
}

/** Returns the scope of a view. Throws if the view belongs to a store other than `owner`. */
export function scopeOf<V, In>(view: Scoped<V, In>, owner: object): Scope<V, In> {
  if (view?.scope?.owner !== owner) throw invalidArgument('in', view, 'this store or one of its views');
  return view.scope;
}
