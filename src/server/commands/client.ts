/**
 * CLIENT: configures the connections of this node, and closes, pauses or unblocks them. All of this affects
 * only the client port of one node; nothing is replicated. CLIENT LIST is in `client-list.ts`.
 */
import { setImmediate as endOfTurn } from 'node:timers/promises';
import { NOT_AN_INTEGER, SYNTAX_ERROR, rejectWith, wrongSubcommand } from '../../store/errors.ts';
import { parseInteger } from '../../store/base/integer.ts';
import { ONE_NODE } from '../../store/commands/rows.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { type Ending, TIMED_OUT, UNBLOCKED } from '../engine/blocking/blocked-clients.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import { trackingSubcommands } from './client-tracking.ts';
import { container, withDefaults } from './container.ts';
import { announce, clientsOf, FILTER_USAGE, matching } from './client-filters.ts';
import { describeSession, listClients, prefetchClients } from './client-list.ts';
import { needMemory } from './need-memory.ts';
import { notApplicableClientSubcommands } from './not-applicable.ts';

export const PLAIN_NAME_ERROR = 'ERR Client names cannot contain spaces, newlines or special characters.';

/** Whether CLIENT LIST can show the name: visible ASCII without spaces. */
export function isPlainName(name: string): boolean {
  return /^[!-~]*$/.test(name);
}

const shared = {
  consistency: 'node',
  flags: ['noscript', 'loading', 'stale'],
  complexity: 'O(1)',
} as const;

const administrative = {
  flags: ['admin', 'noscript', 'loading', 'stale'],
} as const;

export const clientCommands: readonly LocalCommand[] = [
  container(
    'connection',
    {
      name: 'client',
      early: true,
      summary: 'Groups subcommands that manage client connections',
      since: '2.4.0',
    },
    [
      ...withDefaults(shared, [
        {
          name: 'id',
          early: true,
          arity: 2,
          summary: 'Returns the ID of this connection.',
          since: '5.0.0',
          run: (connection, _args, reply) => reply.integer(connection.id),
        },
        {
          name: 'setname',
          early: true,
          usage: '<connection-name>',
          arity: 3,
          summary: 'Names this connection; an empty name removes the name.',
          since: '2.6.9',
          run(connection, args, reply) {
            const name = args[2] ?? '';
            if (!isPlainName(name)) rejectWith(PLAIN_NAME_ERROR);
            needMemory(connection, name.length - connection.name.length, 'the name');
            connection.name = name;
            reply.ok();
          },
        },
        {
          name: 'getname',
          early: true,
          arity: 2,
          summary: 'Returns the name of this connection.',
          since: '2.6.9',
          run: (connection, _args, reply) => reply.bulk(connection.name === '' ? null : connection.name),
        },
        {
          name: 'setinfo',
          early: true,
          usage: '(LIB-NAME <name>|LIB-VER <version>)',
          arity: 4,
          summary: 'Sets the name or the version of the client library of this connection.',
          since: '7.2.0',
          run: setInfo,
        },
        {
          ...administrative,
          name: 'list',
          usage: `[${FILTER_USAGE} ...]`,
          arity: -2,
          summary:
            'Lists the connections that match all given filters, one per line; NOT- before a filter negates it.',
          differs:
            'Covers this node, and with --cluster-enabled no also the [named clients of its shard](../guides/clients.md#listing-clients). Fields for buffers that do not exist here are 0.',
          since: '2.4.0',
          complexity: 'O(n) in the connections',
          prefetch: prefetchClients,
          run: listClients,
        },
        {
          name: 'info',
          early: true,
          arity: 2,
          summary: 'Describes this connection, as a line of CLIENT LIST.',
          since: '6.2.0',
          run: (connection, _args, reply) => reply.verbatim('txt', `${describeSession(connection)}\n`),
        },
        {
          ...administrative,
          name: 'kill',
          actsOnNode: true,
          usage: `<ip:port>|(${FILTER_USAGE} ...)`,
          arity: -3,
          summary:
            'Closes the connections that match all given filters; spares this connection unless SKIPME is NO.',
          differs: ONE_NODE,
          since: '2.4.0',
          complexity: 'O(n) in the connections',
          run: kill,
        },
        {
          ...administrative,
          name: 'pause',
          actsOnNode: true,
          usage: '<timeout> [WRITE|ALL]',
          arity: -3,
          summary: 'Delays all commands of the clients of this node, or only their writes.',
          differs: `${ONE_NODE} Keys continue to expire. WRITE does not delay PFCOUNT.`,
          since: '3.0.0',
          run: pause,
        },
        {
          ...administrative,
          name: 'unpause',
          arity: 2,
          summary: 'Ends CLIENT PAUSE.',
          since: '6.2.0',
          complexity: 'O(n) in the connections',
          run(connection, _args, reply) {
            connection.port.unpause();
            reply.ok();
          },
        },
        {
          name: 'reply',
          early: true,
          usage: '(ON|OFF|SKIP)',
          arity: 3,
          summary: 'Turns the replies to this connection on or off, or skips the next reply.',
          since: '3.2.0',
          alone: true,
          run: setReplies,
        },
        {
          ...administrative,
          name: 'unblock',
          actsOnNode: true,
          usage: '<client-id> [TIMEOUT|ERROR]',
          arity: -3,
          summary: 'Unblocks a blocked client, as if its timeout had passed or with an error.',
          differs: `${ONE_NODE} It waits for a pop in flight, and replies 0 if that gets an element. In a transaction, or if the client is not reading its replies, it replies 1 without waiting.`,
          since: '5.0.0',
          // The client must first get the messages and entries that were acknowledged before.
          consistency: 'cluster',
          run: unblock,
        },
      ]),
      ...trackingSubcommands,
      ...notApplicableClientSubcommands,
      ...withDefaults(shared, [
        {
          name: 'capa',
          early: true,
          usage: '<capability> [<capability> ...]',
          arity: -3,
          summary: 'Announces what the client is capable of.',
          differs: 'Matters only to the filter CAPA: followers redirect with MOVED in any case.',
          since: '8.0.0',
          ofValkey: true,
          run(connection, args, reply) {
            announce(connection, args.slice(2));
            reply.ok();
          },
        },
      ]),
      {
        ...shared,
        ...administrative,
        name: 'no-evict',
        usage: '(ON|OFF)',
        arity: 3,
        summary: 'Chooses whether this connection may be closed when clients use too much memory.',
        differs: 'See [Clients](../guides/clients.md#what-clients-may-hold).',
        since: '7.0.0',
        run(connection, args, reply) {
          connection.noEvict = isOn(args);
          reply.ok();
        },
      },
      {
        ...shared,
        name: 'no-touch',
        usage: '(ON|OFF)',
        arity: 3,
        summary: 'Chooses whether the commands of this connection update the last use of keys.',
        since: '7.2.0',
        run(connection, args, reply) {
          connection.noTouch = isOn(args);
          reply.ok();
        },
      },
    ],
    [],
    ['connection'],
  ),
];

/** Returns whether the argument is ON. Rejects the command unless it is ON or OFF. */
function isOn(args: readonly string[]): boolean {
  const word = (args[2] ?? '').toLowerCase();
  return word === 'on' || word === 'off' ? word === 'on' : rejectWith(SYNTAX_ERROR);
}

function setInfo(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const [, , option = '', value = ''] = args;
  const attribute = option.toLowerCase();
  if (attribute !== 'lib-name' && attribute !== 'lib-ver') rejectWith(`ERR Unrecognized option '${option}'`);
  if (!isPlainName(value))
    rejectWith(`ERR ${attribute} cannot contain spaces, newlines or special characters.`);
  needMemory(connection, value.length, attribute);
  if (attribute === 'lib-name') connection.libraryName = value;
  else connection.libraryVersion = value;
  reply.ok();
}

function setReplies(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  switch ((args[2] ?? '').toLowerCase()) {
    case 'on':
      connection.muteReplies('none');
      // Use `connection.reply`: the `reply` argument may be the muted writer from before this command.
      connection.reply.ok();
      break;
    case 'off':
      connection.muteReplies('all');
      break;
    case 'skip':
      connection.muteReplies('next');
      break;
    default:
      reply.error(SYNTAX_ERROR);
  }
}

function pause(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const [, , timeout = '', what = 'all'] = args;
  const mode = what.toLowerCase();
  const ms = parseInteger(timeout);
  if (args.length > 4) reply.error(wrongSubcommand(args));
  else if (mode !== 'all' && mode !== 'write') reply.error('ERR CLIENT PAUSE mode must be WRITE or ALL');
  else if (ms === undefined) reply.error('ERR timeout is not an integer or out of range');
  else if (ms < 0) reply.error('ERR timeout is negative');
  else {
    reply.ok();
    connection.port.pause(mode === 'all' ? 'all' : 'writes', Number(ms));
  }
}

function unblock(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const [, , text = '', reason = 'timeout'] = args;
  const how = reason.toLowerCase();
  const id = parseInteger(text);
  if (args.length > 4) reply.error(wrongSubcommand(args));
  else if (how !== 'timeout' && how !== 'error')
    reply.error('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
  else if (id === undefined) reply.error(NOT_AN_INTEGER);
  else {
    const target = connection.port.connections.get(Number(id));
    const ending = how === 'timeout' ? TIMED_OUT : UNBLOCKED;
    if (target?.unblock(ending) === true)
      replyAfterWaits(connection, [target], reply, (later, isUnserved) => later.integer(Number(isUnserved)));
    else if (target === undefined || connection.inTransaction) reply.integer(0);
    else connection.later(unblockAfterTurn(target, ending));
  }
}

/** The sockets of one turn are read in any order: a BLPOP that came first may still be unread. */
async function unblockAfterTurn(
  target: ClientConnection,
  ending: Ending,
): Promise<(reply: ReplyWriter) => void> {
  await endOfTurn();
  const isUnblocked = target.unblock(ending) && ((await target.keyWait.whenEnded()) ?? true);
  return (reply) => reply.integer(Number(isUnblocked));
}

/** Replies when the waits of `ended` are over, also at the leader, so that no later write serves them. */
function replyAfterWaits(
  connection: ClientConnection,
  ended: readonly ClientConnection[],
  reply: ReplyWriter,
  write: (reply: ReplyWriter, areUnserved: boolean) => void,
): void {
  const pending = ended.flatMap(({ keyWait }) => keyWait.whenEnded() ?? []);
  if (pending.length === 0 || connection.inTransaction) write(reply, true);
  else
    connection.later(
      Promise.all(pending).then((results) => (later) => write(later, !results.includes(false))),
    );
}

// --- CLIENT KILL -------------------------------------------------------------------------------------------

function kill(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  if (args.length === 3) {
    const victim = clientsOf(connection.port).find(({ remoteAddress }) => remoteAddress === args[2]);
    if (victim === undefined) reply.error('ERR No such client');
    else {
      end(victim, connection);
      replyAfterWaits(connection, [victim], reply, (later) => later.ok());
    }
    return;
  }
  const victims = matching(connection, args, true);
  for (const victim of victims) end(victim, connection);
  replyAfterWaits(connection, victims, reply, (later) => later.integer(victims.length));
}

/** Closes a connection. The calling connection gets its reply first. */
function end(victim: ClientConnection, asking: ClientConnection): void {
  asking.port.endSubscriptions(victim);
  if (victim === asking) victim.quit();
  else victim.destroy();
}
