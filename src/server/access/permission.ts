/**
 * Checks permissions twice. The check when a request arrives makes most denials cheap. The check when the
 * request runs uses the state that it runs on: permissions may have been revoked in between, and a lagging
 * node knows only stale ones.
 *
 * ```
 *   a read        when it runs, on any node
 *   a write       by the leader, just before it is proposed
 *   a script      as a command, and each of its calls by every node, with the rules at that log position
 * ```
 *
 * A request that is forwarded to the leader carries the name of its user, and is checked there.
 */
import type { Denial } from '../../store/acl/permissions.ts';
import { sortDenialText, describeDenial } from '../../store/acl/permissions.ts';
import type { Call, CommandSpec, DataCommand } from '../../store/command.ts';
import { ifCommand, readOfCondition } from '../../store/commands/conditions.ts';
import { FOR_USER, needsUser, withUser } from '../../store/commands/on-behalf.ts';
import {
  deleteListedCommand,
  deletionResultCommand,
  listedKeysOf,
} from '../../store/commands/prefix-deletion.ts';
import { permitCommand, rejectedCall, rejectedCommand } from '../../store/commands/pure.ts';
import { slotsCommand } from '../../store/commands/shards.ts';
import { callOf, onBehalf } from '../../store/table.ts';
import { watchCommand } from '../../store/commands/transaction.ts';
import { messageCommand, prepareCommand } from '../../store/commands/two-phase-commit.ts';
import { rejectedWith, type Request } from '../engine/request.ts';
import { ERRORS, errorText } from '../errors.ts';
import type { User } from './users.ts';
import { databaseAfter, selectedCommand } from '../../store/commands/databases.ts';

/** The client that sent a request: records denials, and lets client-side caching track its commands. */
export interface Requester {
  noteDenial(denial: Denial, command: CommandSpec, args: readonly string[], inTransaction: boolean): void;
  follow?(command: DataCommand): DataCommand;
}

/** Internal commands whose permissions were already checked; they are being sent to another node. */
const ALREADY_CHECKED: ReadonlySet<string> = new Set([
  rejectedCommand.name,
  selectedCommand.name,
  FOR_USER.writing,
  FOR_USER.reading,
  slotsCommand.name,
  deletionResultCommand.name,
  prepareCommand.name,
  messageCommand.name,
]);

/**
 * Applies the user's current permissions to the request: denied commands are replaced by errors. `user`:
 * undefined when the client has not authenticated, or its user was deleted.
 */
export function permittedTo(user: User | undefined, request: Request, requester: Requester): Request {
  if (request.kind === 'text') return request;
  if (user === undefined) return rejectedWith(errorText(ERRORS.noAuth), request);
  if (!user.restricted && (request.kind !== 'command' || request.command.ofUser !== true))
    return withLeaseUser(user, request);
  let { database = 0 } = request;
  switch (request.kind) {
    case 'command': {
      const needed = permissionNeededFor(request);
      if (needed === null) return request;
      const { command, args } = needed;
      const denial = user.permissions.check(command, args, database);
      if (denial !== null) {
        requester.noteDenial(denial, command, args, false);
        return rejectedWith(denialText(user, command, denial), request);
      }
      const option = deniedOptionOfSort(user, request, database);
      if (option !== null) return rejectedWith(option, request);
      const call = onBehalfOf(user, request, requester);
      return call === request ? request : { ...request, ...call };
    }
    case 'transaction':
      if (request.calls.some(isCondition)) return permittedAsWhole(user, request, requester);
      return {
        ...request,
        calls: request.calls.map((call) =>
          permittedCall(user, call, requester, (database = databaseAfter(call, database))),
        ),
      };
    case 'watch': {
      const args = [watchCommand.name, ...request.keys];
      const denial = user.permissions.check(watchCommand, args, database);
      if (denial === null) return request;
      requester.noteDenial(denial, watchCommand, args, false);
      return rejectedWith(denialText(user, watchCommand, denial), request);
    }
  }
}

/** Adds the user's name to the calls that name a lease. */
function withLeaseUser({ name }: User, request: Request): Request {
  if (request.kind === 'command') {
    const args = withUser(request, name);
    return args === request.args ? request : { ...request, args };
  }
  if (request.kind !== 'transaction' || !request.calls.some(namesLease)) return request;
  return { ...request, calls: request.calls.map((call) => ({ ...call, args: withUser(call, name) })) };
}

function namesLease({ command, args }: Call): boolean {
  return (command.userAt?.(args) ?? 0) !== 0;
}

/** Whether the call's failure fails its whole transaction. SET does so only if it names a lease. */
export function hasPrecondition(call: Call): boolean {
  const { precondition, userAt } = call.command;
  return precondition !== undefined && (userAt === undefined || namesLease(call));
}

/** Whether the call decides if other calls of its transaction run. */
function isCondition(call: Call): boolean {
  const { name, controlsTransaction } = call.command;
  return (
    controlsTransaction === true ||
    name === prepareCommand.name ||
    name === permitCommand.name ||
    hasPrecondition(call)
  );
}

/**
 * A transaction with conditions or guards runs only if all of it is allowed, because dropping a condition
 * would be unsafe. So does a shard's part of a request across shards, which could otherwise apply half of a
 * command.
 */
function permittedAsWhole(
  user: User,
  request: Request & { kind: 'transaction' },
  requester: Requester,
): Request {
  let { database = 0 } = request;
  for (const [at, call] of request.calls.entries()) {
    database = databaseAfter(call, database);
    if (request.calls[at - 1]?.command === permitCommand) continue;
    const needed = permissionNeededFor(call);
    const denial = needed === null ? null : user.permissions.check(needed.command, needed.args, database);
    if (needed !== null && denial !== null) {
      requester.noteDenial(denial, needed.command, needed.args, true);
      return rejectedWith(denialText(user, needed.command, denial), request);
    }
    const option = deniedOptionOfSort(user, call, database);
    if (option !== null) return rejectedWith(option, request);
  }
  return { ...request, calls: request.calls.map((call) => onBehalfOf(user, call, requester)) };
}

/**
 * Returns the call against which the user's permissions are checked for `call`; `null` if no check is needed.
 */
export function permissionNeededFor(call: Call): Call | null {
  const { command, args } = call;
  if (command === ifCommand) return callOf(readOfCondition(args));
  if (command === permitCommand) return callOf(args.slice(1));
  if (command === deleteListedCommand) return callOf(['del', ...listedKeysOf(args)]);
  return command.controlsTransaction === true || ALREADY_CHECKED.has(command.name) ? null : call;
}

/** Returns a call of a transaction, or its error. The other calls still run. */
function permittedCall(user: User, call: Call, requester: Requester, database: number): Call {
  const { command, args } = call;
  if (ALREADY_CHECKED.has(command.name)) return call;
  const denial = user.permissions.check(command, args, database);
  if (denial !== null) {
    requester.noteDenial(denial, command, args, true);
    return rejectedCall(lateDenialText(denial));
  }
  const option = deniedOptionOfSort(user, call, database);
  return option === null ? onBehalfOf(user, call, requester) : rejectedCall(option);
}

/** Returns the error of a SORT that would read keys which the user may not read. */
function deniedOptionOfSort(user: User, { command, args }: Call, database: number): string | null {
  const option = user.permissions.deniedOptionOfSort(command, args, database);
  return option === null ? null : sortDenialText(option);
}

/**
 * Returns the call as it goes to the log or to the store. If the result depends on the user, the call carries
 * the user's name.
 */
function onBehalfOf(user: User, call: Call, requester: Requester): Call {
  const { command, args } = call;
  if (namesLease(call)) return { command, args: withUser(call, user.name) };
  if (!needsUser(command, user.restricted)) return call;
  const outer = command.write ? onBehalf.writing : onBehalf.reading;
  return { command: requester.follow?.(outer) ?? outer, args: [outer.name, user.name, ...args] };
}

/** Returns the error reply for a request that the user may not run. */
export function denialText(user: User, command: CommandSpec, { reason }: Denial): string {
  return `NOPERM ${describeDenial(reason, user.name, command.name)}`;
}

/** Returns the error reply for a request that was still allowed when it was queued. */
function lateDenialText({ reason }: Denial): string {
  const why = {
    command: 'no permission to execute the command or subcommand',
    database: 'no permission to access the database',
    key: 'no permission to touch the specified keys',
    channel: 'no permission to access one of the channels used as arguments',
  }[reason];
  return `NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: ${why}`;
}
