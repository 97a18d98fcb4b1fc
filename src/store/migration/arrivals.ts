/**
 * Applies a migration's log entries on the target shard. Until the source releases the slots, its log decides
 * the outcome. From then on the target's log decides: `accepted` and `dropped` are final.
 *
 * ```
 *  queued ─begin─▶ copying ─close─▶ closing ─the last chunk─▶ accepted ─┬─told─▶ history
 *                     └────────────────┴───────────drop──────▶ dropped ─┘   or queued again
 * ```
 */
import { ByteReader } from '../base/bytes.ts';
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import { loadScript, useScript } from '../scripts/cache.ts';
import type { Value } from '../types/value.ts';
import { decodeChunk, type Cutover } from './chunk.ts';
import { type Head, IncomingValue, ITEM, readKey } from '../shard/items.ts';
import { addCopies } from './lease-copies.ts';
import { rangesText, shared } from '../slots/ranges.ts';
import { merged } from '../slots/slot-map.ts';
import {
  addTo,
  type IncomingMigration,
  type EndedMigration,
  FIRST_POSITION,
  type Migration,
  raiseSessionHorizon,
  type ShardState,
} from '../slots/state.ts';
import { countRemoved, deliver } from '../shard/withheld-events.ts';

const QUEUED_MOVES_MAX = 1024;
const RETRIES_MAX = 5;
const HISTORY_MAX = 64;

/** Returns an error reply if the shard can't queue `count` more migrations, otherwise null. */
export function queueingError({ name, isRetired, arrivals }: ShardState, count: number): string | null {
  if (isRetired) return `ERR the shard ${name} is being removed, and takes no slots`;
  return arrivals.length + count > QUEUED_MOVES_MAX
    ? `ERR at most ${QUEUED_MOVES_MAX} moves to ${name} can wait; ask for fewer, or again when some have ended`
    : null;
}

export function open({ shard, now }: Context, state: ShardState, move: Migration): void {
  if ([...state.arrivals, ...state.history].some((each) => each.move.id === move.id)) return;
  const objection = queueingError(state, 1);
  if (objection !== null) rejectWith(objection);
  if (!state.shards.some(({ name }) => name === move.from))
    rejectWith(`TRYAGAIN the shard ${state.name} has not heard of ${move.from} yet`);
  const owned = shared(move.slots, shard.slots);
  if (owned.length > 0) rejectWith(`ERR the shard ${state.name} owns the slots ${rangesText(owned)} already`);
  const coming = state.arrivals.flatMap((arrival) => shared(move.slots, arrival.move.slots));
  if (coming.length > 0)
    rejectWith(`ERR the slots ${rangesText(coming)} are on their way to ${state.name} already`);
  state.arrivals.push(queued(move, now, 0));
}

function queued(move: Migration, createdAt: number, retries: number): IncomingMigration {
  const progress = { position: FIRST_POSITION, keys: [], bytes: 0 };
  return { move, createdAt, phase: 'queued', attempt: 0, retries, startedAt: 0, ...progress, ending: null };
}

/**
 * Whether the next queued migration can start. No keys of its slots may be left over from an earlier
 * migration.
 */
export function mayBegin({ arrivals: [arrival], sweep, departure }: ShardState): boolean {
  if (arrival?.phase !== 'queued' || sweep !== null) return false;
  return departure === null || shared(departure.move.slots, arrival.move.slots).length === 0;
}

export function begin({ shard, now, format }: Context, state: ShardState): void {
  const [arrival] = state.arrivals;
  if (arrival === undefined || !mayBegin(state)) return;
  if (shared(arrival.move.slots, shard.slots).length > 0) {
    state.arrivals.shift();
    return addToHistory(
      state,
      ended(arrival, 'failed', 'some of the slots have come back meanwhile', 0, now),
    );
  }
  arrival.phase = 'copying';
  arrival.attempt = ++state.attempts;
  arrival.startedAt = now;
  if (format >= FORMAT_OF.migrationReports) [arrival.format, arrival.expiring] = [format, []];
}

/**
 * Cancels all migrations that are not yet accepted, or only the one with this id. Returns how many were
 * cancelled.
 */
export function cancel({ shard, now }: Context, state: ShardState, id: string | null): number {
  let count = 0;
  for (const arrival of state.arrivals.slice()) {
    const isOver = arrival.phase === 'accepted' || (arrival.ending?.outcome ?? 'again') !== 'again';
    if (isOver || (id !== null && arrival.move.id !== id)) continue;
    count++;
    const ending = { outcome: 'cancelled', reason: '' } as const;
    if (arrival.phase === 'dropped') arrival.ending = ending;
    else if (arrival.phase !== 'queued') shard.drop(ending);
    else {
      state.arrivals.splice(state.arrivals.indexOf(arrival), 1);
      addToHistory(state, ended(arrival, 'cancelled', '', 0, now));
    }
  }
  return count;
}

/**
 * Finishes an attempt once the source has logged its outcome: adds the migration to the history, or queues a
 * retry.
 */
export function finishAttempt({ now }: Context, state: ShardState, attempt: number, pauseMs: number): void {
  const [arrival] = state.arrivals;
  if (arrival?.attempt !== attempt || (arrival.phase !== 'accepted' && arrival.phase !== 'dropped')) return;
  const { move, createdAt, retries, ending } = arrival;
  state.arrivals.shift();
  if (ending === null) addToHistory(state, ended(arrival, 'done', '', pauseMs, now));
  else if (ending.outcome === 'again' && retries < RETRIES_MAX)
    state.arrivals.unshift(queued(move, createdAt, retries + 1));
  else
    addToHistory(
      state,
      ended(arrival, ending.outcome === 'cancelled' ? 'cancelled' : 'failed', ending.reason, 0, now),
    );
}

function ended(
  arrival: IncomingMigration,
  outcome: EndedMigration['outcome'],
  reason: string,
  pauseMs: number,
  endedAt: number,
): EndedMigration {
  const { move, retries, bytes, createdAt, startedAt } = arrival;
  const keys = arrival.keys.reduce((sum, count) => sum + count, 0);
  return { move, outcome, reason, retries, keys, bytes, pauseMs, createdAt, startedAt, endedAt };
}

export function addToHistory(state: ShardState, move: EndedMigration): void {
  state.history = [...state.history.filter((each) => each.move.id !== move.move.id), move].slice(
    -HISTORY_MAX,
  );
}

/** Applies the chunk if it is the next in sequence. Returns whether this shard now owns the slots. */
export function applyChunk(context: Context, state: ShardState, chunk: string): boolean {
  const { databases, shard } = context;
  const arrival = shard.receiving;
  const { header, items } = decodeChunk(chunk);
  if (arrival?.attempt !== header.attempt || header.next.chunks !== arrival.position.chunks + 1) return false;
  // Keep versions increasing, so that a WATCH or an ETag obtained from the source still compares correctly
  // here.
  databases.writeNumber = Math.max(databases.writeNumber, header.writeNumber + 1);
  while (items.remaining > 0) applyItem(context, state, arrival, items.bytes('an item'));
  for (const [database, key, name] of header.events ?? []) shard.withhold(key, database, name);
  if (header.next.inside === null) shard.incoming = new IncomingValue();
  arrival.position = header.next;
  arrival.bytes += chunk.length;
  if (header.handover === null) return false;
  accept(context, state, arrival, header.handover);
  return true;
}

function applyItem(context: Context, state: ShardState, arrival: IncomingMigration, item: Uint8Array): void {
  const { databases, shard, once } = context;
  const reader = new ByteReader(item);
  const put = ({ head, value }: { readonly head: Head; readonly value: Value }): void => {
    const usage = databases.usage.of(head.idleSeconds, head.frequency);
    const attributes =
      context.format >= FORMAT_OF.createVersions ? head : { ...head, createVersion: 0, lease: 0 };
    databases.at(head.database).adopt(head.key, value, attributes, usage);
    shard.withheld.forget(head.database, head.key);
    addTo(arrival.keys, head.database, 1);
    if (head.expiresAt !== 0 && arrival.expiring !== undefined) addTo(arrival.expiring, head.database, 1);
  };
  if (reader.peek() === ITEM.begin || reader.peek() === ITEM.part)
    return shard.incoming.add(reader.characters(reader.remaining, 'a part'));
  switch (reader.byte('an item')) {
    case ITEM.string:
      return put(readKey(reader));
    case ITEM.end:
      return put(shard.incoming.end());
    case ITEM.removed: {
      const [database, key] = [reader.varint('a database'), reader.string('a key')];
      shard.withheld.forget(database, key);
      return void databases.at(database).delete(key);
    }
    case ITEM.session:
      // Create a missing session only if this shard has never evicted a session. Otherwise it may be an
      // evicted one, whose writes on this shard are no longer known.
      return shard.recordChange(
        'session',
        String(once.mergeSession(reader, !state.hasForgotten && !once.hasEvicted)),
      );
    case ITEM.name:
      return shard.recordChange('name', once.addMigratedKey(reader, context.format));
    case ITEM.sender:
      return shard.recordChange('sender', context.replicated.linkedWrites.merge(reader));
    case ITEM.script: {
      const [sha, body] = [reader.string('a SHA-1'), reader.string('a script')];
      if (reader.remaining === 0) return loadScript(context, sha, body);
      return useScript(context, sha, body, reader.varint('the stamp of a script'));
    }
    default:
      reader.fail('corrupt migration chunk: unknown item type');
  }
}

function accept(context: Context, state: ShardState, arrival: IncomingMigration, handover: Cutover): void {
  const { databases, shard, once, format } = context;
  arrival.phase = 'accepted';
  state.map = merged([...state.map, { owner: state.name, epoch: handover.epoch, slots: arrival.move.slots }]);
  state.time = Math.max(state.time, handover.time);
  if (format >= FORMAT_OF.crossShardTransactions)
    shard.transactions.advanceTime(handover.timestamp ?? handover.time);
  // A source without a horizon may have evicted any key.
  if (format >= FORMAT_OF.idempotencyHorizon) once.raiseHorizon(handover.horizon ?? handover.time);
  context.replicated.linkedWrites.mergeHorizon(handover.senderHorizon ?? 0);
  addCopies(context, handover.leases ?? []);
  for (const database of handover.databases) databases.at(database).raiseRemovals();
  const events = shard.withheld.take(arrival.move.slots);
  // The source needs the number of keys that it had when it stopped serving the slots. So add the keys that
  // have expired or been evicted here since then.
  countRemoved(arrival, events, 1);
  shard.update();
  deliver(databases, events);
  raiseSessionHorizon(state, handover.sessionHorizon ?? 0, format);
  if (handover.sessions === null) return;
  // Keep only the sessions that the source still has. It has evicted the others, so it is unknown which of
  // their writes it applied.
  once.keepSessions(new Set(handover.sessions));
  state.hasForgotten = true;
}
