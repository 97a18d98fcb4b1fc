/**
 * A case for each command that a node handles locally. The connection `x` sends the command. If the command
 * follows acknowledged writes, `y` first changes what it depends on, usually at another node.
 */
import type { LocalCommand } from '../../../src/server/commands/context.ts';
import { commandTable } from '../../../src/server/commands/table.ts';
import type { Send, View } from './conversation.ts';

export interface LocalCase {
  readonly steps: readonly Send[];
  readonly isExclusive: boolean;
}

/** The rows of all local commands and subcommands, except containers that need a subcommand. */
export const LOCAL_ROWS: readonly LocalCommand[] = [...new Set(commandTable.values())]
  .flatMap((row) => (row.kind === 'local' ? [row, ...(row.subcommands ?? [])] : []))
  .filter((row) => row.kind === 'local')
  .filter((row) => row.subcommands === undefined || row.arity === -1);

/** The view of a reply that describes the server itself. */
export const typeOnly: View = (reply) => reply.charAt(0);

function only(pattern: RegExp): View {
  return (reply) => typeOnly(reply) + (reply.match(pattern)?.join() ?? '');
}

/** A request of `x`, unless it starts with the name of another connection, as in `y: PING`. */
type Line = string | readonly [string, View];

function caseOf(...lines: readonly Line[]): LocalCase {
  const steps = lines.map((line): Send => {
    const [, connection = 'x', request = ''] = /^(?:(\w): )?(.*)/.exec(
      typeof line === 'string' ? line : line[0],
    )!;
    return {
      kind: 'send',
      connection,
      request,
      topic: null,
      ...(typeof line !== 'string' && { view: line[1] }),
    };
  });
  return { steps, isExclusive: false };
}

function exclusive(...lines: readonly Line[]): LocalCase {
  return { ...caseOf(...lines), isExclusive: true };
}

const NEW_USER = 'y: ACL SETUSER %user on >secret +@all';
const LOGIN = 'AUTH %user secret';
const errorCode: View = (reply) => /^-\w+/.exec(reply)?.[0] ?? reply;
const clientState = only(/ (?:name|db|sub|psub|multi|user)=\S*/g);

function subscription(prefix: '' | 'P' | 'S', ...more: readonly string[]): LocalCase {
  const publish = `y: ${prefix === 'S' ? 'S' : ''}PUBLISH %local`;
  return caseOf(
    `${publish} early`,
    `${prefix}SUBSCRIBE %local`,
    `${publish} text`,
    ...more,
    `${publish} late`,
  );
}

function setting(): LocalCase {
  return exclusive(
    ...[7, 5].flatMap((value) => [
      `y: CONFIG SET maxmemory-samples ${value}`,
      'CONFIG GET maxmemory-samples',
    ]),
  );
}

const SCRIPTED: Readonly<Record<string, LocalCase>> = {
  auth: caseOf(NEW_USER, LOGIN),
  hello: caseOf(NEW_USER, [`HELLO 3 ${LOGIN}`, only(/"(?:proto|mode|role)" \S+/g)]),
  quit: subscription('', 'QUIT'),
  reset: subscription('', 'RESET'),
  subscribe: subscription(''),
  psubscribe: subscription('P'),
  ssubscribe: subscription('S'),
  unsubscribe: subscription('', 'UNSUBSCRIBE'),
  punsubscribe: subscription('P', 'PUNSUBSCRIBE'),
  sunsubscribe: subscription('S', 'SUNSUBSCRIBE'),
  'pubsub|channels': caseOf('y: SUBSCRIBE %local', 'PUBSUB CHANNELS %local*'),
  'pubsub|numsub': caseOf('y: SUBSCRIBE %local', 'PUBSUB NUMSUB %local'),
  'pubsub|numpat': exclusive('y: PSUBSCRIBE %local* %other*', 'X: PSUBSCRIBE %local*', 'PUBSUB NUMPAT'),
  'pubsub|shardchannels': caseOf('y: SSUBSCRIBE %local', 'PUBSUB SHARDCHANNELS %local*'),
  'pubsub|shardnumsub': caseOf('y: SSUBSCRIBE %local', 'PUBSUB SHARDNUMSUB %local'),
  'acl|setuser': caseOf(
    NEW_USER,
    LOGIN,
    'y: ACL SETUSER %user ~%local &%local',
    'GET %local',
    'y: ACL SETUSER %user resetkeys',
    ['GET %local', errorCode],
  ),
  'acl|deluser': caseOf(NEW_USER, 'ACL DELUSER %user', 'y: ACL GETUSER %user'),
  'acl|dryrun': caseOf(NEW_USER, 'ACL DRYRUN %user PING'),
  'acl|getuser': caseOf(NEW_USER, ['ACL GETUSER %user', only(/"passwords" \S+/)]),
  'acl|list': caseOf(NEW_USER, ['ACL LIST', only(/user %user on/)]),
  'acl|users': caseOf(NEW_USER, ['ACL USERS', only(/"%user"/)]),
  'acl|whoami': caseOf(NEW_USER, LOGIN, 'ACL WHOAMI'),
  'client|setname': caseOf('CLIENT SETNAME name', ['CLIENT INFO', clientState]),
  'client|getname': caseOf('CLIENT SETNAME name', 'CLIENT GETNAME'),
  'client|info': caseOf('SELECT 1', ['CLIENT INFO', clientState]),
  'client|list': caseOf('X: SUBSCRIBE %local', ['CLIENT LIST ID #X', clientState]),
  'client|kill': caseOf('BLPOP %local 0', 'X: CLIENT KILL ID #x', 'y: RPUSH %local job', 'y: LLEN %local'),
  'client|unblock': caseOf('BLPOP %local 0', 'X: CLIENT UNBLOCK #x', 'y: RPUSH %local job', 'LLEN %local'),
  'client|pause': exclusive('CLIENT PAUSE 10 WRITE', 'X: SET %local 1', 'GET %local'),
  'client|reply': caseOf('CLIENT REPLY OFF; INCR %local; CLIENT REPLY ON', 'y: GET %local'),
  'client|tracking': exclusive(
    'X: SUBSCRIBE __redis__:invalidate',
    'y: SET %local 1',
    'RESET; CLIENT TRACKING ON REDIRECT #X',
    'GET %local',
    'y: SET %local 2',
    'X: PING',
    'y: FLUSHALL',
    'X: PING',
  ),
  'client|caching': caseOf('CLIENT TRACKING ON OPTIN', 'CLIENT CACHING YES; GET %local', 'y: SET %local 1'),
  'client|trackinginfo': caseOf('CLIENT TRACKING ON BCAST PREFIX %local', 'CLIENT TRACKINGINFO'),
  'config|get': setting(),
  'config|set': setting(),
  info: exclusive('SET %local 1', ['INFO keyspace', only(/db0:keys=\d+/)], 'y: DEL %local', [
    'INFO keyspace',
    only(/db0:keys=\d+/),
  ]),
  wait: caseOf('SET %local 1', ['WAIT 0 1', typeOnly]),
};

/** Requests that need no preparation, and get the same reply. */
const SAME_REPLY = `ASKING, READONLY, READWRITE, CLIENT GETREDIR, CLIENT SETINFO LIB-NAME name,
  CLIENT UNPAUSE, CLIENT CAPA other, CLIENT NO-EVICT ON, CLIENT NO-TOUCH ON, COMMAND GETKEYS GET key,
  COMMAND GETKEYSANDFLAGS GET key, COMMAND LIST FILTERBY PATTERN getdel, CONFIG RESETSTAT, LATENCY HISTORY none,
  LATENCY RESET none, LATENCY GRAPH none, MEMORY PURGE, SLOWLOG RESET, REPLCONF CAPA eof, ACL LOG RESET`;

/** Requests whose replies describe the server. */
const SAME_TYPE = `ACL CAT, ACL GENPASS, CLIENT ID, COMMAND, COMMAND COUNT, COMMAND INFO get, COMMAND DOCS get, LASTSAVE,
  LATENCY LATEST, LATENCY DOCTOR, LATENCY HISTOGRAM get, MEMORY STATS, MEMORY DOCTOR, MEMORY MALLOC-STATS, MODULE LIST,
  ROLE, SLOWLOG GET, SLOWLOG LEN, COMMANDLOG GET 1 slow, COMMANDLOG LEN slow, COMMANDLOG RESET slow, WAITAOF 0 0 1,
  KVORUM.SESSION RESUME 1 1, KVORUM.LINK 0 none, HOTKEYS GET, HOTKEYS STOP, HOTKEYS RESET`;

/**
 * These would disturb the other conversations, or need files. Their cases only check that a bad call fails.
 */
const REJECTED = `ACL LOAD, ACL SAVE, BGREWRITEAOF, BGSAVE, CONFIG REWRITE, FAILOVER, HOTKEYS START, MONITOR, SAVE,
  SHUTDOWN, SYNC`;

function caseFor({ name, arity, absent }: LocalCommand): LocalCase | undefined {
  const command = name.toUpperCase().replace('|', ' ');
  const find = (list: string): string | undefined =>
    list
      .split(/,\s+/)
      .find((request) => request === command || (name !== 'command' && request.startsWith(`${command} `)));
  const [same, similar] = [find(SAME_REPLY), find(SAME_TYPE)];
  if (same !== undefined) return caseOf(same);
  if (similar !== undefined) return caseOf([similar, typeOnly]);
  if (absent === true || find(REJECTED) !== undefined) return caseOf([`${command} invalid`, errorCode]);
  if (name.startsWith('cluster|')) return caseOf(command + ' 1'.repeat(Math.abs(arity) - 2));
  return name.endsWith('|help') ? caseOf([command, typeOnly]) : SCRIPTED[name];
}

/** By the name of the row. */
export const LOCAL_CASES: ReadonlyMap<string, LocalCase> = new Map(
  LOCAL_ROWS.flatMap((row) => {
    const found = caseFor(row);
    return found === undefined ? [] : [[row.name, found] as const];
  }),
);
