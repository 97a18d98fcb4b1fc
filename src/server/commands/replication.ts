/** Commands about replication: ROLE, WAIT, and the mode commands of cluster clients. */
import { NOT_AN_INTEGER, rejectWith } from '../../store/errors.ts';
import { clampInteger, parseInteger } from '../../store/base/integer.ts';
import { NOTHING } from '../../store/commands/rows.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { CLUSTER_DISABLED } from '../../common/hidden-cluster.ts';
import { portFor } from '../reports/status.ts';
import type { LocalCommand, ClientConnection, ReplicaRequest } from './context.ts';
import { localCommands } from './container.ts';
import { writeValue } from './reply-value.ts';
import { limitText } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

export const PROXY_IS_PRIMARY =
  'A [proxy](../guides/clients.md#proxy-mode---proxy) reports itself as a master, and is not listed as a replica.';

/** Returns the kind of server that INFO and HELLO report. */
export function modeOf({ proxy }: Pick<ClientConnection, 'proxy'>): 'standalone' | 'cluster' {
  return proxy ? 'standalone' : 'cluster';
}

export const replicationCommands: readonly LocalCommand[] = [
  ...localCommands('server', [
    {
      name: 'role',
      consistency: 'node',
      early: true,
      arity: 1,
      flags: ['noscript', 'loading', 'stale', 'fast'],
      categories: ['admin', 'fast', 'dangerous'],
      summary: 'Returns the role of this node, and on a leader the offsets of its followers',
      differs: `Offsets are indexes in the log. ${PROXY_IS_PRIMARY}`,
      since: '2.8.12',
      complexity: 'O(n) in the nodes',
      run: role,
    },
  ]),
  ...localCommands('generic', [
    {
      name: 'wait',
      consistency: 'node',
      arity: 3,
      flags: [],
      categories: ['slow', 'connection'],
      usage: '<numreplicas> <timeout>',
      summary: 'Waits until the given number of other nodes have the writes of this connection on disk',
      differs: 'Counts the nodes that have the writes on disk. A majority always has them.',
      since: '3.0.0',
      complexity: 'O(1)',
      run: wait,
    },
    {
      name: 'waitaof',
      consistency: 'node',
      arity: 4,
      flags: [],
      categories: ['slow', 'connection'],
      usage: '<numlocal> <numreplicas> <timeout>',
      summary: 'Waits as WAIT does; also returns whether this node has the writes on its own disk',
      differs: 'Returns 1 for this node with `--fsync always`.',
      since: '7.2.0',
      complexity: 'O(1)',
      run: waitForLogs,
    },
  ]),
  ...localCommands('cluster', [
    {
      name: 'readonly',
      consistency: 'node',
      early: true,
      arity: 1,
      flags: ['loading', 'stale', 'fast'],
      categories: ['fast', 'connection'],
      summary: 'Lets this connection read from a follower; reads stay linearizable',
      differs: 'Redis may return stale data; see [Consistency](consistency.md#reads-on-followers).',
      since: '3.0.0',
      complexity: 'O(1)',
      run(connection, _args, reply) {
        connection.readsHere = true;
        reply.ok();
      },
    },
    {
      name: 'readwrite',
      consistency: 'node',
      early: true,
      arity: 1,
      flags: ['loading', 'stale', 'fast'],
      categories: ['fast', 'connection'],
      summary:
        'Ends reads from a follower on this connection, whether READONLY or --follower-reads allowed them',
      since: '3.0.0',
      complexity: 'O(1)',
      run(connection, _args, reply) {
        connection.readsHere = false;
        reply.ok();
      },
    },
    {
      name: 'asking',
      consistency: 'node',
      early: true,
      arity: 1,
      flags: ['fast'],
      categories: ['fast', 'connection'],
      summary: 'Returns OK for cluster clients',
      differs: NOTHING,
      since: '3.0.0',
      complexity: 'O(1)',
      run({ clusterEnabled }, _args, reply) {
        // READONLY and READWRITE have an effect without cluster mode, so they still work, as in Valkey.
        if (!clusterEnabled) rejectWith(CLUSTER_DISABLED);
        reply.ok();
      },
    },
  ]),
];

function role(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { engine } = connection.port;
  const status = engine.replication();
  if (engine.leading) {
    const others = status.members.filter(
      ({ id, self, client, connected }) =>
        !self && client !== null && connected && !engine.isAlwaysPrimary(id),
    );
    const followers = others.map(({ client, match }) => [
      client?.host ?? '',
      String(portFor(connection, client)),
      String(match ?? 0),
    ]);
    return writeValue(reply, ['master', status.commitIndex, followers]);
  }
  if (connection.isPrimary) return writeValue(reply, ['master', status.commitIndex, []]);
  const leader = engine.leaderAddress();
  const state = leader === null ? 'connect' : status.fetching ? 'sync' : 'connected';
  writeValue(reply, ['slave', leader?.host ?? '', portFor(connection, leader), state, status.appliedIndex]);
}

function wait(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const count = clampInteger(parseInteger(args[1] ?? '') ?? rejectWith(NOT_AN_INTEGER));
  const timeoutMs = timeoutOf(args[2]);
  connection.waitForReplicas(
    { count, needsLocal: false, timeoutMs, writeReply: (writer, have) => writer.integer(have) },
    reply,
  );
}

/** With `--fsync always`, a write is on this node's disk before the node acknowledges it. */
function waitForLogs(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const local = parseInteger(args[1] ?? '') ?? rejectWith(NOT_AN_INTEGER);
  if (local < 0 || local > 1) rejectWith('ERR value is out of range, value must between 0 and 1');
  const count = parseInteger(args[2] ?? '') ?? rejectWith(NOT_AN_INTEGER);
  if (count < 0) rejectWith('ERR value is out of range, must be positive');
  const timeoutMs = timeoutOf(args[3]);
  const always = connection.port.engine.status().fsync === 'always';
  if (local === 1 && !always)
    reply.error(
      'ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled. Start the node with --fsync always',
    );
  else if (local === 1 && !connection.port.engine.leading && !connection.proxy)
    reply.error(limitText(NODE_LIMIT_ERRORS.waitAtFollower));
  else {
    const writeReply: ReplicaRequest['writeReply'] = (writer, have, isLocal) =>
      writeValue(writer, [always && isLocal ? 1 : 0, have]);
    connection.waitForReplicas(
      { count: clampInteger(count), needsLocal: local === 1, timeoutMs, writeReply },
      reply,
    );
  }
}

/** Parses a timeout in ms, or rejects the command. */
function timeoutOf(text = ''): number {
  const ms = parseInteger(text) ?? rejectWith('ERR timeout is not an integer or out of range');
  return ms < 0 ? rejectWith('ERR timeout is negative') : clampInteger(ms);
}
