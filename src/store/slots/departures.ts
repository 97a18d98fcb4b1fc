/**
 * What the entries of a move do at the old owner. The new owner asks for each of them, and may ask twice or
 * late.
 *
 * ```
 *  offer ─▶ changes are noted ─release─▶ not served here ─end─▶ swept, or served again if it was dropped
 * ```
 */
import type { Context } from '../context.ts';
import type { Databases } from '../keyspace/databases.ts';
import { SHARD_COUNT } from '../keyspace/entry-table.ts';
import { remember } from './arrivals.ts';
import { Changes } from './changes.ts';
import { backlogOf } from './chunk-reader.ts';
import { flagsOf, joined, rangesText, without } from './ranges.ts';
import { keySlot } from './slot.ts';
import { merged, nextEpoch } from './slot-map.ts';
import type { Departure, EndedMove, Move, ShardState } from './state.ts';

/** An entry of the sweep that names no number looks at about so many keys. */
const SWEPT_KEYS = 4096;

/** An attempt of a move: the group of the new owner, and its number there. */
export interface Attempt {
  readonly to: string;
  readonly attempt: number;
}

/** Null: the slots are on offer. */
export type Objection = { readonly outcome: 'wait' | 'failed'; readonly reason: string } | null;

export function departureOf({ departure, shards }: ShardState, { to, attempt }: Attempt): Departure | null {
  const name = shards.find(({ clusterId }) => clusterId === to)?.name;
  return departure?.attempt === attempt && departure.move.to === name ? departure : null;
}

export function offer(context: Context, state: ShardState, asked: Attempt, move: Move): Objection {
  const { databases, once, meta, now } = context;
  const { shard } = databases;
  if (departureOf(state, asked) !== null) return null;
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
  shard.update();
  for (const id of once.sessionIds()) shard.note('session', String(id));
  for (const key of once.keyNames()) shard.note('name', key);
  for (const sha of meta.entries('scripts').keys()) shard.note('script', sha);
  return null;
}

/** Gives the slots up, unless more than `bytesMax` are left to copy behind the change. */
export function release(
  { databases }: Context,
  state: ShardState,
  asked: Attempt,
  change: number,
  bytesMax: number,
): boolean {
  const departure = departureOf(state, asked);
  if (departure === null || departure.epoch !== 0 || departure.spoiled !== null) return false;
  if (backlogOf(databases, change, bytesMax).bytes > bytesMax) return false;
  const { to, slots } = departure.move;
  departure.epoch = nextEpoch(state.map, slots);
  state.map = merged([...state.map, { owner: to, epoch: departure.epoch, slots }]);
  return true;
}

/** How an attempt has ended in the new owner's log. `keys`: how many it has got, by database. */
export interface Outcome extends Pick<EndedMove, 'outcome' | 'reason' | 'retries' | 'bytes' | 'pauseMs'> {
  readonly keys: readonly number[];
}

export function end(
  { databases: { shard }, now }: Context,
  state: ShardState,
  asked: Attempt,
  outcome: Outcome,
): void {
  state.ended[asked.to] = Math.max(state.ended[asked.to] ?? 0, asked.attempt);
  const departure = departureOf(state, asked);
  if (departure === null) return;
  const { move, epoch, startedAt } = departure;
  state.departure = null;
  shard.changes = new Changes();
  if (outcome.outcome === 'done') shard.sweepAgain(outcome.keys);
  else if (epoch !== 0)
    state.map = merged([...state.map, { owner: state.name, epoch: epoch + 1, slots: move.slots }]);
  const keys = outcome.keys.reduce((sum, count) => sum + count, 0);
  remember(state, { ...outcome, move, keys, createdAt: startedAt, startedAt, endedAt: now });
}

/** Removes the next keys of slots that are neither owned nor part of a move. */
export function sweep(databases: Databases, state: ShardState, keys: number = SWEPT_KEYS): void {
  const { shard } = databases;
  if (state.sweep === null) return;
  const from = state.sweep.cursor;
  const moving = [state.departure, shard.receiving].flatMap((each) => each?.move.slots ?? []);
  const needed = flagsOf(joined([...shard.slots, ...moving]));
  let looks = 0;
  for (const keyspace of databases.all) {
    const { database, table } = keyspace;
    if (database < from.database || keyspace.size === 0) continue;
    for (let bucket = database === from.database ? from.bucket : 0; bucket < SHARD_COUNT; bucket++) {
      if (table.sizeOf(bucket) === 0) continue;
      if (looks >= keys) {
        state.sweep.cursor = { database, bucket, after: null };
        return;
      }
      looks += table.sizeOf(bucket);
      for (const key of table.entriesOf(bucket).map((entry) => entry.key))
        if (needed[keySlot(key)] === 0) keyspace.delete(key);
    }
  }
  state.sweep = null;
}
