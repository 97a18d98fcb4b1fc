/** The RPC with which a node tells another one how many subscribers it has: see `subscriber-counts.ts`. */
import type { Space } from './subscriptions.ts';

export const COUNT_REPORT_RPC = 'subscribers';
/** Longer names are not reported. */
export const NAME_BYTES_MAX: number = 64 * 1024;
/** A report ends with the name by which it reaches this size. */
export const REPORT_BYTES: number = 64 * 1024;
/** JSON takes up to six bytes for each byte of a name. */
export const ENCODED_REPORT_BYTES_MAX: number = 8 * (REPORT_BYTES + NAME_BYTES_MAX);

/** Timeouts are counted in ticks, so that a node does not blame its peers for a pause of its own. */
export const TICK_MS = 100;
/** A node with subscribers reports at least this often. */
export const HEARTBEAT_TICKS = 10;
/** The subscribers of a node that has not reported for this long no longer count. */
export const EXPIRY_TICKS = 50;

/** The current number of subscribers of a name at the sender. */
export type Count = readonly [space: Space, name: string, subscribers: number];

export interface CountReport {
  /** The sender, as in {@link CountPeer.id}. */
  readonly from: string;
  /** A random id of the series of reports that `sequence` numbers. */
  readonly series: string;
  readonly sequence: number;
  /** Whether the report replaces all earlier ones. Otherwise it continues the previous one. */
  readonly isFirst: boolean;
  readonly counts: readonly Count[];
}

export interface CountPeer {
  /** Unique among the nodes of all shards. */
  readonly id: string;
  /** Resolves to false if the peer missed the previous report. Rejects if it does not respond in time. */
  send(report: CountReport): Promise<boolean>;
}

export interface CountPeers {
  readonly ownId: string;
  /** Returns the nodes that count this node's subscribers. */
  list(): readonly CountPeer[];
}
