/**
 * Redis commands that do not apply to kvorum. Each replies with an error that gives the reason and an
 * alternative, rather than "unknown command"; COMMAND does not list them. If Redis has its own text for the
 * error, ours starts with that text.
 */
import type { LocalCommand } from './context.ts';
import { localCommands, type SubcommandSpec } from './container.ts';
import { LIMIT_ERRORS, limitMessage } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

const REPLICATION = 'kvorum replicates only between its own nodes, through its log';
const NO_REPLICAOF = limitMessage(NODE_LIMIT_ERRORS.replicaOf);
const FOR_DEVELOPERS = 'it is a tool for developers of Redis';
const SLOTS = 'slots move whole, with kvorum shard move or CLUSTER MIGRATION';

function unsupported(command: string, reason: string): string {
  return limitMessage(LIMIT_ERRORS.unsupported, command, reason);
}

/** `reason`: the text of the error, after `ERR`. */
function absent(name: string, since: string, reason: string): SubcommandSpec {
  return {
    name,
    arity: -2,
    consistency: 'node',
    flags: ['admin', 'noscript', 'loading', 'stale'],
    categories: ['admin', 'slow', 'dangerous'],
    summary: reason,
    since,
    complexity: 'O(1)',
    absent: true,
    run: (_connection, _args, reply) => reply.error(`ERR ${reason}`),
  };
}

/** `since`: the release of Redis that has added the command. */
function absentCommand(group: string, name: string, since: string, reason: string): readonly LocalCommand[] {
  return localCommands(group, [{ ...absent(name, since, reason), arity: -1 }]);
}

export const notApplicableCommands: readonly LocalCommand[] = [
  absentCommand(
    'server',
    'psync',
    '2.8.0',
    unsupported('PSYNC', `${REPLICATION}; to copy data, use redis-cli --rdb, kvorum backup or kvorum export`),
  ).map((command): LocalCommand => ({ ...command, databases: 'all' })),
  absentCommand('server', 'replicaof', '5.0.0', NO_REPLICAOF),
  absentCommand('server', 'slaveof', '1.0.0', NO_REPLICAOF),
  absentCommand(
    'generic',
    'migrate',
    '2.6.0',
    unsupported('MIGRATE', `${SLOTS}; to copy a key to another server, DUMP it here and RESTORE it there`),
  ),
  absentCommand('server', 'restore-asking', '3.0.0', unsupported('RESTORE-ASKING', `${SLOTS}; use RESTORE`)),
  absentCommand(
    'server',
    'debug',
    '1.0.0',
    'DEBUG command not allowed. OBJECT, MEMORY USAGE, CLIENT PAUSE, SLOWLOG and LATENCY cover its most common uses',
  ),
  absentCommand('hyperloglog', 'pfdebug', '2.8.9', unsupported('PFDEBUG', FOR_DEVELOPERS)),
  absentCommand('hyperloglog', 'pfselftest', '2.8.9', unsupported('PFSELFTEST', FOR_DEVELOPERS)),
  absentCommand('server', 'trimslots', '8.4.0', unsupported('TRIMSLOTS', SLOTS)),
].flat();

/** Subcommands of CLUSTER, by the reason in their error. */
const CLUSTER: Readonly<Record<string, readonly string[]>> = {
  [`slots can't be assigned: ${SLOTS}`]: [
    'addslots',
    'addslotsrange',
    'delslots',
    'delslotsrange',
    'flushslots',
    'setslot',
  ],
  [SLOTS]: ['syncslots'],
  'keys are not kept by slot; find them with CLUSTER GETKEYSINSLOT and remove them with DEL': ['flushslot'],
  "nodes join with 'kvorum serve --join' or 'kvorum cluster add'": ['meet'],
  "members are removed with 'kvorum cluster remove'": ['forget'],
  'the epoch is the term of the log, which elections count': ['bumpepoch', 'set-config-epoch'],
  'every member has all data, and the leader is elected; FAILOVER on the leader transfers leadership': [
    'replicate',
    'failover',
  ],
  'a node leaves its cluster with its data directory: remove it, then start it with an empty one': ['reset'],
};

export const notApplicableClusterSubcommands: readonly SubcommandSpec[] = Object.entries(CLUSTER).flatMap(
  ([reason, names]) =>
    names.map((name) => absent(name, '3.0.0', unsupported(`CLUSTER ${name.toUpperCase()}`, reason))),
);

const NO_MODULES =
  'MODULE command not allowed. Modules run only in Redis; Bloom filters and JSON are built in, and FUNCTION LOAD adds commands in Lua';

/** Subcommands of MODULE that load and unload. */
export const notApplicableModuleSubcommands: readonly SubcommandSpec[] = ['load', 'loadex', 'unload'].map(
  (name) => absent(name, '4.0.0', NO_MODULES),
);

export const notApplicableClientSubcommands: readonly SubcommandSpec[] = [
  absent(
    'import-source',
    '8.1.0',
    unsupported('CLIENT IMPORT-SOURCE', 'there is no import mode; use kvorum import'),
  ),
];
