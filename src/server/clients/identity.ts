/** The ACL user of a connection: authentication and permission checks. */
import type { CommandSpec, DataCommand } from '../../store/command.ts';
import type { Denial } from '../../store/acl/permissions.ts';
import { ClientWait } from '../abandonment/client-wait.ts';
import { type DeniedRequest, deniedRequestOf } from '../access/acl-log.ts';
import { credentialOf, NO_PASSWORD } from '../access/logins.ts';
import { denialText, permittedTo, type Requester } from '../access/permission.ts';
import type { User } from '../access/users.ts';
import { describeSession } from '../commands/client-list.ts';
import type { ClientIdentity, Request } from '../engine/request.ts';
import { Consistency } from './consistency.ts';
import type { PipelinedConnection } from './pipeline.ts';

export class Identity implements ClientIdentity, Requester {
  /** The user whose permissions the connection has. Only `#setUser` changes it. */
  user: User;
  /** Whether the client has authenticated, or was admitted without a password. */
  authenticated = false;
  /** What the client has logged in with: see `access/logins.ts`. */
  credential: string = NO_PASSWORD;
  readonly wait: ClientWait;
  readonly consistency: Consistency;
  readonly #connection: PipelinedConnection;
  /** Not null until it is confirmed that `default` needed no password when the client was admitted. */
  #pendingCheck: object | null = null;
  /** The credentials that the client authenticated with before this node had caught up. */
  #earlyCredentials: { readonly name: string; readonly password: string } | null = null;
  /** The user that the client's certificate names. */
  #certified: string | null = null;

  constructor(connection: PipelinedConnection) {
    this.#connection = connection;
    this.consistency = new Consistency(connection);
    this.wait = new ClientWait(connection.port.interruptions, () => connection.disconnect(), connection.link);
    this.user = connection.port.users.default;
    this.#admitAsDefault();
  }

  get remoteAddress(): string {
    return this.#connection.remoteAddress;
  }

  get name(): string {
    return this.#connection.name;
  }

  get noTouch(): boolean {
    return this.#connection.noTouch;
  }

  get isWatching(): boolean {
    return this.#connection.transaction.watchBytes > 0;
  }

  get replyBytes(): number {
    return this.#connection.replyBytes;
  }

  get userName(): string {
    return this.#connection.port.users.nameOf(this.user);
  }

  /** Whether the authentication is confirmed, or the user needs no password. */
  get known(): boolean {
    const { users } = this.#connection.port;
    return !this.mayNeedPassword || (users.open && this.user === users.default);
  }

  /** Whether it is unconfirmed that the client may go without a password. */
  get mayNeedPassword(): boolean {
    return this.#pendingCheck !== null || !this.authenticated;
  }

  /**
   * Admits the client as `default` if that user needs no password. A lagging node may have stale users, so it
   * checks again once it is up to date; requests that run before then rely on its local state. Once
   * confirmed, the client stays authenticated even if a password is set later, as in Redis.
   */
  #admitAsDefault(): void {
    const { users, engine } = this.#connection.port;
    const doubt = {};
    this.#pendingCheck = users.open ? doubt : null;
    this.authenticated = users.open && !users.isOpenInDoubt;
    if (!users.open) return;
    engine.whenFresh(() => {
      if (this.#pendingCheck !== doubt) return;
      this.#pendingCheck = null;
      this.authenticated = users.open;
    });
  }

  #setUser(user: User): void {
    this.#connection.port.byUser.move(this.user, user, this.#connection);
    this.user = user;
  }

  /** See `ClientConnection.authenticate`. */
  authenticate(name: string, password: string, command: string): boolean {
    const { port, transaction } = this.#connection;
    const user = port.users.authenticate(name, password);
    if (user === null) {
      const context = transaction.open ? 'multi' : 'toplevel';
      this.#logDenial({ reason: 'auth', context, object: command, user: name });
      return false;
    }
    this.authenticateAs(user, password);
    this.#earlyCredentials = port.engine.caughtUp ? null : { name, password };
    return true;
  }

  /** The password must have been checked. */
  authenticateAs(user: User, password: string | null): void {
    this.#setUser(user);
    this.credential = credentialOf(user, password, false);
    this.#pendingCheck = null;
    this.authenticated = true;
  }

  /**
   * Authenticates a new connection by its certificate. Its requests wait until the users are up to date, as
   * after AUTH.
   */
  authenticateByCertificate(name: string): void {
    this.#certified = name;
    this.consistency.whenReached('acknowledgedAfterElection', () => {
      this.reauthenticate();
      if (!this.authenticated)
        this.#logDenial({ reason: 'auth', context: 'toplevel', object: 'TLS', user: name });
    });
  }

  /**
   * Authenticates the client again against the current users: with its earlier credentials, otherwise as
   * `default`.
   */
  reauthenticate(): void {
    const { users } = this.#connection.port;
    const user =
      this.#earlyCredentials === null
        ? users.certified(this.#certified)
        : users.authenticate(this.#earlyCredentials.name, this.#earlyCredentials.password);
    this.credential =
      user === null ? NO_PASSWORD : credentialOf(user, this.#earlyCredentials?.password ?? null, true);
    this.#earlyCredentials = null;
    this.#pendingCheck = null;
    this.#setUser(user ?? users.default);
    if (user === null) this.#admitAsDefault();
    else this.authenticated = true;
  }

  /** Resets the authentication to that of a new connection. */
  reset(): void {
    this.#earlyCredentials = null;
    this.reauthenticate();
  }

  /**
   * Called when the user was deleted. `user` stays set: requests that are still to be forwarded carry its
   * name, so they can't get another user's permissions.
   */
  end(): void {
    this.#pendingCheck = null;
    this.authenticated = false;
  }

  /** Whether the client has yet to authenticate. */
  get needsAuthentication(): boolean {
    return !this.authenticated && !this.#connection.port.users.open;
  }

  // --- Permissions -----------------------------------------------------------------------------------------

  permitted(request: Request): Request {
    return permittedTo(this.known ? this.user : undefined, request, this);
  }

  follow(command: DataCommand): DataCommand {
    return this.#connection.tracker?.following(command) ?? command;
  }

  /**
   * Returns `null` if the user may run the command, otherwise the error. A denial is also recorded in ACL
   * LOG.
   */
  checkPermissions(command: CommandSpec, args: readonly string[], inTransaction: boolean): string | null {
    const denial = this.denialOf(command, args);
    if (denial === null) return null;
    this.noteDenial(denial, command, args, inTransaction);
    return denialText(this.user, command, denial);
  }

  denialOf(command: CommandSpec, args: readonly string[]): Denial | null {
    const { user } = this;
    return user.restricted ? user.permissions.check(command, args, this.#connection.nextDatabase) : null;
  }

  noteDenial(denial: Denial, command: CommandSpec, args: readonly string[], inTransaction: boolean): void {
    this.#logDenial(deniedRequestOf(denial, command, args, this.user.name, inTransaction));
  }

  #logDenial(denied: Omit<DeniedRequest, 'client'>): void {
    const { port } = this.#connection;
    port.aclLog.add({ ...denied, client: describeSession(this.#connection) }, port.monotonic());
  }

  /**
   * Whether the user's permissions allow all of the connection's subscriptions, and MONITOR if it is active.
   */
  get mayListen(): boolean {
    const { port, subscribed, monitors } = this.#connection;
    const { permissions } = this.user;
    const monitor = port.commands.get('monitor');
    return (
      [...subscribed.channels.keys(), ...subscribed.shards.keys()].every((channel) =>
        permissions.mayListen(channel, false),
      ) &&
      [...subscribed.patterns.keys()].every((pattern) => permissions.mayListen(pattern, true)) &&
      (!monitors || (monitor !== undefined && permissions.check(monitor, ['monitor'], 0) === null))
    );
  }
}
