/** Commands that choose the protocol, authenticate, and reset or close a connection. */
import { setTimeout as sleep } from 'node:timers/promises';
import { SYNTAX_ERROR, rejectWith } from '../../store/errors.ts';
import { parseInteger } from '../../store/base/integer.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import type { Login } from '../access/login-queue.ts';
import { ERRORS, errorText } from '../errors.ts';
import { isPlainName, PLAIN_NAME_ERROR } from './client.ts';
import { localCommands, withDefaults } from './container.ts';
import { REDIS_VERSION } from '../../store/base/redis-version.ts';
import { modeOf, PROXY_IS_PRIMARY } from './replication.ts';
import { writeValue } from './reply-value.ts';

export const WRONG_PASSWORD = 'WRONGPASS invalid username-password pair or user is disabled.';
export const HELLO_NEEDS_AUTH =
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time';
const NO_PASSWORD_SET =
  'ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?';

const shared = {
  consistency: 'node',
  early: true,
  flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
  complexity: 'O(1)',
} as const;

const specs = withDefaults(shared, [
  {
    name: 'hello',
    arity: -1,
    usage: '[<protover> [AUTH <username> <password>] [SETNAME <clientname>]]',
    summary:
      'Chooses the protocol version and describes the server; options authenticate and name the connection',
    differs: PROXY_IS_PRIMARY,
    since: '6.0.0',
    consistency: 'cluster',
    awaitsLeader: true,
    isNodeOnly: (args) => args.length <= 2,
    run: hello,
  },
  {
    name: 'auth',
    arity: -2,
    usage: '[<username>] <password>',
    summary: 'Authenticates this connection; without a username, as the user default',
    since: '1.0.0',
    consistency: 'cluster',
    awaitsLeader: true,
    run(connection, args, reply) {
      if (args.length > 3) reply.error(SYNTAX_ERROR);
      else if (args.length === 2 && connection.port.users.default.rules.nopass) reply.error(NO_PASSWORD_SET);
      else {
        const [name = ''] = args;
        const [user = '', password = ''] = args.length === 2 ? ['default', args[1]] : args.slice(1);
        logIn(connection, [{ name: user, password }], reply, (writer) => {
          if (!connection.authenticate(user, password, name)) return WRONG_PASSWORD;
          writer.ok();
          return null;
        });
      }
    },
  },
  {
    name: 'quit',
    arity: -1,
    usage: '',
    summary: 'Closes the connection after its outstanding replies are sent',
    since: '1.0.0',
    run(connection, _args, reply) {
      reply.ok();
      connection.port.endSubscriptions(connection);
      connection.quit();
    },
  },
  {
    name: 'kvorum.link',
    arity: 3,
    usage: '<version> <gateway-id>',
    summary:
      'Turns a new connection into the link of a gateway, which carries the connections of its clients',
    since: '7.0.0',
    alone: true,
    run(connection, [, version = '', gatewayId = ''], reply) {
      const error = connection.becomeLink(version, gatewayId);
      if (error !== null) reply.error(error);
    },
  },
  {
    name: 'reset',
    consistency: 'cluster',
    unsubscribes: true,
    arity: 1,
    summary: 'Returns the connection to its initial state',
    since: '6.2.0',
    run(connection) {
      connection.reset();
      // Use the connection's current writer: the one from before the reset may have been muted by CLIENT
      // REPLY.
      connection.reply.simple('RESET');
    },
  },
]);

export const connectionCommands: readonly LocalCommand[] = localCommands('connection', specs);

/**
 * Runs `attempt` once all its logins have passed the login queue. `attempt` writes the reply or returns the
 * error, which is delayed after many wrong passwords from one address.
 */
function logIn(
  connection: ClientConnection,
  logins: readonly Login[],
  reply: ReplyWriter,
  attempt: (reply: ReplyWriter) => string | null,
): void {
  const { port, peerAddress } = connection;
  const host = peerAddress.slice(0, peerAddress.lastIndexOf(':'));
  const writeReply = (writer: ReplyWriter, waited: boolean): void => {
    const text = attempt(writer);
    if (text === null) return;
    const ms = text === WRONG_PASSWORD ? port.users.denialLogger.wrongPassword(host, 'a wrong password') : 0;
    if (ms === 0 || waited || connection.inTransaction) writer.error(text);
    else connection.later(sleep(ms, undefined, { ref: false }).then(() => (later) => later.error(text)));
  };
  const turns = logins.flatMap((login) => port.users.turn(host, login) ?? []);
  if (turns.length === 0) return writeReply(reply, false);
  // The reply to a transaction can't wait.
  if (connection.inTransaction) return reply.error(errorText(ERRORS.tooManyLogins));
  connection.later(
    Promise.all(turns).then(
      (had) => (later) =>
        had.includes(false) ? later.error(errorText(ERRORS.tooManyLogins)) : writeReply(later, true),
    ),
  );
}

type HelloOption =
  | ({ readonly kind: 'auth' } & Login)
  | { readonly kind: 'setname'; readonly name: string }
  | { readonly kind: 'invalid'; readonly error: string };

interface Hello {
  readonly protocol: 2 | 3;
  /** They may be repeated, and take effect in order until one fails. */
  readonly options: readonly HelloOption[];
}

/** Returns the error if the protocol version is invalid. `current`: the version of the connection. */
export function parseHello(args: readonly string[], current: 2 | 3): Hello | string {
  const protocol = args.length > 1 ? parseInteger(args[1] ?? '') : current;
  if (protocol === undefined) return 'ERR Protocol version is not an integer or out of range';
  if (protocol !== 2 && protocol !== 3) return 'NOPROTO unsupported protocol version';
  const options: HelloOption[] = [];
  for (let at = 2; at < args.length;) {
    const [option = '', name, password] = args.slice(at, at + 3);
    const kind = option.toLowerCase();
    if (kind === 'auth' && name !== undefined && password !== undefined)
      options.push({ kind, name, password });
    else if (kind === 'setname' && name !== undefined) options.push({ kind, name });
    else {
      options.push({ kind: 'invalid', error: `ERR Syntax error in HELLO option '${option}'` });
      break;
    }
    at += kind === 'auth' ? 3 : 2;
  }
  return { protocol, options };
}

function hello(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const request = parseHello(args, connection.protocol);
  if (typeof request === 'string') rejectWith(request);
  const logins = request.options.filter((option) => option.kind === 'auth');
  logIn(connection, logins, reply, (writer) => {
    const rejection = runOptions(connection, request, args[0] ?? '');
    if (rejection === null) greet(connection, request.protocol, writer);
    return rejection;
  });
}

function greet(connection: ClientConnection, protocol: 2 | 3, reply: ReplyWriter): void {
  connection.protocol = protocol;
  writeValue(reply, {
    server: 'redis',
    version: REDIS_VERSION,
    proto: protocol,
    id: connection.id,
    mode: modeOf(connection),
    role: connection.isPrimary ? 'master' : 'replica',
    modules: [],
  });
}

/** Runs AUTH and SETNAME. Returns the error if one fails or the client has not authenticated. */
function runOptions(connection: ClientConnection, { options }: Hello, command: string): string | null {
  for (const option of options) {
    if (option.kind === 'invalid') return option.error;
    const { name } = option;
    if (option.kind === 'auth') {
      if (!connection.authenticate(name, option.password, command)) return WRONG_PASSWORD;
      continue;
    }
    if (!isPlainName(name)) return PLAIN_NAME_ERROR;
    const error = connection.stateRejection(name.length - connection.name.length, 'the name');
    if (error !== null) return error;
    connection.name = name;
  }
  return connection.authenticated ? null : HELLO_NEEDS_AUTH;
}
