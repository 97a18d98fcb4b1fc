/**
 * Redis and Valkey parameters that have no effect in kvorum. Those that only trade speed against memory are
 * accepted and stored, because tools set them at startup. Those that promise a behaviour are rejected.
 */
import { matchesGlob } from '../base/glob.ts';
import { INT_MAX, INT64_MAX, memory, oneOf, type Setting, whole } from './settings.ts';

const wordsOf = (text: string): string[] => text.trim().split(/\s+/);

const yesOrNo: Setting['parse'] = (text) =>
  /^(?:yes|no)$/i.test(text) ? { value: text.toLowerCase() } : { problem: "argument must be 'yes' or 'no'" };

/** Parameter names with their Redis defaults, grouped by the parser for their values. */
const INERT: readonly (readonly [Setting['parse'], string])[] = [
  [
    whole(0, INT64_MAX),
    `
      active-defrag-cycle-us=500 active-defrag-max-scan-fields=1000 auto-aof-rewrite-percentage=100
      cluster-migration-barrier=1 hash-max-listpack-entries=512 hz=10 io-threads=1 list-compress-depth=0
      lookahead=16 max-new-connections-per-cycle=10 max-new-tls-connections-per-cycle=1
      prefetch-batch-max-size=16 repl-backlog-ttl=3600 repl-diskless-sync-delay=5
      repl-diskless-sync-max-replicas=0 repl-ping-replica-period=10 repl-timeout=60
      set-max-intset-entries=512 set-max-listpack-entries=128 set-max-listpack-value=64
      stream-node-max-entries=100 zset-max-listpack-entries=128`,
  ],
  [
    whole(0, 100),
    `
      active-defrag-cycle-max=25 active-defrag-cycle-min=1 cluster-compatibility-sample-ratio=0
      maxmemory-eviction-tenacity=10`,
  ],
  [whole(0, 1000), 'active-defrag-threshold-lower=10 active-defrag-threshold-upper=100'],
  [whole(1, 10), 'active-expire-effort=1'],
  [whole(-INT_MAX - 1, INT_MAX), 'list-max-listpack-size=-2'],
  [
    memory,
    `
      active-defrag-ignore-bytes=104857600 auto-aof-rewrite-min-size=67108864 hash-max-listpack-value=64
      hll-sparse-max-bytes=3000 repl-backlog-size=1048576 replica-full-sync-buffer-limit=0
      stream-node-max-bytes=4096 zset-max-listpack-value=64`,
  ],
  [oneOf(['no', 'yes', 'clients']), 'sanitize-dump-payload=no'],
  [oneOf(['disabled', 'on-empty-db', 'swapdb']), 'repl-diskless-load=disabled'],
  [
    yesOrNo,
    `
      activedefrag=no activerehashing=yes aof-rewrite-incremental-fsync=yes aof-use-rdb-preamble=yes
      cluster-allow-replica-migration=yes cluster-require-full-coverage=yes
      dual-channel-replication-enabled=no dynamic-hz=yes extended-redis-compatibility=no
      io-threads-do-reads=no jemalloc-bg-thread=yes latency-tracking=yes lazyfree-lazy-eviction=no
      lazyfree-lazy-expire=no lazyfree-lazy-server-del=no lazyfree-lazy-user-del=no
      lazyfree-lazy-user-flush=no no-appendfsync-on-rewrite=no rdb-del-sync-files=no
      rdb-save-incremental-fsync=yes rdbchecksum=yes rdbcompression=yes repl-disable-tcp-nodelay=no
      repl-diskless-sync=yes replica-lazy-flush=no`,
  ],
];

/** Settings without an effect, by name. Part of log format 6: adding one requires a new format. */
export const inertSettings: ReadonlyMap<string, Pick<Setting, 'name' | 'initial' | 'parse'>> = new Map(
  INERT.flatMap(([parse, pairs]) =>
    wordsOf(pairs).map((pair) => {
      const [name = '', initial = ''] = pair.split('=');
      return [name, { name, initial, parse }] as const;
    }),
  ),
);

/**
 * Parameters whose fixed value describes kvorum's behaviour. CONFIG SET accepts only that value. Part of
 * format 6.
 */
export const constantSettings: ReadonlyMap<string, string> = new Map([
  ['acl-pubsub-default', 'resetchannels'],
  ['cluster-allow-reads-when-down', 'no'],
  ['cluster-slot-stats-enabled', 'no'],
  ['lfu-decay-time', '1'],
  ['lfu-log-factor', '10'],
  ['replica-serve-stale-data', 'no'],
]);

/** Older names, and those of Valkey, each with the name that the setting has here. */
export const aliases: ReadonlyMap<string, string> = new Map([
  ['commandlog-execution-slower-than', 'slowlog-log-slower-than'],
  ['commandlog-slow-execution-max-len', 'slowlog-max-len'],
  ['hash-max-ziplist-entries', 'hash-max-listpack-entries'],
  ['hash-max-ziplist-value', 'hash-max-listpack-value'],
  ['list-max-ziplist-size', 'list-max-listpack-size'],
  ['lua-time-limit', 'busy-reply-threshold'],
  ['repl-ping-slave-period', 'repl-ping-replica-period'],
  ['slave-lazy-flush', 'replica-lazy-flush'],
  ['slave-read-only', 'replica-read-only'],
  ['slave-serve-stale-data', 'replica-serve-stale-data'],
  ['zset-max-ziplist-entries', 'zset-max-listpack-entries'],
  ['zset-max-ziplist-value', 'zset-max-listpack-value'],
]);

/** A group of parameters that can't be set. */
interface Fixed {
  readonly reason: string;
  /** Patterns of the names that CONFIG SET rejects with this reason. The first match counts. */
  readonly names: string;
  /**
   * Patterns of the directives that a configuration file may have anyway; `true`: the same as `names`. No
   * pattern may match a misspelling of one of kvorum's own settings.
   */
  readonly ignoredInFile?: string | true;
  /** Present if ignoring any other value would change the data. */
  readonly safeValue?: string;
}

const FIXED: readonly Fixed[] = [
  { reason: 'start the node with --fsync', names: 'appendfsync', ignoredInFile: true },
  {
    reason: 'every write is in the log, and snapshots follow --snapshot-entries and --snapshot-bytes',
    names: 'appendonly save stop-writes-on-bgsave-error aof-* rdb-version-check',
    ignoredInFile: 'appendonly save stop-writes-on-bgsave-error aof-* rdb-*',
  },
  {
    reason: 'the files of a node are in its --data-dir; kvorum backup makes a copy',
    names: 'dir dbfilename appenddirname appendfilename',
    ignoredInFile: 'dbfilename appenddirname appendfilename',
  },
  {
    reason: 'a node listens on TCP, as --host, --port and --insecure say',
    names: `
      bind bind-source-addr port protected-mode unixsocket* rdma-* mptcp socket-mark-id tcp-backlog`,
    ignoredInFile: `
      bind-source-addr protected-mode unixsocketgroup unixsocketperm socket-mark-id tcp-backlog`,
  },
  {
    reason: 'start the node with --tls-cert and the other --tls flags',
    names: 'tls-*',
    ignoredInFile: 'tls-cluster tls-dh-params-file tls-prefer-server-ciphers tls-replication tls-session-*',
  },
  { reason: 'start the nodes with --databases', names: 'databases cluster-databases' },
  { reason: 'start the node with --max-clients', names: 'maxclients' },
  {
    reason: 'start the node with --max-request-bytes',
    names: 'proto-max-bulk-len client-query-buffer-limit',
    ignoredInFile: true,
  },
  {
    reason: 'what clients may hold follows from --memory',
    names: 'maxmemory-clients client-output-buffer-limit',
    ignoredInFile: true,
  },
  {
    reason: 'idle connections are probed after 300 s; the parameter timeout closes them',
    names: 'tcp-keepalive',
    ignoredInFile: true,
  },
  { reason: 'it changes the user default; set it in a CONFIG SET of its own', names: 'requirepass' },
  {
    reason: 'users are in the log; set passwords and rights with ACL SETUSER',
    names: 'aclfile acl-pubsub-default',
  },
  {
    reason: 'nodes know each other by --cluster-secret',
    names: 'masterauth masteruser primaryauth primaryuser',
    ignoredInFile: true,
  },
  {
    reason: 'set it for each stream with XCFGSET',
    names: 'stream-idmp-*',
    ignoredInFile: true,
    safeValue: '100',
  },
  {
    reason: 'every write waits for a majority; WAIT waits for more nodes',
    names: 'min-replicas-*',
    ignoredInFile: 'min-replicas-max-lag',
  },
  {
    reason: 'start the node with --announce',
    names: 'cluster-announce-* replica-announce* cluster-preferred-endpoint-type',
    ignoredInFile: `
      cluster-announce-bus-port cluster-announce-human-nodename cluster-preferred-endpoint-type
      replica-announced`,
  },
  {
    reason: 'these statistics are fixed; see INFO, SLOWLOG and /metrics',
    names: `
      commandlog-* latency-tracking-info-percentiles key-memory-histograms cluster-slot-stats-enabled`,
    ignoredInFile: `
      commandlog-* latency-tracking-info-percentiles key-memory-histograms cluster-slot-* slowlog-entry-*`,
  },
  {
    reason: 'members replicate and elect by Raft; see kvorum cluster, --heartbeat and --follower-reads',
    names: `
      cluster-* replica-* replicaof repl-mptcp slot-migration-* propagation-error-behavior
      availability-zone`,
    ignoredInFile: `
      cluster-allow-* cluster-config-file cluster-link-sendbuf-limit cluster-node-timeout cluster-port
      cluster-replica-* replica-ignore-* replica-priority replica-read-only replica-serve-stale-data
      propagation-error-behavior availability-zone`,
  },
  {
    reason: 'a node logs as --log-level and --log-format say',
    names: `
      loglevel logfile log-* syslog-* crash-* always-show-logo hide-user-data-from-log ignore-warnings`,
    ignoredInFile: `
      logfile log-timestamp-format syslog-* crash-* always-show-logo hide-user-data-from-log
      ignore-warnings`,
  },
  {
    reason: 'leave the process to systemd or the container',
    names: `
      daemonize supervised pidfile *cpulist oom-score-adj* disable-thp *proc-title* shutdown-*`,
    ignoredInFile: true,
  },
  {
    reason: 'all nodes count, order and hash keys in one fixed way',
    names: 'lfu-* locale-collate hash-seed',
    ignoredInFile: 'lfu-* locale-collate',
  },
  {
    reason: 'kvorum does not have this feature',
    names: 'enable-* import-mode vset-*',
    ignoredInFile: `
      enable-debug-command enable-module-command enable-protected-configs vset-* array-*
      list-max-ziplist-* hash-*template* repl-compression* backup-sealed-ttl backupdirname`,
  },
];

/** What CONFIG SET and a configuration file do with the remaining parameters. */
export const rejectedSettings: readonly {
  readonly reason: string;
  readonly patterns: readonly string[];
  readonly ignoredInFile: readonly string[];
  readonly safeValue: string | undefined;
}[] = FIXED.map(({ reason, names, ignoredInFile, safeValue }) => ({
  reason,
  patterns: wordsOf(names),
  ignoredInFile: ignoredInFile === undefined ? [] : wordsOf(ignoredInFile === true ? names : ignoredInFile),
  safeValue,
}));

/** Returns the reason why CONFIG SET rejects a parameter; undefined for an unknown parameter. */
export function whyFixed(name: string): string | undefined {
  const modern = name.replace('slave', 'replica');
  return rejectedSettings.find(({ patterns }) => patterns.some((pattern) => matchesGlob(pattern, modern)))
    ?.reason;
}
