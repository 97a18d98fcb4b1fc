/**
 * The response types of the routes under `/v1/console/`. The page is compiled against these types, so this
 * file imports nothing that needs Node. Keys and arguments are byte strings. Members of different releases
 * send each other {@link Reports}: fields may be added, but not changed.
 */
import type { Described } from '../commands/hints.ts';
import type { MemoryPart, NamesPart, TreePart } from '../reports/key-tree.ts';
import type { ClusterSummary, ShardSummary } from '../shards/admin/status-types.ts';
import type { Traffic } from '../reports/traffic.ts';

export interface Views {
  readonly session: Session;
  readonly overview: Overview;
  readonly shards: ShardsView;
  readonly timeline: Collected<TimelineEvent>;
  readonly slowlog: Collected<SlowEntry> & { readonly slowerThanMicroseconds: number };
  readonly clients: Collected<ClientReport>;
  readonly disconnect: Disconnection;
  /** The first has no keys, and the second has only keys. */
  readonly traffic: Traffic;
  readonly hotkeys: Traffic & Coverage;
  readonly largest: LargestKeys;
  /** One part for each shard. */
  readonly tree: { readonly parts: readonly TreePart[] };
  readonly names: { readonly parts: readonly NamesPart[] };
  readonly memory: { readonly parts: readonly MemoryPart[] };
  /**
   * `gone`: the keys that were missing already. `problem`: why some of the keys may not have been deleted,
   * other than that they have changed.
   */
  readonly delete: { readonly deleted: number; readonly gone: number; readonly problem: string | null };
  /** What the user may not run on one key. */
  readonly denied: { readonly commands: readonly OfferedCommand[] };
  /** `local`: names of the commands that `local-commands.ts` runs. */
  readonly commands: {
    readonly all: readonly Described[];
    readonly local: readonly string[];
    readonly manyKeys: boolean;
  };
}

/** The reports that members send each other, by topic. */
export interface Reports {
  readonly state: NodeReport;
  readonly timeline: readonly TimelineEvent[];
  readonly slowlog: readonly SlowEntry[];
  readonly clients: readonly [ClientReport];
  readonly traffic: readonly [Traffic];
  readonly disconnect: readonly [Disconnection];
}

/** What a list lacks. */
export interface Coverage {
  /** The nodes or shards that did not respond. */
  readonly missing?: readonly string[];
  /** The number of items that the user may not see. */
  readonly hidden?: number;
}

export interface Disconnection {
  readonly wasConnected: boolean;
}

export interface Session {
  readonly databases: number;
  /** The number of buckets of the key table. */
  readonly buckets: number;
  readonly user: string;
  readonly node: string;
  /** The shard of the node; `null` while there is only one. */
  readonly shard: string | null;
  /** Whether actions need the cluster secret. */
  readonly hasSecret: boolean;
  /** Whether the user can manage the cluster, with the secret if there is one. */
  readonly mayOperate: boolean;
  /** What the user may run on no key. */
  readonly denied: readonly OfferedCommand[];
}

/** The commands whose permissions decide which pages and actions the console offers. */
export const OFFERED_COMMANDS = [
  'info',
  'acl|log',
  'scan',
  'type',
  'get',
  'memory|usage',
  'hotkeys|get',
  'kvorum.locks',
  'kvorum.lease|list',
  'kvorum.lease|of',
  'client|list',
  'slowlog|get',
  'client|kill',
  'config|set',
  'kvorum.lease|kill',
  'kvorum.lease|revoke',
  'exists',
  'kvorum.version',
  'del',
  'pexpire',
  'persist',
  'renamenx',
  'set',
  'append',
  'hsetnx',
  'hsetex',
  'hdel',
  'hpttl',
  'rpush',
  'lset',
  'lrem',
  'sadd',
  'srem',
  'zadd',
  'zrem',
  'xadd',
  'xdel',
  'json.set',
  'json.arrappend',
] as const;

export type OfferedCommand = (typeof OFFERED_COMMANDS)[number];

export interface Overview {
  readonly clusterId: string;
  readonly leader: string | null;
  readonly term: number;
  readonly members: readonly MemberView[];
}

export interface MemberView {
  readonly id: string;
  readonly url: string;
  readonly voter: boolean;
  /**
   * Entries that the leader has and the member has not acknowledged; `null` without a report from the leader.
   */
  readonly lagEntries: number | null;
  /** Age of the oldest of these entries. */
  readonly lagMs: number | null;
  /** `null` when the member does not respond; `problem` gives the reason. */
  readonly report: NodeReport | null;
  readonly problem: string | null;
  /** For the charts. Includes what the member reported before it stopped or restarted. */
  readonly samples: Usage['samples'];
}

export interface ShardsView extends ClusterSummary, Coverage {
  readonly shards: readonly ShardView[];
}

export interface ShardView extends ShardSummary {
  readonly leaderUrl: string | null;
  /** The alarms of the shard's nodes, each name once. */
  readonly alarms: readonly AlarmView[];
}

export interface NodeReport {
  readonly version: string;
  readonly uptimeSeconds: number;
  readonly role: string;
  readonly term: number;
  readonly lastIndex: number;
  readonly appliedIndex: number;
  readonly keys: number;
  readonly members: readonly {
    readonly id: string;
    readonly match: number | null;
    readonly oldestMs?: number;
  }[];
  readonly clockOffsetMs?: number;
  readonly alarms: readonly AlarmView[];
  readonly transfer?: { readonly problem?: string | null; readonly summary?: string };
  readonly usage: Usage;
}

export interface AlarmView {
  readonly name: string;
  readonly level: 'warning' | 'error';
  readonly member: string | null;
  readonly message: string;
  readonly remedy: string;
}

export interface Usage {
  readonly clients: number;
  readonly dataBytes: number;
  readonly dataBytesMax: number;
  /** Resident memory without mapped files, and `--memory`. */
  readonly heapBytes: number;
  readonly heapBytesMax: number;
  readonly diskFreeBytes: number | null;
  readonly diskBytes: number | null;
  /** Oldest first. Samples carry an age rather than a timestamp, because the clocks of nodes may differ. */
  readonly samples: readonly (Sample & { readonly ageMs: number })[];
}

/** Rates per second, and 99th percentiles; `null` where nothing was timed. */
export interface Sample {
  readonly reads: number;
  readonly writes: number;
  readonly refused: number;
  readonly commitMs: number | null;
  readonly readRoundMs: number | null;
  readonly fsyncMs: number | null;
}

/** Items of all members. `missing`: members that did not respond. */
export interface Collected<Item> {
  readonly items: readonly (Item & { readonly node: string })[];
  readonly missing: readonly string[];
}

/** Each kind has its own bound at each node, so that a flood of rejections can't evict an election. */
export const EVENTS_PER_KIND_MAX = 50;

export interface TimelineEvent {
  /** Ms since 1970, by the clock of the node. */
  readonly at: number;
  readonly kind: 'election' | 'member' | 'snapshot' | 'alarm' | 'refusal' | 'stall' | 'audit' | 'other';
  readonly level: 'info' | 'warning' | 'error';
  readonly message: string;
  readonly details: string;
}

/** The page shows this many entries of the slow logs. */
export const SLOW_ROWS_MAX = 128;

export const SLOW_ORDERS: Readonly<
  Record<'Slowest' | 'Newest', (one: SlowEntry, other: SlowEntry) => number>
> = {
  Slowest: (one, other) => other.microseconds - one.microseconds,
  Newest: (one, other) => other.at - one.at,
};

export interface SlowEntry {
  /** Seconds since 1970. */
  readonly at: number;
  readonly microseconds: number;
  readonly args: readonly string[];
  readonly address: string;
  readonly name: string;
}

export interface ClientReport {
  readonly total: number;
  readonly matched: number;
  /** The first of the matching clients. */
  readonly clients: readonly ClientView[];
}

export interface ClientView {
  readonly id: number;
  readonly address: string;
  readonly name: string;
  readonly user: string;
  readonly library: string;
  readonly database: number;
  readonly command: string;
  /** As in CLIENT LIST. */
  readonly flags: string;
  readonly ageMs: number;
  readonly idleMs: number;
  /** Buffered requests and replies. */
  readonly bytes: number;
  /** Totals since the client connected. */
  readonly commands: number;
  readonly networkBytes: number;
}

export type ClientOrder = 'Newest' | 'Oldest' | 'Idlest' | 'Largest' | 'Commands' | 'Network';

export const CLIENT_ORDERS: Readonly<Record<ClientOrder, (one: ClientView, other: ClientView) => number>> = {
  Newest: (one, other) => one.ageMs - other.ageMs || other.id - one.id,
  Oldest: (one, other) => other.ageMs - one.ageMs || one.id - other.id,
  Idlest: (one, other) => other.idleMs - one.idleMs,
  Largest: (one, other) => other.bytes - one.bytes,
  Commands: (one, other) => other.commands - one.commands,
  Network: (one, other) => other.networkBytes - one.networkBytes,
};

export const CLIENT_FILTER_BYTES_MAX = 100;

/** The largest keys of one part of the keyspace. The scan is over when `next` is `end`. */
export interface LargestKeys {
  readonly keys: readonly LargeKey[];
  readonly next: number;
  readonly end: number;
}

export interface LargeKey {
  /** Only a prefix of the key, if `cut`. */
  readonly key: string;
  readonly cut: boolean;
  readonly bucket: number;
  readonly version: number;
  readonly type: string;
  readonly size: number;
}
