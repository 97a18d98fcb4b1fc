/**
 * Maps Redis's save, failover and shutdown commands to their equivalents here: a snapshot, which compacts the
 * log; a leadership transfer; and a graceful stop, as with SIGTERM.
 */
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../../store/errors.ts';
import { clampInteger, parseInteger } from '../../store/base/integer.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import { container, localCommands } from './container.ts';
import { writeModules } from './modules.ts';
import { notApplicableModuleSubcommands } from './not-applicable.ts';

const administrative = {
  flags: ['admin', 'noscript', 'no_async_loading'],
} as const;

const NOT_SAVED =
  'ERR no snapshot was taken: see the server log of this node for the reason; the Raft log still holds every write';

export const operationCommands: readonly LocalCommand[] = [
  ...localCommands('server', [
    {
      ...administrative,
      name: 'save',
      consistency: 'cluster',
      arity: 1,
      flags: ['admin', 'noscript', 'no_async_loading', 'no_multi'],
      summary: 'Takes a snapshot of this node and returns when it is on disk; other clients are not blocked',
      differs: 'Does not block other commands.',
      since: '1.0.0',
      complexity: 'O(n) in the keys',
      alone: true,
      run: (connection) => connection.later(saved(connection)),
    },
    {
      ...administrative,
      name: 'bgsave',
      consistency: 'cluster',
      arity: -1,
      usage: '[SCHEDULE]',
      summary: 'Starts a snapshot of this node',
      differs: 'Takes the snapshot in small steps, without a fork. CANCEL is rejected.',
      since: '1.0.0',
      complexity: 'O(1)',
      run: saveInBackground,
    },
    {
      ...administrative,
      name: 'bgrewriteaof',
      consistency: 'cluster',
      arity: 1,
      summary: 'Starts a snapshot of this node, then removes the log before the snapshot',
      differs: 'Takes the snapshot in small steps, without a fork.',
      since: '1.0.0',
      complexity: 'O(1)',
      run({ port: { engine } }, _args, reply) {
        const { inProgress } = engine.snapshots;
        reply.simple(`Background append only file rewriting ${inProgress ? 'scheduled' : 'started'}`);
        void engine.takeSnapshot();
      },
    },
    {
      name: 'lastsave',
      consistency: 'node',
      arity: 1,
      flags: ['loading', 'stale', 'fast'],
      categories: ['admin', 'fast', 'dangerous'],
      summary: 'Returns the time of the last snapshot of this node, or of its start, in seconds since 1970',
      differs: 'Forgets snapshots from before the last start; returns the time of the start instead.',
      since: '1.0.0',
      complexity: 'O(1)',
      run: ({ port }, _args, reply) => reply.integer(port.engine.snapshots.lastAt),
    },
    {
      name: 'failover',
      actsOnNode: true,
      consistency: 'node',
      audit: 'operations',
      arity: -1,
      flags: ['admin', 'noscript', 'stale'],
      usage: '[TO <host> <port> [FORCE]] [ABORT] [TIMEOUT <milliseconds>]',
      summary: 'Transfers leadership to the voter at the given address, or to the most up-to-date voter',
      differs: 'Returns after leadership was transferred. TIMEOUT is accepted and has no effect.',
      since: '6.2.0',
      complexity: 'O(1)',
      alone: true,
      run: failOver,
    },
    {
      name: 'shutdown',
      actsOnNode: true,
      consistency: 'node',
      audit: 'operations',
      arity: -1,
      flags: ['admin', 'noscript', 'loading', 'stale', 'no_multi', 'allow_busy'],
      usage: '[NOSAVE|SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]',
      summary:
        'Transfers leadership, completes pending requests and stops this node; SAVE takes a snapshot first',
      differs:
        'Transfers leadership and completes pending requests first. Loses no data, even with NOSAVE. SAFE fails unless a majority of the voters remains.',
      since: '1.0.0',
      complexity: 'O(1), with SAVE O(n) in the keys',
      alone: true,
      run: shutDown,
    },
  ]),
  container(
    'server',
    {
      name: 'module',
      summary: 'Groups subcommands for modules',
      since: '4.0.0',
    },
    [
      {
        name: 'list',
        consistency: 'node',
        arity: 2,
        flags: ['admin', 'noscript'],
        summary: 'Returns the built-in modules.',
        differs:
          'Always `ReJSON` and `bf`. Of `bf`, only the `BF.*` commands exist. `HELLO` lists no modules.',
        since: '4.0.0',
        complexity: 'O(1)',
        run: (_session, _args, reply) => writeModules(reply),
      },
      ...notApplicableModuleSubcommands,
    ],
  ),
];

async function saved({ port }: ClientConnection): Promise<(reply: ReplyWriter) => void> {
  const ok = await port.engine.takeSnapshot();
  return (reply) => (ok ? reply.ok() : reply.error(NOT_SAVED));
}

function saveInBackground(
  { port: { engine } }: ClientConnection,
  args: readonly string[],
  reply: ReplyWriter,
): void {
  const scheduled = args.length === 2 && args[1]?.toLowerCase() === 'schedule';
  const { inProgress } = engine.snapshots;
  if (args.length === 2 && args[1]?.toLowerCase() === 'cancel')
    reply.error(
      inProgress
        ? "ERR a snapshot can't be cancelled: it keeps the log short, and blocks no client"
        : 'ERR Background saving is currently not in progress or scheduled',
    );
  else if (args.length > 1 && !scheduled) reply.error(SYNTAX_ERROR);
  else if (inProgress && !scheduled) reply.error('ERR Background save already in progress');
  else {
    reply.simple(inProgress ? 'Background saving scheduled' : 'Background saving started');
    void engine.takeSnapshot();
  }
}

// --- FAILOVER ----------------------------------------------------------------------------------------------

interface FailOver {
  target: { readonly host: string; readonly port: number } | null;
  timeout: boolean;
  force: boolean;
  abort: boolean;
}

function failOver(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const wanted = failOverOf(args);
  const { engine } = connection.port;
  if (typeof wanted === 'string') reply.error(wanted);
  else if (wanted.abort) reply.error('ERR No failover in progress.');
  else if (!engine.leading) reply.error('ERR FAILOVER is not valid when server is a replica.');
  else {
    const others = engine.status().members.filter(({ self, role }) => !self && role !== 'learner');
    const { target } = wanted;
    const found = others.find(
      ({ client }) =>
        client !== null &&
        client.host === target?.host &&
        [client.port, client.tlsPort].includes(target.port),
    );
    if (others.length === 0) reply.error('ERR FAILOVER requires connected replicas.');
    else if (engine.successor !== null) reply.error('ERR FAILOVER already in progress.');
    else if (wanted.force && (target === null || !wanted.timeout))
      reply.error('ERR FAILOVER with force option requires both a timeout and target HOST and IP.');
    else if (target !== null && found === undefined)
      reply.error('ERR FAILOVER target HOST and PORT is not a replica.');
    else {
      connection.later(
        engine
          .transfer(found?.id ?? null)
          .then(
            (ok) => (later) =>
              ok ? later.ok() : later.error('ERR no other node has taken leadership; this node still leads'),
          ),
      );
    }
  }
}

function failOverOf(args: readonly string[]): FailOver | string {
  const wanted: FailOver = { target: null, timeout: false, force: false, abort: false };
  for (let at = 1; at < args.length; at += 1) {
    const option = (args[at] ?? '').toLowerCase();
    const left = args.length - at - 1;
    if (option === 'timeout' && left > 0 && !wanted.timeout) {
      at += 1;
      const ms = parseInteger(args[at] ?? '');
      if (ms === undefined) return NOT_AN_INTEGER;
      if (ms <= 0) return 'ERR FAILOVER timeout must be greater than 0';
      wanted.timeout = true;
    } else if (option === 'abort' && args.length === 2) wanted.abort = true;
    else if (option === 'to' && left > 1 && wanted.target === null) {
      const port = parseInteger(args[at + 2] ?? '');
      if (port === undefined) return NOT_AN_INTEGER;
      wanted.target = { host: args[at + 1] ?? '', port: clampInteger(port) };
      at += 2;
    } else if (option === 'force' && !wanted.force) wanted.force = true;
    else return SYNTAX_ERROR;
  }
  return wanted;
}

// --- SHUTDOWN ----------------------------------------------------------------------------------------------

/**
 * NOW and FAILOVER have no effect: the node waits only for the next leader, and has no unsaved data to lose.
 */
const SHUTDOWN_OPTIONS: ReadonlySet<string> = new Set([
  'save',
  'nosave',
  'now',
  'force',
  'abort',
  'safe',
  'failover',
]);

const NOT_SAFE =
  'ERR Errors trying to SHUTDOWN. The other voters that this node reaches are not a majority; omit SAFE to stop it anyway';

function leavesMajority({ port }: ClientConnection): boolean {
  const voters = port.engine.status().members.filter(({ role }) => role !== 'learner');
  return 2 * voters.filter(({ self, connected }) => connected && !self).length > voters.length;
}

function shutDown(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const options = args.slice(1).map((option) => option.toLowerCase());
  const has = (option: string): boolean => options.includes(option);
  if (
    options.some((option) => !SHUTDOWN_OPTIONS.has(option)) ||
    (has('save') && has('nosave')) ||
    (has('abort') && options.length > 1)
  )
    reply.error(SYNTAX_ERROR);
  else if (has('abort')) reply.error('ERR No shutdown in progress.');
  else if (has('safe') && !has('force') && !leavesMajority(connection)) reply.error(NOT_SAFE);
  else if (!has('save')) connection.port.shutDown();
  else {
    connection.later(
      connection.port.engine.takeSnapshot().then((ok) => {
        if (ok) connection.port.shutDown();
        return (later) => {
          if (!ok) later.error('ERR Errors trying to SHUTDOWN. Check logs.');
        };
      }),
    );
  }
}
