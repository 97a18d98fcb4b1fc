/**
 * The permissions of users who run scripts. They are computed from the replicated users, so they are the same
 * on every node at the same log position.
 */
import type { CommandSpec } from '../command.ts';
import { Catalogue } from './catalogue.ts';
import { Permissions } from './permissions.ts';
import { UserRules } from './rules.ts';

/** Maximum number of users whose permissions are cached. A full cache is emptied. */
const CACHED_MAX = 1000;

export class ScriptPermissions {
  readonly #commands: () => Iterable<CommandSpec>;
  readonly #cache = new Map<string, { readonly kept: string | null; readonly permissions: Permissions }>();
  #catalogue: Catalogue | null = null;

  /** `commands`: returns all commands that scripts may call. Called once, at the first use. */
  constructor(commands: () => Iterable<CommandSpec>) {
    this.#commands = commands;
  }

  /**
   * Returns the user's permissions. `kept`: the user's stored rules, or null for a deleted user, who has
   * none.
   */
  of(user: string, kept: string | null): Permissions {
    const ready = this.#cache.get(user);
    if (ready !== undefined && ready.kept === kept) return ready.permissions;
    this.#catalogue ??= new Catalogue(this.#commands());
    const rules = kept === null ? new UserRules() : UserRules.decode(kept);
    const permissions = new Permissions(this.#catalogue, rules);
    if (this.#cache.size >= CACHED_MAX) this.#cache.clear();
    this.#cache.set(user, { kept, permissions });
    return permissions;
  }
}
