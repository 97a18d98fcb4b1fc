/** What a shard's log says about slots and moves. Plain data: snapshots hold it as JSON. */
import { ALL_SLOTS, type Ranges } from './ranges.ts';
import type { Claim, SlotMap } from './slot-map.ts';

/** The name of the shard that a cluster begins as. */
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

/** A place in a walk over the keys: see `entry-table.ts` for the buckets. */
export interface Cursor {
  readonly database: number;
  readonly bucket: number;
  /** The last key of the bucket that was visited. */
  readonly after: string | null;
}

export const FIRST_CURSOR: Cursor = { database: 0, bucket: 0, after: null };

/** How far the copy of a move has come. */
export interface Position {
  /** The number of chunks that were taken. */
  readonly chunks: number;
  /** Null when all keys were visited. */
  readonly cursor: Cursor | null;
  /** The last change that was copied: see `changes.ts`. */
  readonly change: number;
  /** Names the long value whose first parts were taken, for the node that has its other parts. */
  readonly inside: string | null;
}

export const FIRST_POSITION: Position = { chunks: 0, cursor: FIRST_CURSOR, change: 0, inside: null };

/** A move as an operator asks for it. */
export interface Move {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly slots: Ranges;
  readonly pauseMsMax: number;
  /** How far `pauseMsMax` may be raised for keys that keep changing. Missing: not at all. */
  readonly pauseMsLimit?: number;
  /** 0: no limit. */
  readonly bytesPerSecond: number;
}

/** Numbers of hidden keys, by database. */
export interface KeyCounts {
  keys: number[];
  /** Those with an expiry time. Counted from format 8 on. */
  expiring?: number[];
}

/** One shard's side of a migration. */
interface Side {
  /**
   * The format of the entry that started it; missing before 8. From 8 on a migration survives flushes, and
   * withholds the events of hidden keys.
   */
  format?: number;
}

/** A move to this shard. `closing`: the old owner may have released the slots. */
export interface Arrival extends Side, KeyCounts {
  readonly move: Move;
  readonly createdAt: number;
  phase: 'queued' | 'copying' | 'closing' | 'accepted' | 'dropped';
  /** Never used twice by this shard; the old owner knows the move by it. 0 while the move is queued. */
  attempt: number;
  retries: number;
  startedAt: number;
  position: Position;
  bytes: number;
  /** Why the attempt was dropped. */
  ending: { readonly outcome: 'cancelled' | 'failed' | 'again'; readonly reason: string } | null;
}

/** The move from this shard. */
export interface Departure extends Side {
  readonly move: Move;
  readonly attempt: number;
  readonly startedAt: number;
  /** The epoch of the handover; 0 until the slots are released. */
  epoch: number;
  /** Why the copy can't be completed. */
  spoiled: string | null;
  /** The changes up to this number are forgotten, because the target has them. From format 8 on. */
  copied?: number;
}

export interface EndedMove {
  readonly move: Move;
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

export interface ShardState {
  readonly name: string;
  /** The Raft group in which this state is valid. In any other, the shard serves no key. */
  clusterId: string;
  /** All shards. The first one keeps the common tables, and this list. */
  shards: readonly ShardRecord[];
  map: SlotMap;
  /** Counts the changes of the common tables. */
  commonVersion: number;
  /** The version that last deleted a user. */
  usersDeletedAt: number;
  /** First shard only, since format 8: the version that created each user. */
  usersCreatedAt?: readonly (readonly [name: string, version: number])[];
  /** The shard is being removed, and takes no slots. */
  isRetired: boolean;
  /** A session was removed to make room, so a missing one may have written here. */
  hasForgotten: boolean;
  /** The latest time of a log that slots came from. */
  time: number;
  attempts: number;
  /** The first one is under way. */
  readonly arrivals: Arrival[];
  departure: Departure | null;
  /** By the id of a shard's group: its last attempt that has ended. Late offers are refused by it. */
  readonly ended: Record<string, number>;
  /** Where the removal of the keys of other shards goes on, and their number by database. */
  sweep: (KeyCounts & { cursor: Cursor }) | null;
  history: readonly EndedMove[];
  /** By the id of a shard's group: the last slots that it has accepted from here. From format 8 on. */
  cutovers?: Readonly<Record<string, Claim>>;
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

/** Adds to a count by database. The array gets no holes, which JSON could not keep. */
export function addTo(counts: number[], database: number, count: number): void {
  while (counts.length <= database) counts.push(0);
  counts[database] = Math.max(0, (counts[database] ?? 0) + count);
}
