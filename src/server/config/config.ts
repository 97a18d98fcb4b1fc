/**
 * All settings of a node in one table: the flag, the variable, how the value is parsed, and the default. The
 * command line, the environment, the configuration file and `docs/reference/configuration.md` all come from
 * this table, so a new setting is one field of {@link Config} and one row of {@link SETTINGS}.
 *
 * `read.ts` reads the settings, `values.ts` parses their values, and `checks.ts` checks
 * their combinations.
 */

import type { MemberAddress, NodeId } from '../../raft/types.ts';
import { DATABASES_MAX } from '../../store/entry-format.ts';
import { type Cost, cost } from '../../store/replicated/change-cost.ts';
import { type HostPort, isWildcard, PORT_MAX } from '../addresses.ts';
import {
  isLowered,
  isRaised,
  isSet,
  isTurnedOff,
  isTurnedOn,
  type NodeChange,
  wasSet,
} from './change-conditions.ts';
import { SECRET_CHARS_ADVISED } from './secret-text.ts';
import {
  InvalidValue,
  readPassword,
  readPath,
  readBackupTarget,
  readRecipients,
  readId,
  readHost,
  readHostPort,
  readPeers,
  readUrl,
  readSentinelName,
  readClusterSecret,
  readSwitch,
  oneOf,
  wholeNumber,
  size,
  readDuration,
  durationOrNever,
  milliseconds,
} from './values.ts';

/** The settings of a node, read and checked by `readConfig`. */
export interface Config {
  readonly id: NodeId;
  /** TCP port for Redis clients; 0 takes any free one. */
  readonly port: number;
  /** TCP port for peers and the HTTP API; 0 takes any free one. */
  readonly httpPort: number;
  /** The address that all ports are bound to. */
  readonly host: string;
  readonly dataDir: string;
  /** Whether `dataDir` is a new directory, which `kvorum serve` removes when it exits. */
  readonly temporary: boolean;
  /**
   * The initial members of the cluster, this node included; `null`: this node bootstraps a single-node
   * cluster.
   */
  readonly peers: readonly MemberAddress[] | null;
  readonly requireBootstrapMarker: boolean;
  /** HTTP address of any member of the cluster to join; `wait`: until `kvorum cluster add` names one. */
  readonly join: string | null;
  /** Join without ever becoming a voter, unless promoted. */
  readonly learner: boolean;
  /** The voter that this node replaces once it has joined and caught up. */
  readonly replace: NodeId | null;
  /**
   * How long a learner that has not finished joining, or a voter, may be silent before the leader removes it;
   * `Infinity`: never.
   */
  readonly removeLearnersAfterMs: number;
  readonly removeVotersAfterMs: number;
  /** Where the other nodes reach this one; `null`: the address that the HTTP port is bound to. */
  readonly httpUrl: string | null;
  /** Where clients are sent when this node leads; `null`: the address that the client port is bound to. */
  readonly announce: HostPort | null;
  readonly fsync: 'always' | 'interval' | 'never';
  /** Time between two syncs when `fsync` is `interval`. */
  readonly fsyncIntervalMs: number;
  /** A snapshot is taken when this many log entries (batches of writes) were applied since the last one… */
  readonly snapshotEntries: number;
  /** …or when those entries add up to this many bytes. */
  readonly snapshotBytes: number;
  /** The directory or `s3://…` for scheduled backups; `null`: there are none. */
  readonly backupTo: string | null;
  /** The public keys for backups; `null`: they are not encrypted. */
  readonly backupEncryptTo: readonly string[] | null;
  readonly backupEveryMs: number;
  readonly backupKeep: number;
  readonly backupLogEveryMs: number;
  readonly requireBackupMarker: boolean;
  /** Time between two comparisons of the nodes' data, by the time in the log; 0: never. */
  readonly compareEveryMs: number;
  readonly heartbeatMs: number;
  /** See `health/preferred-leader.ts`. */
  readonly leaderPriority: number;
  /** Bytes of memory that the process may take; `null`: see `process-memory.ts`. */
  readonly memory: number | null;
  /** One secret, or two with a space in between while the secret is being changed. */
  readonly clusterSecret: string | null;
  readonly password: string | null;
  /** Give the user `default` this password and all permissions, overriding what is in the log. */
  readonly resetDefault: boolean;
  readonly insecure: boolean;
  /** Turns off the warnings that every cluster on a developer's machine would cause. */
  readonly development: boolean;
  /** Paths of PEM files; all three are `null` without TLS. */
  readonly tlsCert: string | null;
  readonly tlsKey: string | null;
  readonly tlsCa: string | null;
  /** TCP port for Redis clients with TLS; `null`: they use `port`. */
  readonly tlsPort: number | null;
  readonly tlsAllowPlain: boolean;
  readonly tlsCertUsers: boolean;
  readonly maxClients: number;
  /** The longest request that a client may send, all its arguments together. */
  readonly maxRequestBytes: number;
  readonly databases: number;
  /** Whether reads run on the node that receives them, without a READONLY before them. */
  readonly followerReads: boolean;
  /** Whether a proxy keeps the order of a connection's requests only within each slot. */
  readonly relaxedOrder: boolean;
  /** Whether applications may see that the node is part of a cluster. */
  readonly clusterEnabled: boolean;
  /** Only changes the defaults of other settings: see {@link Setting.defaultWith}. */
  readonly standalone: boolean;
  /** Whether a follower forwards requests to the leader, and reports itself as a primary. */
  readonly proxy: boolean;
  /** How a client learns that the outcome of its write is unknown. */
  readonly unknownOutcome: UnknownOutcome;
  /** TCP port for Sentinel clients; `null`: there is none. */
  readonly sentinelPort: number | null;
  /** The name under which Sentinel clients look up the primary. */
  readonly sentinelName: string;
  readonly sentinelPassword: string | null;
  /** Whether lookups need no login although the client port does. */
  readonly sentinelOpen: boolean;
  readonly logLevel: LogLevel;
  readonly logFormat: 'auto' | 'json' | 'text';
}

export const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/** See `--unknown-outcome`. */
export const UNKNOWN_OUTCOMES = ['error', 'disconnect'] as const;
export type UnknownOutcome = (typeof UNKNOWN_OUTCOMES)[number];

/** One row of the table. */
export interface Setting<Value> {
  /** Long flag without the dashes; the variable's name follows from it. */
  readonly flag: string;
  /** Placeholder after the flag in the help, for example `<port>`; `null` for a boolean flag. */
  readonly argument: string | null;
  /** One sentence, without the default. */
  readonly description: string;
  /** The value to parse when the setting is not specified. */
  readonly default?: string;
  /** Replaces `default` if `applies` holds for the settings that come earlier in the table. */
  readonly defaultWith?: { readonly applies: (earlier: Config) => boolean; readonly value: string };
  /** Describes a default that is not a fixed value but is derived from other settings. */
  readonly defaultNote?: string;
  /** May be given as a file, and must never be shown. */
  readonly secret?: true;
  /** A list with commas, to which a repeated flag or line adds. */
  readonly repeats?: true;
  /** Present if the setting must be the same on every node: the consequence of a mismatch. */
  readonly otherwise?: string;
  /** Parses the value. Throws an {@link InvalidValue} that describes the valid values. */
  readonly read: (text: string) => Value;
}

type ChangeOf<Value> = NodeChange<Value, Config>;

/** A row that also declares what a change can cost; `costs` is empty if every change is harmless. */
type Row<Value> = Setting<NonNullable<Value>> & { readonly costs: readonly Cost<ChangeOf<Value>>[] };

/** Default offset from the client port to the HTTP port: 6380 → 7380. */
export const HTTP_PORT_OFFSET = 1000;
/** The election timeout is ten heartbeats, so this caps it at 10 s. */
const HEARTBEAT_MS_MAX = 1000;
/** Below this, timer granularity and a busy event loop alone would cause elections. */
const HEARTBEAT_MS_MIN = 10;
const LEADER_PRIORITY_MAX = 1_000_000;
/** The lowest memory limit. A node without any data already uses half of this. */
export const MEMORY_BYTES_MIN: number = 128 * 2 ** 20;

const FSYNC_MODES = ['always', 'interval', 'never'] as const;

const LOCKED_OUT = 'the clients that rely on its old value are locked out';
const OTHER_FOR_CLIENTS = cost<unknown>('clients', 'changes', LOCKED_OUT);
const OTHER_FOR_PEERS = cost<unknown>(
  'peers',
  'changes',
  'the nodes and clients that use its old value are cut off',
);
const BARE_NUMBER = 'A number without a unit is milliseconds.';

const NO_FORWARDING = cost(
  'clients',
  'is turned off',
  'clients that do not follow redirects get errors',
  ({ allBefore, allAfter }: ChangeOf<boolean>) => allBefore.proxy && !allAfter.proxy,
);
const WEAK_SECRET = cost(
  'security',
  `is removed, or has fewer than ${SECRET_CHARS_ADVISED} characters`,
  'unauthorized access is possible',
  ({ after }: ChangeOf<string | null>) => (after ?? '').length < SECRET_CHARS_ADVISED,
);

/** Also if the location changes, because the new text may name the same one. */
function hasBackups({ allBefore, allAfter }: ChangeOf<unknown>): boolean {
  return allBefore.backupTo !== null && allAfter.backupTo !== null;
}

function backupHistoryMs({ backupKeep, backupEveryMs }: Config): number {
  return backupKeep * backupEveryMs;
}

function hasSentinelClients({ allBefore, allAfter }: ChangeOf<unknown>): boolean {
  return allBefore.sentinelPort !== null && allAfter.sentinelPort !== null;
}

export const SETTINGS: { readonly [Name in keyof Config]: Row<Config[Name]> } = {
  id: {
    flag: 'id',
    argument: '<name>',
    description:
      'Name of this node in the cluster: up to 64 letters, digits, "_", "." and "-". It belongs to the data directory and is never reused. With "auto" the node takes the name in its directory; with an empty directory it generates a name, and replaces the member that had its --http-url.',
    default: 'n1',
    read: readId,
    costs: [cost('peers', 'changes', 'the node does not start with its data directory')],
  },
  port: {
    flag: 'port',
    argument: '<port>',
    description: 'TCP port for Redis clients; 0 takes a free one.',
    default: '6380',
    read: wholeNumber(0, PORT_MAX),
    costs: [OTHER_FOR_CLIENTS],
  },
  httpPort: {
    flag: 'http-port',
    argument: '<port>',
    description: 'TCP port for the other nodes and for the HTTP API; 0 takes a free one.',
    defaultNote: `the port of this node's URL in \`--peers\` or \`--http-url\`; without both, \`--port\` + ${HTTP_PORT_OFFSET}, or \`--tls-port\` + ${HTTP_PORT_OFFSET} with \`--port 0\``,
    read: wholeNumber(0, PORT_MAX),
    costs: [OTHER_FOR_PEERS],
  },
  host: {
    flag: 'host',
    argument: '<address>',
    description:
      'Address that all ports are bound to. Anything but loopback needs --cluster-secret and --password.',
    default: '127.0.0.1',
    read: readHost,
    costs: [
      cost(
        'peers',
        'changes to a single address',
        'the node is not reachable at any other',
        ({ after }) => !isWildcard(after),
      ),
    ],
  },
  dataDir: {
    flag: 'data-dir',
    argument: '<path>',
    description:
      'Directory for the log and the snapshots. It is created if missing. Only one node can use it at a time.',
    default: './data',
    read: readPath,
    costs: [
      cost(
        'durability',
        'changes',
        'the node has no data, unless you have moved it there',
        ({ usage }) => usage.hasData,
      ),
    ],
  },
  temporary: {
    flag: 'temporary',
    argument: null,
    description:
      'Keep no data after the node exits. The node uses a new directory in TMPDIR, and cannot be part of a cluster. Rejected with --data-dir, --peers, --join and --backup-to.',
    default: 'false',
    read: readSwitch,
    costs: [cost('durability', 'is turned on', 'the node keeps no data', isTurnedOn)],
  },
  peers: {
    flag: 'peers',
    argument: '<id=url,…>',
    description:
      'Initial members of a new cluster, this node included, for example n1=http://10.0.0.1:7380,n2=http://10.0.0.2:7380. Must be the same on every node. Later the data directory names the members, and this setting only gives their addresses.',
    defaultNote: 'none: a cluster of one node',
    read: readPeers,
    costs: [],
  },
  requireBootstrapMarker: {
    flag: 'require-bootstrap-marker',
    argument: null,
    description:
      'Bootstrap a cluster only if the data directory contains a file named "new-cluster", which the node then deletes. Nodes that have lost their disks therefore never start an empty cluster.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'durability',
        'is turned off',
        'nodes that have lost their disks can start an empty cluster',
        isTurnedOff,
      ),
    ],
  },
  join: {
    flag: 'join',
    argument: '<url>',
    description:
      'HTTP address of any node of the cluster that this new node joins. The node receives the data and becomes a voter when it has caught up. With "wait" it waits for "kvorum cluster add". A node that is a member already ignores this setting.',
    defaultNote: 'none',
    read: (text) => (text === 'wait' ? text : readUrl(text)),
    costs: [],
  },
  learner: {
    flag: 'learner',
    argument: null,
    description: 'With --join: receive the data, but do not vote until "kvorum cluster promote".',
    default: 'false',
    read: readSwitch,
    costs: [],
  },
  replace: {
    flag: 'replace',
    argument: '<name>',
    description: 'With --join: replace this voter, which is removed when the new node has caught up.',
    defaultNote: 'none',
    read: readId,
    costs: [cost('peers', 'is set', 'that voter is removed permanently', isSet)],
  },
  removeLearnersAfterMs: {
    flag: 'remove-learners-after',
    argument: '<duration>',
    description:
      'While this node leads, remove a learner that has not finished joining and has been silent for this long, or "never".',
    default: '1d',
    read: durationOrNever,
    costs: [
      cost(
        'peers',
        'is lowered',
        'a new node that is silent for that long is removed permanently',
        isLowered,
      ),
    ],
  },
  removeVotersAfterMs: {
    flag: 'remove-voters-after',
    argument: '<duration>',
    description:
      'While this node leads, remove a voter that has been silent for this long, if three voters remain. A removal is final.',
    default: 'never',
    read: durationOrNever,
    costs: [
      cost(
        'peers',
        'is set or lowered',
        'a voter that is down for that long is removed permanently',
        isLowered,
      ),
    ],
  },
  httpUrl: {
    flag: 'http-url',
    argument: '<url>',
    description: 'URL at which the other nodes reach this node, for example http://10.0.0.4:7380.',
    defaultNote: "this node's URL in `--peers`; without peers, the address that the HTTP port is bound to",
    read: readUrl,
    costs: [OTHER_FOR_PEERS],
  },
  announce: {
    flag: 'announce',
    argument: '<host:port>',
    description: 'Address at which clients reach this node, used in redirects.',
    defaultNote: 'the address that the client port is bound to',
    read: readHostPort,
    costs: [OTHER_FOR_CLIENTS],
  },
  fsync: {
    flag: 'fsync',
    argument: '<mode>',
    description:
      'When the log is synced to the disk: "always" before a write is acknowledged, "interval" once every --fsync-interval, "never" when the operating system decides. Only with "always" do acknowledged writes survive a power failure.',
    default: 'always',
    read: oneOf(FSYNC_MODES),
    costs: [
      cost(
        'durability',
        'syncs less often',
        'a power failure can lose acknowledged writes',
        ({ before, after }) => FSYNC_MODES.indexOf(after) > FSYNC_MODES.indexOf(before),
      ),
    ],
  },
  fsyncIntervalMs: {
    flag: 'fsync-interval',
    argument: '<duration>',
    description: `Time between two syncs with --fsync interval, such as 2s. ${BARE_NUMBER}`,
    default: '1000',
    read: milliseconds(1, 60_000),
    costs: [
      cost(
        'durability',
        'is raised',
        'a power failure can lose more acknowledged writes',
        (change) => isRaised(change) && change.allAfter.fsync === 'interval',
      ),
    ],
  },
  snapshotEntries: {
    flag: 'snapshot-entries',
    argument: '<count>',
    description:
      'Take a snapshot and compact the log after this many log entries, or after entries that took 10 s to apply. An entry is a batch of writes.',
    default: '100000',
    read: wholeNumber(1, 1_000_000_000),
    costs: [],
  },
  snapshotBytes: {
    flag: 'snapshot-bytes',
    argument: '<size>',
    description:
      'Take a snapshot and compact the log after this many bytes of log entries, of which each counts at least 4 KiB with --fsync always. If the last snapshot was larger than this, all snapshot limits grow in proportion.',
    default: '64mb',
    read: size(1024, 2 ** 40),
    costs: [],
  },
  backupTo: {
    flag: 'backup-to',
    argument: '<place>',
    description:
      'Directory or s3://bucket/prefix for scheduled backups and the log between them. If several nodes share a target, only one of them writes to it. The credentials for S3 come from the same places as in the AWS SDK.',
    defaultNote: 'none',
    read: readBackupTarget,
    costs: [
      cost('durability', 'is removed', 'no more backups are written', isTurnedOff),
      cost(
        'durability',
        'names another location',
        'a restore no longer finds the existing backups automatically',
        (change) => wasSet(change) && isSet(change),
      ),
    ],
  },
  backupEncryptTo: {
    flag: 'backup-encrypt-to',
    argument: '<recipient>',
    description:
      'Public key of age (age1…) to which scheduled backups, the archived log and downloaded backups are encrypted. Repeat it, or use commas, for several keys, each of which opens the files.',
    defaultNote: 'none',
    repeats: true,
    read: readRecipients,
    costs: [cost('security', 'is removed', 'new backups can be read without a key', isTurnedOff)],
  },
  backupEveryMs: {
    flag: 'backup-every',
    argument: '<time>',
    description: 'With --backup-to: time between two backups, with s, m, h or d.',
    default: '1h',
    read: readDuration,
    costs: [
      cost(
        'backups',
        'is lowered without a matching rise of backup-keep',
        'new backups displace the existing ones sooner',
        (change) =>
          isLowered(change) &&
          hasBackups(change) &&
          backupHistoryMs(change.allAfter) < backupHistoryMs(change.allBefore),
      ),
    ],
  },
  backupKeep: {
    flag: 'backup-keep',
    argument: '<count>',
    description: 'With --backup-to: number of backups that are kept, with the log since the oldest.',
    default: '24',
    read: wholeNumber(1, 10_000),
    costs: [
      cost(
        'backups',
        'is lowered',
        'all backups but that number of the newest are deleted, with their log',
        (change) => isLowered(change) && hasBackups(change),
      ),
    ],
  },
  backupLogEveryMs: {
    flag: 'backup-log-every',
    argument: '<time>',
    description:
      'With --backup-to: how often new writes are archived, 1s to 1h. When all nodes are lost, so are the writes of about this time.',
    default: '10s',
    read: (text) => {
      if (readDuration(text) > readDuration('1h')) throw new InvalidValue('is too long; use 1s to 1h');
      return readDuration(text);
    },
    costs: [
      cost(
        'durability',
        'is raised',
        'more writes are missing from a restore after the loss of all nodes',
        (change) => isRaised(change) && hasBackups(change),
      ),
    ],
  },
  requireBackupMarker: {
    flag: 'require-backup-marker',
    argument: null,
    description:
      'With --backup-to: never create the file "kvorum-backups", by which a node recognizes the location. This detects storage that is not mounted even when the node first uses it.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'durability',
        'is turned off',
        'a new node whose storage is not mounted raises no alarm',
        (change) => isTurnedOff(change) && hasBackups(change),
      ),
    ],
  },
  compareEveryMs: {
    flag: 'compare-every',
    argument: '<duration>',
    description: `Time between two comparisons of the data on all nodes, such as 1h; 0: never. ${BARE_NUMBER} A comparison runs in the background with 5 % of a processor. Must be the same on every node. A difference is logged as an error and shown by kvorum status.`,
    default: '600000',
    otherwise: 'the nodes compare their data less often',
    read: milliseconds(0, 86_400_000),
    costs: [
      cost(
        'durability',
        'is set to 0',
        'a node whose data differs goes unnoticed',
        ({ after }) => after === 0,
      ),
    ],
  },
  heartbeatMs: {
    flag: 'heartbeat',
    argument: '<duration>',
    description: `Time between two heartbeats of the leader, from 10ms to 1s. ${BARE_NUMBER} A follower starts an election after 10 to 20 missed heartbeats. Must be the same on every node.`,
    default: '100',
    otherwise: 'the node with the shortest heartbeat starts needless elections',
    read: milliseconds(HEARTBEAT_MS_MIN, HEARTBEAT_MS_MAX),
    costs: [
      cost('peers', 'is lowered', 'a busy node is taken for a failed one sooner', isLowered),
      cost('clients', 'is raised', 'a failover takes longer', isRaised),
    ],
  },
  leaderPriority: {
    flag: 'leader-priority',
    argument: '<number>',
    description: `Preference for this node as the leader, 0 to ${LEADER_PRIORITY_MAX}. Leadership moves to the healthy, caught-up voter with the highest priority.`,
    default: '0',
    read: wholeNumber(0, LEADER_PRIORITY_MAX),
    costs: [],
  },
  memory: {
    flag: 'memory',
    argument: '<size>',
    description:
      'Memory that the process may use, at least 128mb. About half of it is for data. When that half is full, writes are rejected or keys are evicted, as with maxmemory. The node with the least memory sets the limit for all.',
    defaultNote: "the memory limit of the container, otherwise half of the machine's memory",
    read: size(MEMORY_BYTES_MIN, 2 ** 44),
    costs: [
      cost(
        'data',
        'is too small for the data, by an estimate',
        'keys are evicted or writes rejected',
        ({ usage }) => usage.memoryShortage ?? false,
      ),
    ],
  },
  clusterSecret: {
    flag: 'cluster-secret',
    argument: '<text>',
    description:
      'Secret with which the nodes authenticate each other. Must be the same on every node. To change it, specify the old and the new secret for a while, separated by a space or a line end.',
    defaultNote: 'none: only allowed on loopback or with `--insecure`; the nodes then use `--password`',
    secret: true,
    read: readClusterSecret,
    costs: [
      cost(
        'peers',
        'loses a secret',
        'the nodes and tools that have only that one are locked out',
        ({ before, after }) =>
          before?.split(' ').some((secret) => after?.split(' ').includes(secret) !== true) ?? false,
      ),
      WEAK_SECRET,
    ],
  },
  password: {
    flag: 'password',
    argument: '<text>',
    description:
      'Password of the user default, for AUTH and HELLO, until ACL SETUSER default changes it. Must be the same on every node.',
    defaultNote: 'none: only allowed on loopback or with `--insecure`',
    secret: true,
    otherwise:
      'a node without a password admits every client, unless ACL SETUSER has given the user default a password',
    read: readPassword,
    // `kvorum apply` keeps the old password valid, and asks before it removes that.
    costs: [WEAK_SECRET],
  },
  resetDefault: {
    flag: 'reset-default',
    argument: null,
    description:
      'When this node has started, give the user default all permissions and reset its password to --password, on all nodes. Use this if no administrator can log in.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'clients',
        'is turned on',
        'every start discards the other passwords of the user default',
        isTurnedOn,
      ),
      cost(
        'security',
        'is turned on',
        'every start enables the user default, with all permissions',
        isTurnedOn,
      ),
    ],
  },
  insecure: {
    flag: 'insecure',
    argument: null,
    description: 'Allow an address other than loopback without a cluster secret or without a password.',
    default: 'false',
    read: readSwitch,
    costs: [cost('security', 'is turned on', 'the node would start without its secrets', isTurnedOn)],
  },
  development: {
    flag: 'development',
    argument: null,
    description:
      'Do not warn, in the log or in kvorum doctor, about short secrets, voters that share a machine, or a loopback address in --announce. Also accept the secrets of the Compose files beyond loopback.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'security',
        'is turned on',
        'nothing warns of short secrets, or of voters that share a machine',
        isTurnedOn,
      ),
    ],
  },
  tlsCert: {
    flag: 'tls-cert',
    argument: '<file>',
    description:
      'PEM file with the certificate of this node, followed by any intermediate CAs. Turns TLS on for clients, the HTTP API and the other nodes. The three TLS files are read again when they change.',
    defaultNote: 'none',
    read: readPath,
    costs: [
      cost(
        'clients',
        'is set or removed',
        'clients must turn TLS on or off too',
        (change) => wasSet(change) !== isSet(change),
      ),
      cost('security', 'is removed', 'traffic is not encrypted', isTurnedOff),
    ],
  },
  tlsKey: {
    flag: 'tls-key',
    argument: '<file>',
    description: 'PEM file with the private key of --tls-cert, without a passphrase.',
    defaultNote: 'none',
    read: readPath,
    costs: [],
  },
  tlsCa: {
    flag: 'tls-ca',
    argument: '<file>',
    description: 'PEM file with the CAs that sign the certificates of nodes and clients.',
    defaultNote: 'none',
    read: readPath,
    costs: [
      cost(
        'peers',
        'names another file',
        'certificates from CAs that are not in that file are rejected',
        (change) => wasSet(change) && isSet(change),
      ),
    ],
  },
  tlsPort: {
    flag: 'tls-port',
    argument: '<port>',
    description:
      'Separate TCP port for Redis clients with TLS. --port is then open only with --tls-allow-plain.',
    defaultNote: 'none: clients with TLS use `--port`',
    read: wholeNumber(0, PORT_MAX),
    costs: [OTHER_FOR_CLIENTS],
  },
  tlsAllowPlain: {
    flag: 'tls-allow-plain',
    argument: null,
    description:
      'While a running cluster changes to TLS: also talk to clients and nodes that have no TLS yet.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost('clients', 'is turned off', 'clients and nodes without TLS are locked out', isTurnedOff),
      cost('security', 'is turned on', 'clients can send passwords and data unencrypted', isTurnedOn),
    ],
  },
  tlsCertUsers: {
    flag: 'tls-cert-users',
    argument: null,
    description:
      'Log a client in as the user that the common name (CN) of its certificate names, without a password.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost('clients', 'is turned off', 'clients that log in with a certificate are locked out', isTurnedOff),
      cost(
        'security',
        'is turned on',
        'any certificate from the CA logs in as the user that it names, without a password',
        isTurnedOn,
      ),
    ],
  },
  maxClients: {
    flag: 'max-clients',
    argument: '<count>',
    description:
      'Maximum number of client connections; lower if the process may not open that many files. Further connections get an error and are closed.',
    default: '10000',
    read: wholeNumber(1, 1_000_000),
    costs: [
      cost(
        'lockout',
        'is lowered to the number of connected clients or below',
        'some of them cannot connect again',
        (change) => isLowered(change) && change.after <= change.usage.clients,
      ),
      cost(
        'clients',
        'is lowered',
        'connections beyond that number are rejected',
        (change) => isLowered(change) && change.after > change.usage.clients,
      ),
    ],
  },
  maxRequestBytes: {
    flag: 'max-request-bytes',
    argument: '<size>',
    description:
      'Maximum size of a client request, all arguments together, up to 128mb. Larger requests get an error. Must be the same on every node.',
    default: '32mb',
    otherwise: 'one node rejects requests that the other accepts',
    // Measured: 100 MB take three nodes 4 to 5 s; with 300 MB the leader is busy beyond an election timeout.
    read: size(1024, 128 * 2 ** 20),
    costs: [cost('clients', 'is lowered', 'larger requests are rejected', isLowered)],
  },
  databases: {
    flag: 'databases',
    argument: '<count>',
    description: `Number of databases for SELECT, up to ${DATABASES_MAX}. Lowering it only removes the highest databases that are empty. Must be the same on every node.`,
    default: '16',
    otherwise: 'the number of databases changes with the leader',
    read: wholeNumber(1, DATABASES_MAX),
    costs: [
      cost('clients', 'is lowered', 'clients cannot select a higher database that is empty', isLowered),
    ],
  },
  followerReads: {
    flag: 'follower-reads',
    argument: null,
    description:
      'Run reads on the node that receives them, as after READONLY. Reads stay linearizable: a follower asks the leader how current its data must be.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'clients',
        'is turned off',
        'a follower that is no proxy redirects reads',
        (change) => isTurnedOff(change) && !change.allAfter.proxy,
      ),
    ],
  },
  relaxedOrder: {
    flag: 'relaxed-order',
    argument: null,
    description:
      'At a proxy of several shards: send the pipelined requests of a connection to all shards concurrently, so that they take effect in order only within each hash slot, as with a cluster client.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'durability',
        'is turned on',
        'the requests of a pipeline can take effect out of order',
        isTurnedOn,
      ),
    ],
  },
  clusterEnabled: {
    flag: 'cluster-enabled',
    argument: '<switch>',
    description:
      'With "no", the node is a proxy: it serves all requests, like a single Redis server. It forwards them to the leader, rejects CLUSTER commands, and reports cluster_enabled:0. Implies --standalone. Replication is not affected.',
    default: 'yes',
    read: readSwitch,
    costs: [OTHER_FOR_CLIENTS],
  },
  standalone: {
    flag: 'standalone',
    argument: null,
    description:
      'Serve clients of a single Redis server and cluster clients alike. The node is a proxy, as with --cluster-enabled no, but keeps the CLUSTER commands. It changes the defaults of --proxy and --unknown-outcome.',
    default: 'false',
    defaultWith: { applies: ({ clusterEnabled }) => !clusterEnabled, value: 'true' },
    read: readSwitch,
    costs: [NO_FORWARDING],
  },
  sentinelPort: {
    flag: 'sentinel-port',
    argument: '<port>',
    description:
      'TCP port at which Redis Sentinel clients look up the leader, usually 26379; 0 takes a free one. The node then forwards requests to the leader, like a proxy.',
    defaultNote: 'none',
    read: wholeNumber(0, PORT_MAX),
    costs: [cost('clients', 'changes or is removed', LOCKED_OUT, wasSet)],
  },
  sentinelName: {
    flag: 'sentinel-name',
    argument: '<name>',
    description: 'With --sentinel-port: the master name that clients ask for. Use the same on every node.',
    default: 'mymaster',
    read: readSentinelName,
    costs: [cost('clients', 'changes', LOCKED_OUT, hasSentinelClients)],
  },
  sentinelPassword: {
    flag: 'sentinel-password',
    argument: '<text>',
    description:
      "With --sentinel-port: clients must log in there, with this password or as one of the cluster's users.",
    defaultNote: 'none: clients log in as users, if the client port needs that',
    secret: true,
    read: readPassword,
    costs: [
      cost('clients', 'changes', LOCKED_OUT, hasSentinelClients),
      cost(
        'security',
        'is removed while sentinel-open is on',
        'anyone can look up the addresses of the nodes',
        (change) => isTurnedOff(change) && hasSentinelClients(change) && change.allAfter.sentinelOpen,
      ),
    ],
  },
  sentinelOpen: {
    flag: 'sentinel-open',
    argument: null,
    description:
      'With --sentinel-port and without --sentinel-password: let anyone look up the addresses of the nodes and the leader, for clients that cannot log in there.',
    default: 'false',
    read: readSwitch,
    costs: [
      cost(
        'security',
        'is turned on',
        'anyone can look up the addresses of the nodes',
        (change) => isTurnedOn(change) && hasSentinelClients(change),
      ),
      cost(
        'clients',
        'is turned off',
        'Sentinel clients that do not log in are locked out',
        (change) => isTurnedOff(change) && hasSentinelClients(change),
      ),
    ],
  },
  proxy: {
    flag: 'proxy',
    argument: null,
    description:
      'Forward requests to the leader instead of redirecting clients, and change nothing else. For cluster clients behind one address, such as a Kubernetes Service. Other clients are better served by --cluster-enabled no or --standalone, which include it.',
    default: 'false',
    defaultWith: { applies: ({ standalone }) => standalone, value: 'true' },
    read: readSwitch,
    costs: [NO_FORWARDING],
  },
  unknownOutcome: {
    flag: 'unknown-outcome',
    argument: '<way>',
    description:
      'How a client learns that the outcome of its write is unknown: "error" replies -UNKNOWN, "disconnect" closes the connection, which client libraries for Redis understand.',
    default: 'error',
    defaultNote: '`error`; `disconnect` with `--cluster-enabled no`, `--standalone` or `--sentinel-port`',
    defaultWith: {
      applies: ({ standalone, sentinelPort }) => standalone || sentinelPort !== null,
      value: 'disconnect',
    },
    read: oneOf(UNKNOWN_OUTCOMES),
    costs: [
      cost(
        'clients',
        'changes',
        'a failover gives clients errors, or makes them reconnect and send writes again',
      ),
    ],
  },
  logLevel: {
    flag: 'log-level',
    argument: '<level>',
    description: `Lowest level that is logged: ${LOG_LEVELS.join(', ')}.`,
    default: 'info',
    read: oneOf(LOG_LEVELS),
    costs: [
      cost('security', 'is set to silent', 'the log has no audit trail', ({ after }) => after === 'silent'),
    ],
  },
  logFormat: {
    flag: 'log-format',
    argument: '<format>',
    description:
      'Log format: "text" for people, "json" for programs, "auto" for text on a terminal and JSON elsewhere.',
    default: 'auto',
    read: oneOf(['auto', 'json', 'text']),
    costs: [],
  },
};

export type Environment = Readonly<Record<string, string | undefined>>;

export const VARIABLE_PREFIX = 'KVORUM_';

/** `KVORUM_HTTP_PORT` for `http-port`. */
export function variableOf(setting: Pick<Setting<unknown>, 'flag'>): string {
  return `${VARIABLE_PREFIX}${setting.flag.toUpperCase().replaceAll('-', '_')}`;
}
