/** A shard's replicated state about slots and migrations. Plain data, because snapshots store it as JSON. */
import { FORMAT_OF } from '../entry-format.ts';
import { ALL_SLOTS, type Ranges } from './ranges.ts';
import type { Claim, SlotMap } from './slot-map.ts';

/** The name of a cluster's initial shard. */
export const FIRST_SHARD = 'main';

/** The map of a cluster that never had a second shard. */
export const FIRST_MAP: SlotMap = [{ owner: FIRST_SHARD, epoch: 0, slots: ALL_SLOTS }];

export interface ShardRecord {
  readonly name: string;
  /** The id of the shard's Raft group. A restore or a recovery gives the group another one. */
  readonly clusterId: string;
  /** HTTP addresses of its members. */
  readonly urls: readonly string[];
}

/** A position in a scan of all keys. See `entry-table.ts` for the buckets. */
export interface Cursor {
  readonly database: number;
  readonly bucket: number;
  /** The last key that was visited in the current bucket. */
  readonly after: string | null;
}

export const FIRST_CURSOR: Cursor = { database: 0, bucket: 0, after: null };

/** The progress of a migration's copy. */
export interface Position {
  /** The number of chunks that the target has applied. */
  readonly chunks: number;
  /** Null when all keys were visited. */
  readonly cursor: Cursor | null;
  /** The last change that was copied: see `changes.ts`. */
  readonly change: number;
  /**
   * Set while a large value is partly copied. Identifies that value to the node that holds its remaining
   * parts.
   */
  readonly inside: string | null;
}

export const FIRST_POSITION: Position = { chunks: 0, cursor: FIRST_CURSOR, change: 0, inside: null };

/** A slot migration as an operator has requested it. */
export interface Migration {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly slots: Ranges;
  readonly pauseMsMax: number;
  /**
   * `pauseMsMax` limits how long the cutover may delay requests. For keys that keep changing, it may be
   * raised up to this value. If missing, it is never raised.
   */
  readonly pauseMsLimit?: number;
  /** Rate limit of the copy; 0 for no limit. */
  readonly bytesPerSecond: number;
  /** The source's entry in {@link ShardState.withdrawals} when the migration was queued. Missing means 0. */
  readonly withdrawals?: number;
}

/**
 * Numbers of hidden keys, by database. A key is hidden if it is stored in a shard that does not own its slot.
 */
export interface KeyCounts {
  keys: number[];
  /** How many of these keys have an expiry time. Counted from log format 8 on. */
  expiring?: number[];
}

/** One shard's side of a migration. */
interface Side {
  /**
   * The log format of the entry that started the migration; missing before log format 8. From then on, a
   * migration survives flushes, and withholds the keyspace events of keys that no shard is serving.
   */
  format?: number;
}

/** An incoming migration. In the phase `closing`, the source may already have stopped serving the slots. */
export interface IncomingMigration extends Side, KeyCounts {
  readonly move: Migration;
  readonly createdAt: number;
  phase: 'queued' | 'copying' | 'closing' | 'accepted' | 'dropped';
  /** Unique within this shard; the source identifies the attempt by it. 0 while the migration is queued. */
  attempt: number;
  retries: number;
  startedAt: number;
  position: Position;
  bytes: number;
  /** Why the attempt was dropped. */
  ending: { readonly outcome: 'cancelled' | 'failed' | 'again'; readonly reason: string } | null;
}

/** The outgoing migration. */
export interface OutgoingMigration extends Side {
  readonly move: Migration;
  readonly attempt: number;
  readonly startedAt: number;
  /** The epoch of the cutover; 0 as long as this shard still serves the slots. */
  epoch: number;
  /** Why the copy can't be completed. */
  spoiled: string | null;
  /** Changes up to this number have been discarded, because the target has them. From log format 8 on. */
  copied?: number;
}

export interface EndedMigration {
  readonly move: Migration;
  readonly outcome: 'done' | 'cancelled' | 'failed';
  readonly reason: string;
  readonly retries: number;
  readonly keys: number;
  readonly bytes: number;
  readonly pauseMs: number;
  readonly createdAt: number;
  readonly startedAt: number;
  readonly endedAt: number;
}

/** How far a shard has copied the first shard's lease table: see `lease-copies.ts`. */
export interface LeaseProgress {
  /** The number of leases that have ended. The first shard counts them, and uses no other field. */
  readonly ends: number;
  /** Among the ids up to this one, the only outdated copies are those of later ends. */
  readonly checked: number;
  /** A lease with an id up to this one has either a copy or has ended. */
  readonly received: number;
}

export const NO_LEASE_PROGRESS: LeaseProgress = { ends: 0, checked: 0, received: 0 };

export interface ShardState {
  readonly name: string;
  /** The id of the Raft group in which this state is valid. In any other group the shard serves no keys. */
  clusterId: string;
  /**
   * All shards. The first one holds the authoritative copy of this list and of the common tables (settings,
   * function libraries and users).
   */
  shards: readonly ShardRecord[];
  map: SlotMap;
  /**
   * The version of the common tables (settings, function libraries and users), incremented with each change.
   */
  commonVersion: number;
  /** The last `commonVersion` in which a user was deleted. */
  usersDeletedAt: number;
  /** The `commonVersion` in which each user was created. Only on the first shard, from log format 8 on. */
  usersCreatedAt?: readonly (readonly [name: string, version: number])[];
  /** The shard is being removed, and accepts no slots. */
  isRetired: boolean;
  /**
   * Whether an exactly-once session was ever evicted. If so, a session that this shard does not know may
   * still have written here.
   */
  hasForgotten: boolean;
  /**
   * The highest id of a session whose writes to this shard's slots may be forgotten. A delayed request must
   * not open such a session again, or its retries would run twice. From log format 10 on.
   */
  sessionHorizon?: number;
  /** The latest log time received from the source of a migration. */
  time: number;
  attempts: number;
  /** The queue of incoming migrations. Only the first can be in progress. */
  readonly arrivals: IncomingMigration[];
  departure: OutgoingMigration | null;
  /** The last attempt that has ended, by the target's Raft group id. Used to reject delayed offers. */
  readonly ended: Record<string, number>;
  /**
   * The cursor of the sweep, which deletes the keys of other shards, and the number of such keys by database.
   */
  sweep: (KeyCounts & { cursor: Cursor }) | null;
  history: readonly EndedMigration[];
  /**
   * The slots that each target last accepted from this shard, by the target's Raft group id. From log format
   * 8 on.
   */
  cutovers?: Readonly<Record<string, Claim>>;
  /**
   * By the target's name: how often this shard has cancelled all its migrations to that target. It rejects
   * those that were queued with a lower count. From log format 9 on.
   */
  withdrawals?: readonly (readonly [to: string, count: number])[];
  /** From log format 8 on. */
  leases?: LeaseProgress;
  /**
   * Set by `kvorum restore --shard`, until this shard has connected to the others that were restored from the
   * backup `id`. `firstUrl`: an HTTP address of the first of them.
   */
  restore?: { readonly id: string; readonly firstUrl: string };
}

export function newState(
  name: string,
  clusterId: string,
  shards: readonly ShardRecord[],
  map: SlotMap,
): ShardState {
  return {
    name,
    clusterId,
    shards,
    map,
    commonVersion: 0,
    usersDeletedAt: 0,
    isRetired: false,
    hasForgotten: false,
    time: 0,
    attempts: 0,
    arrivals: [],
    departure: null,
    ended: {},
    sweep: null,
    history: [],
  };
}

export function raiseSessionHorizon(state: ShardState, id: number, format: number): void {
  if (format >= FORMAT_OF.sessionHorizon && id > (state.sessionHorizon ?? 0)) state.sessionHorizon = id;
}

/** Adds to the count of a database. Pads the array with zeros, because JSON can't represent holes. */
export function addTo(counts: number[], database: number, count: number): void {
  while (counts.length <= database) counts.push(0);
  counts[database] = Math.max(0, (counts[database] ?? 0) + count);
}
