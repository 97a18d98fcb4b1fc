/**
 * Who may use the Sentinel port. Lookups need a login if the client port does, or with `--sentinel-password`.
 * The cluster's users may always log in.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DEFAULT_USER } from '../../store/acl/rules.ts';
import type { Login } from '../access/login-queue.ts';
import { credentialOf } from '../access/logins.ts';
import { denialText } from '../access/permission.ts';
import type { User } from '../access/users.ts';
import { WRONG_PASSWORD } from '../commands/connection.ts';
import { LEADER_WAIT_MS } from '../engine/engine.ts';
import { upToDate } from '../engine/read-round.ts';
import { clusterDown, ERRORS, errorText } from '../errors.ts';
import type { SentinelClient, SentinelContext } from './context.ts';

/** Resolves to the error reply, or to `null` if the client is now logged in. */
export async function logIn(client: SentinelClient, login: Login): Promise<string | null> {
  const { sentinel, host } = client;
  const turn = sentinel.users.turn(host, login);
  if ((await turn) === false) return errorText(ERRORS.tooManyLogins);
  const user = userOf(sentinel, login);
  if (user !== null) {
    client.user = user;
    client.credential = credentialOf(user, login.password, false);
    client.identify = () => userOf(sentinel, login);
    return null;
  }
  const ms = sentinel.users.denialLogger.wrongPassword(host, 'a wrong password at the Sentinel port');
  if (turn === null && ms > 0) await sleep(ms, undefined, { ref: false });
  return WRONG_PASSWORD;
}

function userOf({ users, passwordUser }: SentinelContext, { name, password }: Login): User | null {
  if (name === DEFAULT_USER && passwordUser?.admits(password) === true) return passwordUser;
  const user = users.authenticate(name, password);
  // Otherwise any password would do.
  return passwordUser !== null && user?.rules.nopass === true ? null : user;
}

export function mayLookUp(client: SentinelClient): boolean {
  const { users, passwordUser, hasOpenLookups } = client.sentinel;
  if (passwordUser === null && (hasOpenLookups || users.open)) return true;
  const user = (client.user ??= client.identify());
  return user !== null && (user === passwordUser || users.current(user) !== undefined);
}

/** A failover needs the Sentinel password, or the permission for FAILOVER. Resolves to the error reply. */
export async function failoverDenial(client: SentinelClient): Promise<string | null> {
  const { users, clientPort } = client.sentinel;
  const isFresh = await Promise.race([
    upToDate(clientPort.engine, 'lease'),
    sleep(LEADER_WAIT_MS, false, { ref: false }),
  ]);
  if (!isFresh) return clusterDown();
  // The login may have been checked against outdated users.
  const user = client.identify() ?? (users.open ? users.default : null);
  const command = clientPort.commands.get('failover');
  if (user === null || command === undefined) return errorText(ERRORS.noAuth);
  client.user = user;
  const denial = user.permissions.check(command, [command.name], 0);
  return denial && denialText(user, command, denial);
}
