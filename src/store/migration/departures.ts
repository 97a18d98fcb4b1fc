/**
 * Applies a migration's log entries on the source shard. The target requests each step, and its requests may
 * be duplicated or delayed.
 *
 * ```
 *  offer ─▶ changes are tracked ─release─▶ not served here ─end─▶ swept, or served again if it was dropped
 * ```
 */
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { BUCKET_COUNT } from '../keyspace/entry-table.ts';
import { addToHistory } from './arrivals.ts';
import { Changes } from '../shard/changes.ts';
import { backlogOf } from './chunk-reader.ts';
import { flagsOf, joined, rangesText, shared, without } from '../slots/ranges.ts';
import { keySlot } from '../slots/slot.ts';
import { merged, nextEpoch } from '../slots/slot-map.ts';
import type { OutgoingMigration, EndedMigration, KeyCounts, Migration, ShardState } from '../slots/state.ts';
import { countRemoved, deliver } from '../shard/withheld-events.ts';

/**
 * Approximate number of keys that one sweep entry in the log scans, unless it specifies a number. The sweep
 * deletes the keys of slots that have migrated away.
 */
const SWEPT_KEYS = 4096;

/** Identifies a migration attempt by the target's Raft group id and the attempt number in that group. */
export interface Attempt {
  readonly to: string;
  readonly attempt: number;
}

/**
 * Why the source can't offer the slots for copying, either temporarily or permanently. Null if it has offered
 * them.
 */
export type OfferRejection = {
  readonly outcome: 'wait' | 'failed' | 'cancelled';
  readonly reason: string;
} | null;

export function departureOf(
  { departure, shards }: ShardState,
  { to, attempt }: Attempt,
): OutgoingMigration | null {
  const name = shards.find(({ clusterId }) => clusterId === to)?.name;
  return departure?.attempt === attempt && departure.move.to === name ? departure : null;
}

export function offer(context: Context, state: ShardState, asked: Attempt, move: Migration): OfferRejection {
  const { shard, once, meta, now, format } = context;
  if (departureOf(state, asked) !== null) return null;
  if (isWithdrawn(state, move)) return { outcome: 'cancelled', reason: '' };
  if (asked.attempt <= (state.ended[asked.to] ?? 0))
    return { outcome: 'failed', reason: 'the move has ended' };
  if (!state.shards.some(({ name, clusterId }) => name === move.to && clusterId === asked.to))
    return { outcome: 'wait', reason: `${state.name} to hear of ${move.to}` };
  if (state.departure !== null)
    return { outcome: 'wait', reason: `the move from ${state.name} to ${state.departure.move.to}` };
  const missing = without(move.slots, shard.slots);
  if (missing.length > 0)
    return { outcome: 'failed', reason: `${state.name} does not own the slots ${rangesText(missing)}` };
  state.departure = { move, attempt: asked.attempt, startedAt: now, epoch: 0, spoiled: null };
  if (format >= FORMAT_OF.migrationReports) state.departure.format = format;
  shard.update();
  for (const id of once.sessionIds()) shard.recordChange('session', String(id));
  for (const key of once.keyNames()) shard.recordChange('name', key);
  for (const name of context.replicated.linkedWrites.names()) shard.recordChange('sender', name);
  for (const sha of meta.entries('scripts').keys()) shard.recordChange('script', sha);
  for (const sha of context.replicated.evalScripts.shas()) shard.recordChange('script', sha);
  return null;
}

/**
 * Releases the slots: this shard stops serving them and assigns them to the target. Does nothing and returns
 * false if more than `bytesMax` bytes remain to be copied after the change numbered `change`, or if a
 * transaction has locked one of the slots.
 */
export function release(
  context: Context,
  state: ShardState,
  asked: Attempt,
  change: number,
  bytesMax: number,
): boolean {
  const departure = departureOf(state, asked);
  if (departure === null || departure.epoch !== 0 || departure.spoiled !== null) return false;
  if (backlogOf(context, change, bytesMax).bytes > bytesMax) return false;
  const { to, slots } = departure.move;
  for (const prepared of context.shard.transactions.prepared.values())
    if (shared(prepared.slots, slots).length > 0) return false;
  departure.epoch = nextEpoch(state.map, slots);
  state.map = merged([...state.map, { owner: to, epoch: departure.epoch, slots }]);
  return true;
}

/**
 * The outcome of an attempt according to the target's log. `keys`: the number of keys received, by database.
 */
export interface Outcome
  extends Pick<EndedMigration, 'outcome' | 'reason' | 'retries' | 'bytes' | 'pauseMs'> {
  readonly keys: readonly number[];
}

/** The outcome of an attempt that the source ends itself. */
export const NOTHING_COPIED: Omit<Outcome, 'outcome'> = {
  reason: '',
  retries: 0,
  keys: [],
  bytes: 0,
  pauseMs: 0,
};

/** Records that the target has logged all changes up to this number. */
export function copied({ shard }: Context, state: ShardState, asked: Attempt, change: number): void {
  const departure = departureOf(state, asked);
  if (departure === null) return;
  shard.changes.forgetUpTo(change);
  if (departure.format !== undefined) departure.copied = Math.max(departure.copied ?? 0, change);
}

/**
 * Cancels the migration with this id without involving its target, which is safe as long as this shard still
 * serves the slots. Returns whether it was cancelled.
 */
export function withdraw(context: Context, state: ShardState, id: string): boolean {
  const { departure, shards } = state;
  const to = shards.find(({ name }) => name === departure?.move.to)?.clusterId;
  if (context.format < FORMAT_OF.migrationReports || to === undefined) return false;
  if (departure?.move.id !== id || departure.epoch !== 0) return false;
  end(context, state, { to, attempt: departure.attempt }, { ...NOTHING_COPIED, outcome: 'cancelled' });
  return true;
}

/**
 * Cancels all migrations to a target, including those that only the target's queue has. `count`: the new
 * number of withdrawals, so that a duplicate of this entry spares later migrations.
 */
export function withdrawAll(context: Context, state: ShardState, to: string, count: number): void {
  if (context.format < FORMAT_OF.queueWithdrawals || count <= withdrawalsOf(state, to)) return;
  state.withdrawals = [...new Map(state.withdrawals).set(to, count)];
  const move = state.departure?.move;
  if (move !== undefined && isWithdrawn(state, move)) withdraw(context, state, move.id);
}

export function withdrawalsOf(state: ShardState | null, to: string): number {
  return state?.withdrawals?.find(([name]) => name === to)?.[1] ?? 0;
}

function isWithdrawn(state: ShardState, { to, withdrawals = 0 }: Migration): boolean {
  return withdrawals < withdrawalsOf(state, to);
}

/**
 * Ends a migration attempt on the source, with the outcome that the target has logged. `expiring`: how many
 * of the migrated keys have an expiry time, if the target has counted them.
 */
export function end(
  { databases, shard, now, format }: Context,
  state: ShardState,
  asked: Attempt,
  outcome: Outcome,
  expiring: readonly number[] = [],
): void {
  state.ended[asked.to] = Math.max(state.ended[asked.to] ?? 0, asked.attempt);
  const departure = departureOf(state, asked);
  if (departure === null) return;
  const { move, epoch, startedAt } = departure;
  state.departure = null;
  shard.changes = new Changes();
  const events = shard.withheld.take(move.slots);
  if (outcome.outcome === 'done') {
    const left: KeyCounts = { keys: [...outcome.keys] };
    if (format >= FORMAT_OF.migrationReports) {
      left.expiring = [...expiring];
      state.cutovers = { ...state.cutovers, [asked.to]: { owner: move.to, epoch, slots: move.slots } };
    }
    countRemoved(left, events, -1);
    shard.restartSweep(left);
  } else if (epoch !== 0) {
    state.map = merged([...state.map, { owner: state.name, epoch: epoch + 1, slots: move.slots }]);
    shard.update();
    deliver(databases, events);
  }
  const keys = outcome.keys.reduce((sum, count) => sum + count, 0);
  addToHistory(state, { ...outcome, move, keys, createdAt: startedAt, startedAt, endedAt: now });
}

/** Deletes the next batch of keys whose slots this shard neither owns nor is migrating. */
export function sweep({ databases, shard }: Context, state: ShardState, keys: number = SWEPT_KEYS): void {
  if (state.sweep === null) return;
  const from = state.sweep.cursor;
  const moving = [state.departure, shard.receiving].flatMap((each) => each?.move.slots ?? []);
  const needed = flagsOf(joined([...shard.slots, ...moving]));
  let looks = 0;
  for (const keyspace of databases.all) {
    const { database, table } = keyspace;
    if (database < from.database || keyspace.size === 0) continue;
    for (let bucket = database === from.database ? from.bucket : 0; bucket < BUCKET_COUNT; bucket++) {
      if (table.sizeOf(bucket) === 0) continue;
      if (looks >= keys) {
        state.sweep.cursor = { database, bucket, after: null };
        return;
      }
      looks += table.sizeOf(bucket);
      const foreign = table.keysBetween(bucket, '', null).filter((key) => needed[keySlot(key)] === 0);
      for (const key of foreign.sort()) keyspace.delete(key);
    }
  }
  state.sweep = null;
}
