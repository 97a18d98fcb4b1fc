/**
 * CLUSTER: reports one shard that holds all slots, with the leader as its master, in the form that cluster
 * clients expect. The answers come without a leader, too, or clients could not even begin: the node asked
 * then stands in for the master, and answers later commands with CLUSTERDOWN. Only a node that can name no
 * other member sends clients on at once.
 */
import { NOTHING } from '../../store/commands/rows.ts';
import { refuse } from '../../store/errors.ts';
import { createHash } from 'node:crypto';
import type { ReplyWriter } from '../../store/reply.ts';
import { portOf } from '../config.ts';
import { type MemberStatus, type NodeStatus, portFor } from '../status.ts';
import { clusterDown } from '../errors.ts';
import type { LocalCommand, PortContext, ClientConnection } from './context.ts';
import { keySlot, SLOTS } from './slot.ts';
import { clusterKeyCommands } from './cluster-keys.ts';
import { container } from './container.ts';
import { notApplicableClusterSubcommands } from './not-applicable.ts';

const shared = {
  flags: ['stale'],
  complexity: 'O(n) in the nodes',
  since: '3.0.0',
} as const;

const administrative = {
  flags: ['admin', 'stale'],
} as const;

export const clusterCommands: readonly LocalCommand[] = [
  container(
    'cluster',
    {
      name: 'cluster',
      early: true,
      summary: 'Groups subcommands of Redis Cluster',
      since: '3.0.0',
    },
    [
      {
        ...shared,
        name: 'slots',
        early: true,
        arity: 2,
        summary: 'Returns which nodes serve which slots.',
        differs: 'One shard has all slots; the leader is its master.',
        run: slots,
      },
      {
        ...shared,
        name: 'shards',
        early: true,
        arity: 2,
        summary: 'Lists the shards with their slots and nodes.',
        differs: 'One shard has all slots; the leader is its master.',
        since: '7.0.0',
        run: shards,
      },
      {
        ...shared,
        name: 'nodes',
        early: true,
        arity: 2,
        summary: 'Lists the nodes, one per line.',
        differs: 'One shard has all slots; the leader is its master.',
        run: (connection, _args, reply) => reply.verbatim('txt', nodes(connection)),
      },
      {
        ...shared,
        name: 'info',
        early: true,
        arity: 2,
        summary: 'Returns the state of the cluster as this node sees it.',
        run: (connection, _args, reply) => reply.verbatim('txt', info(connection.port)),
      },
      {
        ...shared,
        name: 'myid',
        early: true,
        arity: 2,
        summary: 'Returns the ID of this node.',
        complexity: 'O(1)',
        run: (connection, _args, reply) => reply.bulk(nodeName(connection.port.engine.status().id)),
      },
      {
        ...shared,
        name: 'myshardid',
        arity: 2,
        summary: 'Returns the ID of the shard, which is the same on all nodes.',
        since: '7.2.0',
        complexity: 'O(1)',
        run: ({ port }, _args, reply) => reply.bulk(nodeName(`shard ${port.engine.status().clusterId}`)),
      },
      {
        ...shared,
        name: 'keyslot',
        early: true,
        usage: '<key>',
        arity: 3,
        summary: 'Returns the slot of a key.',
        complexity: 'O(n) in the length of the key',
        run: (_session, args, reply) => reply.integer(keySlot(args[2] ?? '')),
      },
      {
        ...shared,
        ...administrative,
        name: 'replicas',
        usage: '<node-id>',
        arity: 3,
        summary: 'Lists the followers of the given node, one per line.',
        since: '5.0.0',
        run: replicas,
      },
      {
        ...shared,
        ...administrative,
        name: 'slaves',
        usage: '<node-id>',
        arity: 3,
        summary: 'Lists the followers of the given node; old name of CLUSTER REPLICAS.',
        run: replicas,
      },
      {
        ...shared,
        ...administrative,
        name: 'count-failure-reports',
        usage: '<node-id>',
        arity: 3,
        summary: 'Returns 0: nodes do not report failures of others, they elect a leader.',
        differs: 'Always 0.',
        run(connection, args, reply) {
          const id = args[2] ?? '';
          const known = reachable(connection, connection.port.engine.status()).some(
            ({ name }) => name === id,
          );
          if (known) reply.integer(0);
          else reply.error(`ERR Unknown node ${id}`);
        },
      },
      {
        ...shared,
        name: 'links',
        early: true,
        arity: 2,
        summary: 'Lists the connections of this node to other nodes.',
        since: '7.0.0',
        run: links,
      },
      {
        ...shared,
        ...administrative,
        name: 'saveconfig',
        flags: ['admin', 'stale', 'no_async_loading'],
        arity: 2,
        summary: 'Returns OK: the members of the cluster are in the log.',
        differs: NOTHING,
        complexity: 'O(1)',
        run: (_session, _args, reply) => reply.ok(),
      },
      ...notApplicableClusterSubcommands,
    ],
    clusterKeyCommands,
  ),
];

/** Returns a node id in the form of Redis's: 40 hexadecimal digits. */
export function nodeName(id: string): string {
  return createHash('sha1').update(id).digest('hex');
}

/** A node as clients can reach it. */
interface Reachable {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly head: boolean;
  readonly member: MemberStatus;
}

/** Returns the nodes whose client address is known, first the one that stands for the leader. */
function reachable(connection: ClientConnection, status: NodeStatus): Reachable[] {
  const { engine } = connection.port;
  const leader = engine.leaderAddress()?.id ?? null;
  const head = status.members.find(({ id, self }) => (leader === null ? self : id === leader));
  return status.members
    .flatMap((member): Reachable[] =>
      member.client === null
        ? []
        : [
            {
              ...addressOf(connection, member, member.client),
              port: portFor(connection, member.client),
              name: nodeName(member.id),
              head: member === head,
              member,
            },
          ],
    )
    .sort((a, b) => Number(b.head) - Number(a.head));
}

/** Returns a node's client address. If this node listens on every address, the one the client came by. */
function addressOf(
  { localAddress }: ClientConnection,
  { self }: MemberStatus,
  client: NonNullable<MemberStatus['client']>,
): NonNullable<MemberStatus['client']> {
  if (!self || (client.host !== '0.0.0.0' && client.host !== '::')) return client;
  const host = localAddress.slice(0, localAddress.lastIndexOf(':'));
  return { host: host.replace(/^::ffff:/, ''), port: client.port };
}

/**
 * Leaves out nodes that are down, as Redis does: some clients wait until each node named here answers. A node
 * that knows no leader can't tell which nodes are down. It names all, because clients forget the nodes that
 * it leaves out, and then have nobody else to ask.
 */
function slots(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { engine } = connection.port;
  const status = engine.status();
  const cutOff = engine.leaderAddress() === null;
  const known = reachable(connection, status);
  if (cutOff && knowsNobody(status, known)) refuse(clusterDown(status.state));
  const nodes = known.filter(({ head, member }) => cutOff || head || member.connected);
  reply.array(1);
  reply.array(2 + nodes.length);
  reply.integer(0);
  reply.integer(SLOTS - 1);
  for (const { name, host, port } of nodes) {
    reply.array(4);
    reply.bulk(host);
    reply.integer(port);
    reply.bulk(name);
    reply.map(0);
  }
}

/** Whether the node knows only itself, though not alone. After an error clients ask the next node. */
function knowsNobody({ members }: NodeStatus, known: readonly Reachable[]): boolean {
  return members.length !== 1 && known.every(({ member }) => member.self);
}

function shards(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const { engine } = connection.port;
  const status = engine.status();
  const nodes = reachable(connection, status);
  if (engine.leaderAddress() === null && knowsNobody(status, nodes)) refuse(clusterDown(status.state));
  reply.array(1);
  reply.map(2);
  reply.bulk('slots');
  reply.array(2);
  reply.integer(0);
  reply.integer(SLOTS - 1);
  reply.bulk('nodes');
  reply.array(nodes.length);
  for (const { name, host, port, head, member } of nodes) {
    reply.map(connection.secure ? 8 : 7);
    writeText(reply, 'id', name);
    writeNumber(reply, 'port', port);
    // Some clients with TLS read the one field, some the other.
    if (connection.secure) writeNumber(reply, 'tls-port', port);
    writeText(reply, 'ip', host);
    writeText(reply, 'endpoint', host);
    writeText(reply, 'role', head ? 'master' : 'replica');
    writeNumber(reply, 'replication-offset', member.self ? status.appliedIndex : (member.match ?? 0));
    writeText(reply, 'health', member.connected ? 'online' : 'fail');
  }
}

/**
 * Returns a line for each node:
 * `<id> <host:port@peer port> <flags> <master> <ping> <pong> <epoch> <link> <slots>`.
 * There are no pings; the epoch is the term.
 */
function nodes(connection: ClientConnection): string {
  const status = connection.port.engine.status();
  const all = reachable(connection, status);
  const head = all.find((node) => node.head);
  return all
    .map((node) => {
      const { member } = node;
      const peerPort = portOf(member.url);
      const role = node.head ? 'master' : 'slave';
      return [
        node.name,
        `${node.host}:${node.port}@${peerPort}`,
        member.self ? `myself,${role}` : member.connected ? role : `${role},fail?`,
        node.head ? '-' : (head?.name ?? '-'),
        0,
        0,
        status.term,
        member.connected ? 'connected' : 'disconnected',
        ...(node.head ? [`0-${SLOTS - 1}`] : []),
      ].join(' ');
    })
    .map((line) => `${line}\n`)
    .join('');
}

/** Writes the lines of the nodes that follow the one with the id. Only the leader has followers. */
function replicas(connection: ClientConnection, args: readonly string[], reply: ReplyWriter): void {
  const id = args[2] ?? '';
  const all = reachable(connection, connection.port.engine.status());
  const node = all.find(({ name }) => name === id);
  if (node === undefined) reply.error(`ERR Unknown node ${id}`);
  else if (!node.head) reply.error('ERR The specified node is not a master');
  else {
    const lines = nodes(connection).split('\n');
    const found = lines.filter((line) => line !== '' && !line.startsWith(id));
    reply.array(found.length);
    for (const line of found) reply.bulk(line);
  }
}

function links(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const others = reachable(connection, connection.port.engine.status()).filter(
    ({ member }) => !member.self && member.connected,
  );
  reply.array(others.length);
  for (const { name } of others) {
    reply.map(6);
    writeText(reply, 'direction', 'to');
    writeText(reply, 'node', name);
    writeNumber(reply, 'create-time', 0);
    writeText(reply, 'events', 'rw');
    writeNumber(reply, 'send-buffer-allocated', 0);
    writeNumber(reply, 'send-buffer-used', 0);
  }
}

function info({ engine }: PortContext): string {
  const status = engine.status();
  const up = engine.leaderAddress() !== null;
  const fields: [string, string | number][] = [
    ['cluster_state', up ? 'ok' : 'fail'],
    ['cluster_slots_assigned', SLOTS],
    ['cluster_slots_ok', up ? SLOTS : 0],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', up ? 0 : SLOTS],
    ['cluster_known_nodes', status.members.length],
    ['cluster_size', 1],
    ['cluster_current_epoch', status.term],
    ['cluster_my_epoch', status.term],
    ['cluster_stats_messages_sent', 0],
    ['cluster_stats_messages_received', 0],
    ['total_cluster_links_buffer_limit_exceeded', 0],
  ];
  return fields.map(([name, value]) => `${name}:${value}\r\n`).join('');
}

function writeText(reply: ReplyWriter, name: string, value: string): void {
  reply.bulk(name);
  reply.bulk(value);
}

function writeNumber(reply: ReplyWriter, name: string, value: number): void {
  reply.bulk(name);
  reply.integer(value);
}
