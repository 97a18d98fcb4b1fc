/**
 * CLUSTER: reports the shards in the form that cluster clients expect. It replies even without a leader, or
 * clients could not connect at all: the queried node then reports itself as the master, and replies to later
 * commands with CLUSTERDOWN. Only a node that can name no other member fails immediately, so that clients try
 * another node.
 */
import { NOTHING } from '../../store/commands/rows.ts';
import { rejectWith } from '../../store/errors.ts';
import type { ReplyWriter } from '../../store/reply.ts';
import { portOf } from '../addresses.ts';
import { CLUSTER_DISABLED, TOOL_NAME } from '../../common/hidden-cluster.ts';
import type { LocalCommand, ClientConnection } from './context.ts';
import { keySlot, SLOTS } from '../../store/slots/slot.ts';
import { clusterKeyCommands } from '../../store/commands/cluster-keys.ts';
import { countOf, rangesText } from '../../store/slots/ranges.ts';
import { type Group, groupsOf, mapOf, nodeName, type Reachable } from './cluster-map.ts';
import { clusterMoveCommands } from './cluster-moves.ts';
import { container, type SubcommandSpec, withDefaults } from './container.ts';
import { notApplicableClusterSubcommands } from './not-applicable.ts';
import { type ReplyFields, writeValue } from './reply-value.ts';

const shared = {
  consistency: 'node',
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
      ...withDefaults(shared, [
        {
          name: 'slots',
          early: true,
          arity: 2,
          summary: 'Returns which nodes serve which slots.',
          differs: 'The leader of a shard is its master.',
          run: slots,
        },
        {
          name: 'shards',
          early: true,
          arity: 2,
          summary: 'Lists the shards with their slots and nodes.',
          differs: 'The leader of a shard is its master.',
          since: '7.0.0',
          run: shards,
        },
        {
          name: 'nodes',
          early: true,
          arity: 2,
          summary: 'Lists the nodes, one per line.',
          differs: 'The leader of a shard is its master.',
          run: nodes,
        },
        {
          name: 'info',
          early: true,
          arity: 2,
          summary: 'Returns the state of the cluster as this node sees it.',
          run: (connection, _args, reply) => reply.verbatim('txt', info(connection)),
        },
        {
          name: 'myid',
          early: true,
          arity: 2,
          summary: 'Returns the ID of this node.',
          complexity: 'O(1)',
          run: ({ port }, _args, reply) =>
            reply.bulk(nodeName(port.engine.status().id, port.shards?.own.name)),
        },
        {
          name: 'myshardid',
          arity: 2,
          summary: 'Returns the ID of the shard, which is the same on all nodes.',
          since: '7.2.0',
          complexity: 'O(1)',
          run: ({ port }, _args, reply) => reply.bulk(nodeName(`shard ${port.engine.status().clusterId}`)),
        },
        {
          name: 'keyslot',
          early: true,
          usage: '<key>',
          arity: 3,
          summary: 'Returns the slot of a key.',
          complexity: 'O(n) in the length of the key',
          run: (_session, args, reply) => reply.integer(keySlot(args[2] ?? '')),
        },
        {
          ...administrative,
          name: 'replicas',
          usage: '<node-id>',
          arity: 3,
          summary: 'Lists the followers of the given node, one per line.',
          since: '5.0.0',
          run: replicas,
        },
        {
          ...administrative,
          name: 'slaves',
          usage: '<node-id>',
          arity: 3,
          summary: 'Lists the followers of the given node; old name of CLUSTER REPLICAS.',
          run: replicas,
        },
        {
          ...administrative,
          name: 'count-failure-reports',
          usage: '<node-id>',
          arity: 3,
          summary: 'Returns 0: nodes do not report failures of others, they elect a leader.',
          differs: 'Always 0.',
          run(connection, args, reply) {
            groupOfNode(connection, args[2] ?? '');
            reply.integer(0);
          },
        },
        {
          name: 'links',
          early: true,
          arity: 2,
          summary: 'Lists the connections of this node to other nodes.',
          since: '7.0.0',
          run: links,
        },
        {
          ...administrative,
          name: 'saveconfig',
          flags: ['admin', 'stale', 'no_async_loading'],
          arity: 2,
          summary: 'Returns OK: the members of the cluster are in the log.',
          differs: NOTHING,
          complexity: 'O(1)',
          run: (_session, _args, reply) => reply.ok(),
        },
      ]),
      ...clusterMoveCommands,
      ...notApplicableClusterSubcommands,
    ].map(unlessHidden),
    clusterKeyCommands,
  ),
];

/** Makes a subcommand fail with `--cluster-enabled no`. */
function unlessHidden(spec: SubcommandSpec): SubcommandSpec {
  return {
    ...spec,
    run(connection, args, reply) {
      if (!connection.clusterEnabled && connection.name !== TOOL_NAME) rejectWith(CLUSTER_DISABLED);
      spec.run(connection, args, reply);
    },
  };
}

/**
 * Leaves out nodes that are down, as Redis does: some clients wait until each node named here replies. A node
 * that knows no leader can't tell which nodes are down. It names all, because clients forget the nodes that
 * it leaves out, and then have no other node to query.
 */
function slots(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const ranges = mapOf(connection).flatMap((group) => {
    const nodes = group.nodes.filter(({ head, connected }) => !group.hasLeader || head || connected);
    return nodes.length === 0 ? [] : group.slots.map(([first, last]) => ({ first, last, nodes }));
  });
  reply.array(ranges.length);
  for (const { first, last, nodes } of ranges.sort((one, other) => one.first - other.first)) {
    writeValue(reply, [first, last, ...nodes.map(({ name, host, port }) => [host, port, name, {}])]);
  }
}

function shards(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const nodeFields = ({ name, host, port, head, offset, connected }: Reachable): ReplyFields => ({
    id: name,
    port,
    // Over TLS, some clients read `port` and others `tls-port`, so both are set.
    'tls-port': connection.secure ? port : undefined,
    ip: host,
    endpoint: host,
    role: head ? 'master' : 'replica',
    'replication-offset': offset,
    health: connected ? 'online' : 'fail',
  });
  const groups = mapOf(connection).map(({ slots, nodes }) => ({
    slots: slots.flat(),
    nodes: nodes.map(nodeFields),
  }));
  writeValue(reply, groups);
}

function nodes(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  connection.port.shards?.crossSlot.askedForMap(connection);
  reply.verbatim(
    'txt',
    groupsOf(connection)
      .flatMap((group) => group.nodes.map((node) => `${lineOf(group, node)}\n`))
      .join(''),
  );
}

/**
 * Returns `<id> <host:port@peer port> <flags> <master> <ping> <pong> <epoch> <link> <slots>`. There are no
 * pings; the epoch is the term.
 */
function lineOf(group: Group, node: Reachable): string {
  const role = node.head ? 'master' : 'slave';
  return [
    node.name,
    `${node.host}:${node.port}@${portOf(node.url)}`,
    node.self ? `myself,${role}` : node.connected ? role : `${role},fail?`,
    node.head ? '-' : (group.nodes.find(({ head }) => head)?.name ?? '-'),
    0,
    0,
    group.term,
    node.connected ? 'connected' : 'disconnected',
    ...(node.head && group.slots.length > 0 ? [rangesText(group.slots, ' ')] : []),
  ].join(' ');
}

function groupOfNode(connection: ClientConnection, id: string): Group {
  return (
    groupsOf(connection).find((group) => group.nodes.some(({ name }) => name === id)) ??
    rejectWith(`ERR Unknown node ${id}`)
  );
}

/** Writes the CLUSTER NODES lines of the followers of the given node. Only a leader has followers. */
function replicas(connection: ClientConnection, [, , id = '']: readonly string[], reply: ReplyWriter): void {
  const group = groupOfNode(connection, id);
  const followers = group.nodes.filter(({ head }) => !head);
  if (followers.some(({ name }) => name === id)) rejectWith('ERR The specified node is not a master');
  reply.array(followers.length);
  for (const node of followers) reply.bulk(lineOf(group, node));
}

function links(connection: ClientConnection, _args: readonly string[], reply: ReplyWriter): void {
  const others = groupsOf(connection)[0].nodes.filter(({ self, connected }) => !self && connected);
  const state = { 'create-time': 0, events: 'rw', 'send-buffer-allocated': 0, 'send-buffer-used': 0 };
  reply.array(others.length);
  for (const { name } of others) writeValue(reply, { direction: 'to', node: name, ...state });
}

function info(connection: ClientConnection): string {
  const groups = groupsOf(connection);
  const { shards } = connection.port;
  const isUp = ({ name, hasLeader }: Group): boolean =>
    hasLeader && shards?.mayBeStale !== true && typeof shards?.remoteShards.get(name)?.problem !== 'string';
  const served = countOf(groups.filter(isUp).flatMap((group) => group.slots));
  const fields: [string, string | number][] = [
    // Clients don't connect to a cluster whose state is `fail`, so this behaves like Redis without
    // `cluster-require-full-coverage`.
    ['cluster_state', isUp(groups[0]) ? 'ok' : 'fail'],
    ['cluster_slots_assigned', SLOTS],
    ['cluster_slots_ok', served],
    ['cluster_slots_pfail', 0],
    ['cluster_slots_fail', SLOTS - served],
    ['cluster_known_nodes', groups.reduce((sum, { size }) => sum + size, 0)],
    ['cluster_size', groups.filter((group) => group.slots.length > 0).length],
    ['cluster_current_epoch', Math.max(...groups.map(({ term }) => term))],
    ['cluster_my_epoch', groups[0].term],
    ['cluster_stats_messages_sent', 0],
    ['cluster_stats_messages_received', 0],
    ['total_cluster_links_buffer_limit_exceeded', 0],
  ];
  return fields.map(([name, value]) => `${name}:${value}\r\n`).join('');
}
