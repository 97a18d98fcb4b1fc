/** INFO: facts about a node for tools and libraries, in Redis's sections and names, and a section on Raft. */
import { machine, release, totalmem, type } from 'node:os';
import { ONE_NODE } from '../../store/commands/rows.ts';
import { countOf } from '../../store/slots/ranges.ts';
import type { DeniedRequest } from '../access/acl-log.ts';
import { lockStatistics } from '../locks/lock-statistics.ts';
import type { NodeStatus } from '../reports/status.ts';
import type { LocalCommand, PortContext, ServerView } from './context.ts';
import { VERSION } from '../version.ts';
import { nodeName } from './cluster-map.ts';
import { localCommands } from './container.ts';
import { clientBytes, processMemory } from './memory.ts';
import { moduleFields } from './modules.ts';
import { modeOf, PROXY_IS_PRIMARY } from './replication.ts';
import { REDIS_VERSION } from '../../store/base/redis-version.ts';

export type Fields = readonly (readonly [name: string, value: string | number])[];
type Section = (port: PortContext, status: NodeStatus, view: ServerView) => Fields;

/** In the order in which they are shown. */
const SECTIONS: ReadonlyMap<string, Section> = new Map<string, Section>([
  ['Server', (port, status, view) => serverFields(port, status, modeOf(view), port.settings.port)],
  ['Clients', clients],
  ['Memory', memory],
  ['Persistence', persistence],
  ['Stats', stats],
  ['Replication', replication],
  ['CPU', cpu],
  ['Hotkeys', hotKeys],
  ['Modules', moduleFields],
  ['Commandstats', commandStatistics],
  ['Errorstats', errorStatistics],
  ['Latencystats', latencyStatistics],
  ['Cluster', cluster],
  ['Raft', raft],
  ['Locks', locks],
  ['Alarms', alarms],
  ['Keyspace', keyspace],
]);
/**
 * Fields for things that do not exist here: forks, defragmentation, threads for input and output, replication
 * buffers. Tools that read all fields find 0.
 */
const NONE = {
  memory: zero(
    'mem_replication_backlog mem_total_replication_buffers mem_cluster_links active_defrag_running lazyfreed_objects',
  ),
  persistence: zero(
    `current_cow_peak current_cow_size current_cow_size_age current_fork_perc current_save_keys_processed current_save_keys_total
    rdb_last_cow_size aof_last_cow_size aof_pending_rewrite aof_pending_bio_fsync aof_delayed_fsync
    module_fork_in_progress module_fork_last_cow_size`,
  ),
  stats: zero(
    `migrate_cached_sockets slave_expires_tracked_keys active_defrag_hits active_defrag_misses active_defrag_key_hits
    active_defrag_key_misses total_active_defrag_time current_active_defrag_time io_threaded_reads_processed
    io_threaded_writes_processed`,
  ),
};

function zero(names: string): Fields {
  return names.split(/\s+/).map((name) => [name, 0]);
}

const SYSTEM = `${type()} ${release()} ${machine()}`;
const BUILD_ID = nodeName(VERSION).slice(0, 16);
const SYSTEM_BYTES = totalmem();
/** Holds two names for each node of this process. */
const hashedNames = new Map<string, string>();

function hashedName(text: string): string {
  return hashedNames.getOrInsertComputed(text, nodeName);
}

/** Sections that are shown only if they, or all sections, are asked for. */
const LONG = ['commandstats', 'latencystats'];
const EVERYTHING = ['all', 'everything'];

export const infoCommands: readonly LocalCommand[] = localCommands('server', [
  {
    name: 'info',
    consistency: 'cluster',
    // Monitoring must get a prompt reply from a node that is cut off or behind.
    isNodeOnly: (args) => !args.some((section) => section.toLowerCase() === 'keyspace'),
    early: true,
    arity: -1,
    flags: ['loading', 'stale'],
    categories: ['slow', 'dangerous'],
    usage: '[<section> ...]',
    summary: 'Returns information and statistics of this node, all or by section',
    differs: `${ONE_NODE} Adds the sections Raft and Locks; leaves out fields that do not apply here. ${PROXY_IS_PRIMARY}`,
    since: '1.0.0',
    complexity: 'O(n) in the nodes',
    run(connection, args, reply) {
      const { port } = connection;
      const status = port.engine.status();
      const sections = [...SECTIONS].map(
        ([title, section]) => [title, () => section(port, status, connection)] as const,
      );
      reply.verbatim('txt', infoText(args, sections));
    },
  },
]);

/** Returns the text of the sections that the request asks for. */
export function infoText(
  args: readonly string[],
  sections: readonly (readonly [title: string, fields: () => Fields])[],
): string {
  const wanted = args.slice(1).map((name) => name.toLowerCase());
  const all = wanted.some((name) => EVERYTHING.includes(name));
  const usual = wanted.length === 0 || wanted.includes('default');
  const texts: string[] = [];
  for (const [title, fields] of sections) {
    const name = title.toLowerCase();
    if (!all && !wanted.includes(name) && (!usual || LONG.includes(name))) continue;
    let text = `# ${title}\r\n`;
    for (const field of fields()) text += `${field[0]}:${field[1]}\r\n`;
    texts.push(text);
  }
  return texts.join('\r\n');
}

export function serverFields(port: PortContext, status: NodeStatus, mode: string, tcpPort: number): Fields {
  const now = port.engine.now();
  const uptime = Math.floor((port.monotonic() - port.statistics.startedAt) / 1000);
  return [
    ['redis_version', REDIS_VERSION],
    ['kvorum_version', VERSION],
    ['redis_git_sha1', '00000000'],
    ['redis_git_dirty', 0],
    ['redis_build_id', BUILD_ID],
    ['redis_mode', mode],
    ['os', SYSTEM],
    ['arch_bits', 64],
    ['multiplexing_api', 'libuv'],
    ['node_version', process.versions.node],
    ['process_id', process.pid],
    ['process_supervised', 'no'],
    ['run_id', hashedName(`${status.id} ${process.pid} ${port.statistics.startedAt}`)],
    ['tcp_port', tcpPort],
    ['server_time_usec', now * 1000],
    ['uptime_in_seconds', uptime],
    ['uptime_in_days', Math.floor(uptime / 86_400)],
    ['hz', 10],
    ['configured_hz', 10],
    ['lru_clock', Math.floor(now / 1000) % 2 ** 24],
    ['executable', process.execPath],
    ['config_file', ''],
    ['io_threads_active', 0],
  ];
}

function clients(port: PortContext): Fields {
  const totals = port.totals.read();
  return [
    ['connected_clients', port.connections.size],
    ['cluster_connections', 0],
    ['maxclients', port.settings.maxClients],
    ['client_recent_max_input_buffer', totals.inputMax],
    ['client_recent_max_output_buffer', totals.outputMax],
    ['blocked_clients', totals.blocked],
    ['tracking_clients', port.tracking.clients],
    ['pubsub_clients', totals.subscribers],
    ['watching_clients', totals.watchers],
    ['clients_in_timeout_table', 0],
    ['total_watched_keys', totals.watchedKeys],
    ['total_blocking_keys', port.engine.blocked.keys],
  ];
}

function memory(port: PortContext): Fields {
  const { used: allocated, active, rss, heapMax } = processMemory();
  const { engine, statistics } = port;
  const { memoryLimit } = engine;
  const { bytes: dataBytes, census } = engine.store;
  // The estimated size of the data may exceed the memory in use.
  const used = Math.max(allocated, dataBytes);
  const peak = Math.max(statistics.peakMemory, used);
  const limit = Number.isFinite(memoryLimit) ? Math.floor(memoryLimit) : 0;
  return [
    ...bytes('used_memory', used),
    ...bytes('used_memory_rss', rss),
    ...bytes('used_memory_peak', peak),
    ['used_memory_peak_perc', `${((100 * used) / peak).toFixed(2)}%`],
    ['used_memory_overhead', Math.max(0, used - dataBytes)],
    ['used_memory_startup', statistics.startMemory],
    ['used_memory_dataset', dataBytes],
    ['used_memory_dataset_perc', `${((100 * dataBytes) / used).toFixed(2)}%`],
    ['allocator_allocated', allocated],
    ['allocator_active', active],
    ['allocator_resident', rss],
    ['allocator_frag_ratio', (active / allocated).toFixed(2)],
    ['allocator_frag_bytes', active - allocated],
    ['allocator_rss_ratio', (rss / active).toFixed(2)],
    ['allocator_rss_bytes', rss - active],
    ['rss_overhead_ratio', '1.00'],
    ['rss_overhead_bytes', 0],
    ...bytes('total_system_memory', SYSTEM_BYTES),
    // Scripts and functions share one interpreter.
    ...bytes('used_memory_lua', census.interpreterBytes),
    ['used_memory_vm_eval', census.interpreterBytes],
    ['used_memory_vm_functions', 0],
    ...bytes('used_memory_vm_total', census.interpreterBytes),
    ['used_memory_scripts_eval', census.scriptBytes],
    ['used_memory_functions', census.libraryBytes],
    ...bytes('used_memory_scripts', census.scriptBytes + census.libraryBytes),
    ['number_of_cached_scripts', census.scripts],
    ['number_of_functions', census.functions],
    ['number_of_libraries', census.libraries],
    ['maxmemory', limit],
    ['maxmemory_human', human(limit)],
    ['maxmemory_policy', engine.store.setting('maxmemory-policy')],
    ['heap_size_limit', heapMax],
    ['mem_fragmentation_ratio', (rss / used).toFixed(2)],
    ['mem_fragmentation_bytes', rss - used],
    ['mem_clients_slaves', 0],
    ['mem_clients_normal', clientBytes(port)],
    ['mem_aof_buffer', engine.pendingBytes],
    ['mem_allocator', `v8-${process.versions.v8}`],
    ['lazyfree_pending_objects', 0],
    ['mem_not_counted_for_evict', used - dataBytes],
    ...NONE.memory,
    ['pending_request_bytes', engine.pendingBytes],
  ];
}

function bytes(name: string, value: number): Fields {
  return [
    [name, value],
    [`${name}_human`, human(value)],
  ];
}

/** Formats bytes like the `_human` fields of Redis. */
function human(value: number): string {
  if (value < 1024) return `${value}B`;
  const units = ['K', 'M', 'G', 'T'];
  let [size, at] = [value / 1024, 0];
  for (; size >= 1024 && at < units.length - 1; at += 1) size /= 1024;
  return `${size.toFixed(2)}${units[at] ?? ''}`;
}

/** Redis's RDB file is a snapshot here, and its append-only file is the log. */
function persistence({ engine }: PortContext, status: NodeStatus): Fields {
  const { inProgress, taken, lastAt, lastOk, lastSeconds, lastBytes, bytesSince } = engine.snapshots;
  return [
    ['loading', engine.caughtUp ? 0 : 1],
    ['async_loading', 0],
    ['rdb_changes_since_last_save', status.appliedIndex - status.snapshotIndex],
    ['rdb_bgsave_in_progress', inProgress ? 1 : 0],
    ['rdb_last_save_time', lastAt],
    ['rdb_last_bgsave_status', lastOk ? 'ok' : 'err'],
    ['rdb_last_bgsave_time_sec', lastSeconds],
    ['rdb_current_bgsave_time_sec', -1],
    ['rdb_saves', taken],
    ['aof_enabled', 1],
    ['aof_rewrite_in_progress', inProgress ? 1 : 0],
    ['aof_rewrite_scheduled', 0],
    ['aof_last_rewrite_time_sec', lastSeconds],
    ['aof_current_rewrite_time_sec', -1],
    ['aof_last_bgrewrite_status', lastOk ? 'ok' : 'err'],
    ['aof_rewrites', taken],
    ['aof_last_write_status', status.diskLow ? 'err' : 'ok'],
    ['aof_current_size', lastBytes + bytesSince],
    ['aof_base_size', lastBytes],
    ['aof_buffer_length', engine.pendingBytes],
    ...NONE.persistence,
    ['fsync', status.fsync],
    ['log_direct_writes', engine.directWrites],
  ];
}

function stats({
  statistics,
  engine,
  subscriptions,
  tracking,
  memory,
  shards,
  aclLog,
  users,
}: PortContext): Fields {
  const denials = (reason: DeniedRequest['reason']): number =>
    (aclLog.totals.get(reason) ?? 0) + (users.aclLog.totals.get(reason) ?? 0);
  const { hits, misses } = engine.store.lookups;
  return [
    ['total_connections_received', statistics.connections],
    ['total_commands_processed', statistics.commands],
    ['instantaneous_ops_per_sec', statistics.commandsPerSecond],
    ['total_net_input_bytes', statistics.inputBytes],
    ['total_net_output_bytes', statistics.outputBytes],
    ['instantaneous_input_kbps', (statistics.inputBytesPerSecond / 1024).toFixed(2)],
    ['instantaneous_output_kbps', (statistics.outputBytesPerSecond / 1024).toFixed(2)],
    ['rejected_connections', statistics.rejectedConnections],
    ['sync_full', 0],
    ['sync_partial_ok', 0],
    ['sync_partial_err', 0],
    ['expired_subkeys', engine.store.census.expiredFields],
    ['expired_keys', statistics.expiredKeys],
    ['evicted_keys', statistics.evictedKeys],
    ['evicted_scripts', engine.store.census.evictedScripts],
    ['evicted_clients', memory.evicted],
    ['keyspace_hits', hits],
    ['keyspace_misses', misses],
    ['pubsub_channels', [...subscriptions.names('channels')].length],
    ['pubsub_patterns', subscriptions.patterns],
    ['pubsubshard_channels', [...subscriptions.names('shards')].length],
    ['latest_fork_usec', 0],
    ['total_forks', 0],
    ['tracking_total_keys', tracking.keys],
    ['tracking_total_items', tracking.items],
    ['tracking_total_prefixes', tracking.prefixes],
    ...NONE.stats,
    ['unexpected_error_replies', 0],
    ['total_error_replies', engine.activity.errorCount],
    ['acl_access_denied_auth', denials('auth')],
    ['acl_access_denied_cmd', denials('command')],
    ['acl_access_denied_key', denials('key')],
    ['acl_access_denied_channel', denials('channel')],
    ['cross_slot_requests', shards?.crossSlot.total ?? 0],
  ];
}

/**
 * Redis's offsets count bytes; here they count log entries. A follower that acts as a primary keeps the
 * fields of a replica, which monitors read.
 */
function replication({ engine }: PortContext, status: NodeStatus, { isPrimary }: ServerView): Fields {
  const common: Fields = [
    ['master_failover_state', 'no-failover'],
    ['master_replid', hashedName(status.clusterId)],
    ['master_replid2', '0'.repeat(40)],
    ['master_repl_offset', status.commitIndex],
    ['second_repl_offset', -1],
    ['repl_backlog_active', 1],
    ['repl_backlog_size', status.lastIndex - status.firstIndex + 1],
    ['repl_backlog_first_byte_offset', status.firstIndex],
    ['repl_backlog_histlen', status.lastIndex - status.firstIndex + 1],
  ];
  if (!engine.leading) {
    const leader = engine.leaderAddress();
    const silentMs = status.members.find(({ id }) => id === leader?.id)?.silentMs;
    return [
      ['role', isPrimary ? 'master' : 'slave'],
      ['master_host', leader?.host ?? ''],
      ['master_port', leader?.port ?? 0],
      ['master_link_status', leader === null ? 'down' : 'up'],
      ['master_last_io_seconds_ago', leader === null ? -1 : seconds(silentMs ?? 0)],
      ['master_sync_in_progress', status.fetching ? 1 : 0],
      ['slave_read_repl_offset', status.lastIndex],
      ['slave_repl_offset', status.appliedIndex],
      ['slave_priority', 100],
      ['slave_read_only', isPrimary ? 0 : 1],
      ['replica_announced', 1],
      ['connected_slaves', 0],
      ...common,
    ];
  }
  const others = status.members.filter((member) => !member.self && member.connected);
  // Some clients connect to each listed replica, and fail if it claims to be a primary.
  const { replicas = [], proxies = [] } = Object.groupBy(others, ({ id }) =>
    engine.isAlwaysPrimary(id) ? 'proxies' : 'replicas',
  );
  return [
    ['role', 'master'],
    // Includes the proxies, because clients pass this number to WAIT, and monitors alert when it falls.
    ['connected_slaves', others.length],
    ...followerFields('slave', replicas, status),
    ...followerFields('proxy', proxies, status),
    ...common,
  ];
}

function followerFields(prefix: string, followers: NodeStatus['members'], { alarms }: NodeStatus): Fields {
  return followers.map(({ id, client, match, lagMs }, at) => {
    const behind = alarms.some(({ name, member }) => name === 'member-behind' && member === id);
    const address = `ip=${client?.host ?? ''},port=${client?.port ?? 0}`;
    // In Redis's terms, a replica is "online" once it has the data that it needs to follow.
    const state = behind ? 'send_bulk' : 'online';
    return [`${prefix}${at}`, `${address},state=${state},offset=${match ?? 0},lag=${seconds(lagMs ?? 0)}`];
  });
}

function seconds(ms: number): number {
  return Math.floor(ms / 1000);
}

function cpu(): Fields {
  const { user, system } = process.cpuUsage();
  return [
    ['used_cpu_sys', (system / 1e6).toFixed(6)],
    ['used_cpu_user', (user / 1e6).toFixed(6)],
    ['used_cpu_sys_children', '0.000000'],
    ['used_cpu_user_children', '0.000000'],
  ];
}

function hotKeys({ engine }: PortContext): Fields {
  const session = engine.activity.hotKeys;
  return session === null ? [] : [['hotkeys-tracking-active', Number(session.isActive)]];
}

function commandStatistics({ engine }: PortContext): Fields {
  return [...engine.activity.commands].flatMap(([name, own]): Fields => {
    const { forwarded, rejected } = own;
    const calls = own.calls + forwarded.calls;
    const failed = own.failed + forwarded.failed;
    const microseconds = own.microseconds + forwarded.microseconds;
    // Omit a command with no completed call yet: this INFO itself, when it runs for the first time.
    if (calls === 0 && rejected === 0) return [];
    const each = calls === 0 ? 0 : microseconds / calls;
    return [
      [
        `cmdstat_${name}`,
        `calls=${calls},usec=${Math.round(microseconds)},usec_per_call=${each.toFixed(2)},rejected_calls=${rejected},failed_calls=${failed}`,
      ],
    ];
  });
}

function errorStatistics({ engine }: PortContext): Fields {
  return [...engine.activity.errors].map(([name, count]) => [`errorstat_${name}`, `count=${count}`]);
}

function latencyStatistics({ engine }: PortContext): Fields {
  return [...engine.activity.commands].flatMap(([name, { histogram }]) => {
    if (histogram === null) return [];
    const shares = [50, 99, 99.9].map(
      (percent) => `p${percent}=${histogram.percentile(percent / 100).toFixed(3)}`,
    );
    return [[`latency_percentiles_usec_${name}`, shares.join(',')] as const];
  });
}

/**
 * `cluster_enabled` is 1 by default even at a proxy, because the cluster client of redis-py requires that.
 */
function cluster({ shards }: PortContext, _status: NodeStatus, view: ServerView): Fields {
  const enabled = ['cluster_enabled', Number(view.clusterEnabled)] as const;
  if (shards?.isSharded !== true) return [enabled];
  const { name, slots, state } = shards.own;
  return [
    enabled,
    ['cluster_shards', state?.shards.length ?? 1],
    ['shard_name', name],
    ['shard_slots', countOf(slots)],
  ];
}

function locks(port: PortContext): Fields {
  const numbers = lockStatistics(port.engine.store);
  return [
    ['leases', numbers.leases],
    ['leased_keys', numbers.leasedKeys],
    ['granted_leases', numbers.granted],
    ['expired_leases', numbers.expired],
    ['revoked_leases', numbers.revoked],
    ['locks', numbers.locks],
    ['lock_waiters', numbers.waiters],
    ['lock_grants', numbers.lockGrants],
    ['failed_guards', numbers.failedGuards],
    ['lock_waiting_clients', port.lockWaits.size],
  ];
}

function raft(_port: PortContext, status: NodeStatus): Fields {
  return [
    ['raft_cluster_id', status.clusterId],
    ['raft_group', status.group],
    ['raft_node_id', status.id],
    ['raft_role', status.role],
    ['raft_term', status.term],
    ['raft_leader', status.leader ?? ''],
    ['raft_first_index', status.firstIndex],
    ['raft_last_index', status.lastIndex],
    ['raft_commit_index', status.commitIndex],
    ['raft_applied_index', status.appliedIndex],
    ['raft_snapshot_index', status.snapshotIndex],
    ['raft_members', status.members.length],
    ['raft_clock_offset_ms', status.clockOffsetMs],
    ['raft_cluster_version', status.clusterVersion],
    ['raft_sentinel_port', status.members.find(({ self }) => self)?.client?.sentinelPort ?? 0],
  ];
}

/** Returns a field for each alarm, so that tools can look for an alarm by its name. */
function alarms(_port: PortContext, { alarms }: NodeStatus): Fields {
  return [
    ['alarms', alarms.length],
    ...alarms.map(({ name, member, message }) => {
      const about = member === null ? '' : `_${member}`;
      return [`alarm_${name.replaceAll('-', '_')}${about}`, message] as const;
    }),
  ];
}

function keyspace({ engine }: PortContext, { databases }: NodeStatus): Fields {
  const { withExpiringFields } = engine.store.census;
  return databases.map(({ database, keys, keysWithExpiry }) => [
    `db${database}`,
    `keys=${keys},expires=${keysWithExpiry},avg_ttl=0,subexpiry=${withExpiringFields.get(database) ?? 0}`,
  ]);
}
