/**
 * Applies the log entries that add, remove and recover shards, and those that copy the common tables
 * (settings, function libraries and users).
 */
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import type { MetaTable } from '../replicated/meta.ts';
import { Changes } from '../shard/changes.ts';
import { IncomingValue } from '../shard/items.ts';
import { type LeaseMark, recoverLeases } from './lease-copies.ts';
import { ALL_SLOTS, flagsOf, type Ranges, rangesText, without } from '../slots/ranges.ts';
import { CROSS_SLOT_SETTING } from '../shard/shard.ts';
import { keySlot } from '../slots/slot.ts';
import { highestEpoch, type SlotMap, slotsOf } from '../slots/slot-map.ts';
import {
  addTo,
  type KeyCounts,
  newState,
  raiseSessionHorizon,
  type ShardRecord,
  type ShardState,
} from '../slots/state.ts';
import { deliver, WithheldEvents } from '../shard/withheld-events.ts';

/** Limited because every node keeps a long-poll request open to each other shard. */
export const SHARDS_MAX = 64;

/**
 * A version of the tables that all shards copy from the first shard (settings, function libraries and users),
 * as a diff against version `from`.
 */
export interface CommonTablesDiff extends Pick<ShardState, 'commonVersion' | 'usersDeletedAt' | 'shards'> {
  readonly from: number;
  readonly texts: readonly (readonly [table: MetaTable, key: string, text: string | null])[];
}

/** Returns why no shard can be added; null if one can. */
export function whyNoShardCanBeAdded({ shard, meta }: Pick<Context, 'shard' | 'meta'>): string | null {
  const { state, isActive, isReadOnly } = shard.transfer;
  if (isActive || isReadOnly)
    return `a live ${state?.direction} needs a cluster of one shard; end it with --cutover or --abandon`;
  if (!shard.isStrict(meta))
    return `requests may still use keys of several slots; see kvorum shard check, then CONFIG SET ${CROSS_SLOT_SETTING} no`;
  const count = shard.state?.shards.length ?? 1;
  return count < SHARDS_MAX ? null : `a cluster can have ${SHARDS_MAX} shards`;
}

/** Adds a shard to the cluster. Runs on the first shard only, whose own record is `own`. */
export function add(context: Context, own: ShardRecord, added: ShardRecord): void {
  const { shard } = context;
  const known = shard.state?.shards ?? [own];
  const same = known.find(({ name, clusterId }) => name === added.name || clusterId === added.clusterId);
  if (same?.name === added.name && same.clusterId === added.clusterId) return;
  if (same !== undefined)
    rejectWith(`ERR the cluster has a shard ${same.name} already; choose another name, and new nodes`);
  const obstacle = shard.isFirst ? whyNoShardCanBeAdded(context) : 'only the first shard adds others';
  if (obstacle !== null) rejectWith(`ERR ${obstacle}`);
  const state = (shard.state ??= newState(
    own.name,
    own.clusterId,
    [],
    [{ owner: own.name, epoch: 0, slots: ALL_SLOTS }],
  ));
  // If this is the only shard, refresh its own record: it may have been restored into a Raft group with a
  // different id.
  if (!shard.hasOthers) [state.clusterId, state.shards] = [own.clusterId, [own]];
  state.shards = [...state.shards, added];
  shard.transfer.update(shard.transfer.state, null);
  state.commonVersion++;
}

/** Turns an empty cluster into a shard that owns no slots. */
export function join({ databases, shard, leases }: Context, first: ShardRecord, own: ShardRecord): void {
  const { state } = shard;
  if (state?.name === own.name && state.shards[0]?.clusterId === first.clusterId && !state.isRetired) return;
  if (state !== null)
    rejectWith(`ERR these nodes are or were the shard ${state.name}; start them with new data directories`);
  if (shard.transfer.state !== null)
    rejectWith('ERR these nodes were used for a live import or export; start them with new data directories');
  if (databases.size > 0)
    rejectWith(
      `ERR these nodes hold ${databases.size} keys; a new shard must be empty. Export the keys, and import them later`,
    );
  if (leases.size > 0)
    rejectWith(
      `ERR these nodes hold ${leases.size} leases; a new shard must be empty. End them with KVORUM.LEASE KILL`,
    );
  shard.state = newState(
    own.name,
    own.clusterId,
    [first, own],
    [{ owner: first.name, epoch: 0, slots: ALL_SLOTS }],
  );
  shard.isFenced = false;
}

export function retire({ shard }: Context, state: ShardState): void {
  if (shard.slots.length > 0)
    rejectWith(`ERR the shard ${state.name} still owns the slots ${rangesText(shard.slots)}`);
  if (state.arrivals.length > 0 || state.departure !== null)
    rejectWith(`TRYAGAIN a move to or from ${state.name} has not ended; see kvorum shard status`);
  if (shard.transactions.size + shard.transactions.decisions.size > 0)
    rejectWith(`TRYAGAIN the shard ${state.name} has unfinished transactions; see kvorum status`);
  state.isRetired = true;
}

/**
 * Replaces the addresses of a shard, or removes the shard if `urls` is null. Any shard but the first accepts
 * only new addresses for the first shard, from which it fetches the whole list.
 */
export function relist(
  { shard }: Context,
  state: ShardState,
  clusterId: string,
  urls: readonly string[] | null,
): void {
  const { isFirst } = shard;
  if (!isFirst && (urls === null || clusterId !== state.shards[0]?.clusterId))
    rejectWith('ERR only the first shard keeps the list of shards');
  state.shards = state.shards.flatMap((each) =>
    each.clusterId !== clusterId ? [each] : urls === null ? [] : [{ ...each, urls }],
  );
  if (isFirst) state.commonVersion++;
}

export function applyCommon(context: Context, state: ShardState, common: CommonTablesDiff): void {
  if (context.shard.isFirst || common.from !== state.commonVersion) return;
  for (const [table, key, text] of common.texts) context.setMeta(table, key, text);
  const deleted = common.texts.flatMap(([table, key, text]) =>
    table === 'users' && text === null ? [key] : [],
  );
  if (deleted.length > 0) context.once.closeAllOf(new Set(deleted));
  state.commonVersion = common.commonVersion;
  state.usersDeletedAt = common.usersDeletedAt;
  // A shard that has been removed from the cluster keeps its old list of shards, so that its nodes can still
  // redirect their clients.
  if (common.shards.some(({ clusterId }) => clusterId === state.clusterId)) state.shards = common.shards;
}

/** The cluster layout that an operator has set in a recovery. */
export interface Recovered extends Pick<ShardState, 'name' | 'shards' | 'commonVersion' | 'time'> {
  readonly map: SlotMap;
  readonly writeNumber: number;
  /**
   * The last migration attempt of each shard, by Raft group id. If this is missing, the entry neither checks
   * the epochs nor deletes leftover keys.
   */
  readonly attempts?: Readonly<Record<string, number>>;
  /** Ahead of every shard's lease table. Missing if the first shard does not have log format 8. */
  readonly leases?: LeaseMark;
}

/**
 * The error for a delayed request of an earlier recovery, which timed out. Such a request may arrive after
 * the next recovery has finished.
 */
const STALE_RECOVERY = 'TRYAGAIN the owners of slots have changed meanwhile; run kvorum shard recover again';

/**
 * Stops serving keys and migrating until {@link recover}. `epoch`: the highest epoch that the operator saw on
 * this shard.
 */
export function freeze(state: ShardState, epoch: number): void {
  if (highestEpoch(state.map) > epoch) rejectWith(STALE_RECOVERY);
  state.clusterId = '';
}

/**
 * Like {@link freeze}, but also works on an old copy of the data from when the cluster had only one shard.
 * That copy becomes the shard `name` in the list `shards`, which comes from another shard.
 */
export function fence(
  { shard, format }: Context,
  { name, shards, epoch }: Pick<ShardState, 'name' | 'shards'> & { readonly epoch: number },
): void {
  if (format < FORMAT_OF.shardRecovery) return;
  const map = [{ owner: shards[0]?.name ?? name, epoch: 0, slots: ALL_SLOTS }];
  const state = (shard.state ??= newState(name, '', shards, map));
  freeze(state, epoch);
  if (!shard.hasOthers) state.shards = shards;
}

/**
 * Aborts all migrations, and adopts the slot ownership that the operator has specified. Prepared transactions
 * and decisions stay.
 */
export function recover(context: Context, recovered: Recovered): void {
  const { name, shards, map, commonVersion, time, attempts } = recovered;
  const { databases, shard, format } = context;
  const own = shards.find((each) => each.name === name) ?? rejectWith(`ERR ${name} is not among the shards`);
  if (attempts !== undefined) {
    if (highestEpoch(map) <= highestEpoch(shard.state?.map ?? [])) rejectWith(STALE_RECOVERY);
    deleteLeftoverKeys(context, without(slotsOf(map, name), shard.countedSlots));
  }
  const before = shard.state ?? newState(name, '', [], []);
  const mayHide = shard.isMoving || without(shard.slots, slotsOf(map, name)).length > 0;
  const events = shard.withheld.take(shard.released?.move.slots ?? []);
  shard.state = {
    ...newState(name, own.clusterId, shards, map),
    // Versions and attempt numbers keep increasing, because earlier requests may still be in flight.
    commonVersion: own === shards[0] ? commonVersion : 0,
    attempts: before.attempts,
    ended: before.ended,
    hasForgotten: before.hasForgotten,
    history: before.history,
    time,
  };
  raiseSessionHorizon(shard.state, before.sessionHorizon ?? 0, format);
  // Mark these attempts as ended, so that a delayed request to start one is rejected. No target would ever
  // finish that migration.
  for (const [id, attempt] of Object.entries(attempts ?? {}))
    before.ended[id] = Math.max(before.ended[id] ?? 0, attempt);
  shard.changes = new Changes();
  shard.incoming = new IncomingValue();
  databases.writeNumber = Math.max(databases.writeNumber, recovered.writeNumber);
  shard.withheld = new WithheldEvents();
  shard.isFenced = false;
  shard.restartSweep({ keys: [] });
  if (format < FORMAT_OF.shardRecovery) return;
  // An old copy of the data directory may be missing attempts that the other shards know about.
  shard.state.attempts = Math.max(before.attempts, attempts?.[own.clusterId] ?? 0);
  recoverLeases(context, shard.state, recovered.leases ?? { ends: 0, lastId: 0 });
  if (mayHide) shard.restartSweep(countHidden(context));
  deliver(databases, events);
}

function countHidden({ databases, shard }: Context): KeyCounts {
  const counts: Required<KeyCounts> = { keys: [], expiring: [] };
  for (const { table, database } of databases.all)
    for (let bucket = 0; bucket < BUCKET_COUNT; bucket++)
      for (const { key, expiresAt } of table.entriesOf(bucket)) {
        if (!shard.hides(key)) continue;
        addTo(counts.keys, database, 1);
        if (expiresAt !== 0) addTo(counts.expiring, database, 1);
      }
  return counts;
}

/**
 * Deletes the keys of slots whose data was lost. Those slots must start empty, but an unfinished migration or
 * its cleanup may have left some of their keys here, possibly stale.
 */
function deleteLeftoverKeys({ databases, shard }: Context, lost: Ranges): void {
  const { receiving, state } = shard;
  if (lost.length === 0 || (receiving === null && (state?.sweep ?? null) === null)) return;
  const isLost = flagsOf(lost);
  for (const keyspace of databases.all)
    for (let bucket = 0; bucket < BUCKET_COUNT; bucket++)
      for (const key of keyspace.table.sortedKeysOf(bucket))
        if (isLost[keySlot(key)] === 1) keyspace.delete(key);
}
