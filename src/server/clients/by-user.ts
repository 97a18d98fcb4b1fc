/** The open connections of each user, so that a change of one user costs nothing for those of the others. */
import type { User } from '../access/users.ts';

export class ByUser<T> {
  readonly #connections = new WeakMap<User, Set<T>>();

  add(user: User, connection: T): void {
    this.#connections.set(user, (this.#connections.get(user) ?? new Set<T>()).add(connection));
  }

  delete(user: User, connection: T): boolean {
    return this.#connections.get(user)?.delete(connection) === true;
  }

  /** Ignores a deleted connection: a login may end after its client has gone. */
  move(from: User, to: User, connection: T): void {
    if (from !== to && this.delete(from, connection)) this.add(to, connection);
  }

  of(user: User): T[] {
    return [...(this.#connections.get(user) ?? [])];
  }
}
