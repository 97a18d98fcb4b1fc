/**
 * Internal commands that nodes use to change and read the state of a shard. Clients and scripts cannot call
 * them.
 *
 * ```
 * kvorum.shard change [chunk]      applies a {@link ShardChange} given as JSON; the reply is also JSON
 * kvorum.copy change chunk         the same, but rejected when memory is full
 * kvorum.slots [counted]           the slots that the shard owns, or whose keys DBSIZE counts
 * kvorum.leased lease…             the numbers of keys and of locks that each lease has in this shard
 * ```
 */
import { jsonArgument } from '../base/json-argument.ts';
import type { Call, DataCommand, Run } from '../command.ts';
import type { Context } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { rejectWith } from '../errors.ts';
import { visibleCountsOf } from '../lease-effects.ts';
import { begin, cancel, open, applyChunk, finishAttempt } from '../migration/arrivals.ts';
import {
  type Attempt,
  copied,
  end,
  offer,
  type Outcome,
  release,
  sweep,
  withdraw,
  withdrawAll,
} from '../migration/departures.ts';
import { applyLeaseUpdate, endMissingLeases, type LeaseUpdate } from '../migration/lease-copies.ts';
import {
  add,
  type CommonTablesDiff,
  fence,
  freeze,
  join,
  recover,
  type Recovered,
  relist,
  retire,
  applyCommon,
} from '../migration/membership.ts';
import { without } from '../slots/ranges.ts';
import {
  type IncomingMigration,
  type Migration,
  raiseSessionHorizon,
  type ShardRecord,
} from '../slots/state.ts';
import { internalCommand } from './rows.ts';

/** Stored in log entries since log format 7; `fence`, `withdraw` and `leases` since format 8. */
export type ShardChange =
  | { readonly type: 'add'; readonly own: ShardRecord; readonly added: ShardRecord }
  | { readonly type: 'join'; readonly first: ShardRecord; readonly own: ShardRecord }
  | { readonly type: 'relist'; readonly clusterId: string; readonly urls: readonly string[] | null }
  | { readonly type: 'common'; readonly common: CommonTablesDiff }
  | { readonly type: 'recover'; readonly recovered: Recovered }
  | { readonly type: 'session'; readonly id: number; readonly owner: string }
  /** This type of change exists since log format 8. */
  | { readonly type: 'sessionsUsed'; readonly ids: readonly number[] }
  | { readonly type: 'leases'; readonly update: LeaseUpdate }
  | { readonly type: 'freeze'; readonly epoch: number }
  | {
      readonly type: 'fence';
      readonly epoch: number;
      readonly name: string;
      readonly shards: readonly ShardRecord[];
    }
  | { readonly type: 'withdraw'; readonly id: string }
  /** This type of change exists since log format 9. */
  | { readonly type: 'withdrawAll'; readonly to: string; readonly count: number }
  | { readonly type: 'retire' | 'begin' | 'take' }
  | { readonly type: 'sweep'; readonly keys?: number }
  | { readonly type: 'open'; readonly move: Migration }
  | { readonly type: 'cancel'; readonly id: string | null }
  | { readonly type: 'close'; readonly attempt: number }
  | {
      readonly type: 'drop';
      readonly attempt: number;
      readonly ending: NonNullable<IncomingMigration['ending']>;
    }
  | { readonly type: 'told'; readonly attempt: number; readonly pauseMs: number }
  | { readonly type: 'offer'; readonly of: Attempt; readonly move: Migration }
  | { readonly type: 'copied'; readonly of: Attempt; readonly change: number }
  | { readonly type: 'release'; readonly of: Attempt; readonly change: number; readonly bytesMax: number }
  | {
      readonly type: 'end';
      readonly of: Attempt;
      readonly outcome: Outcome;
      readonly expiring?: readonly number[];
      /** The target's Lamport timestamp: see `transactions/messages.ts`. Ignored before log format 8. */
      readonly time?: number;
    };

/** Matches frequent changes that do not affect the slots, the users or the list of shards. */
const ROUTINE = /^\{"type":"(?:take|sweep|copied|session|sessionsUsed|leases)"/;

function apply(context: Context, change: ShardChange, chunk: string): unknown {
  const { databases, shard } = context;
  if (change.type === 'add') return add(context, change.own, change.added);
  if (change.type === 'join') return join(context, change.first, change.own);
  if (change.type === 'recover') return recover(context, change.recovered);
  if (change.type === 'fence') return fence(context, change);
  const state = shard.state ?? rejectWith('ERR this cluster is no shard of a larger one');
  if (change.type === 'freeze') return freeze(state, change.epoch);
  if (state.clusterId === '') rejectWith('TRYAGAIN the shard is being recovered');
  switch (change.type) {
    case 'relist':
      return relist(context, state, change.clusterId, change.urls);
    case 'common':
      return applyCommon(context, state, change.common);
    case 'retire':
      return retire(context, state);
    case 'session':
      // A session's ID is the number of the write that opened it. This shard may later become the first
      // shard, which issues session IDs, so its write counter must not be below any ID in use.
      databases.writeNumber = Math.max(databases.writeNumber, change.id);
      raiseSessionHorizon(state, context.once.forgottenId, context.format);
      if (change.id > (state.sessionHorizon ?? 0) && context.once.facts(change.id, null) === null)
        context.once.open(change.id, change.owner);
      return shard.recordChange('session', String(change.id));
    case 'sessionsUsed':
      return context.format >= FORMAT_OF.sessionUseAcrossShards ? context.once.touch(change.ids) : undefined;
    case 'leases':
      return applyLeaseUpdate(context, state, change.update);
    case 'open':
      return open(context, state, change.move);
    case 'begin':
      return begin(context, state);
    case 'take':
      return applyChunk(context, state, chunk);
    case 'close':
      if (shard.receiving?.attempt === change.attempt) shard.receiving.phase = 'closing';
      return;
    case 'drop':
      return shard.receiving?.attempt === change.attempt ? shard.drop(change.ending) : undefined;
    case 'cancel':
      return cancel(context, state, change.id);
    case 'told':
      return finishAttempt(context, state, change.attempt, change.pauseMs);
    case 'offer':
      return offer(context, state, change.of, change.move);
    case 'copied':
      return copied(context, state, change.of, change.change);
    case 'withdraw':
      return withdraw(context, state, change.id);
    case 'withdrawAll':
      return withdrawAll(context, state, change.to, change.count);
    case 'release':
      return release(context, state, change.of, change.change, change.bytesMax);
    case 'end':
      if (context.format >= FORMAT_OF.crossShardTransactions) shard.transactions.advanceTime(change.time);
      return end(context, state, change.of, change.outcome, change.expiring);
    case 'sweep':
      return sweep(context, state, change.keys);
  }
}

const runChange: Run = (context, [, text = '', chunk = ''], reply) => {
  const { shard } = context;
  const { listener, count } = context.databases;
  const before = shard.slots;
  const result = apply(context, JSON.parse(text) as ShardChange, chunk);
  shard.update();
  // When the shard gains or loses slots, their keys appear or disappear. Report this to the listener as if
  // every database had been swapped.
  const hasMoved = JSON.stringify(shard.slots) !== JSON.stringify(before);
  if (hasMoved && without(shard.slots, before).length > 0) endMissingLeases(context);
  if (hasMoved)
    for (let database = 0; database < count; database++) listener?.swapped?.(database, database < count - 1);
  if (hasMoved || !ROUTINE.test(text)) listener?.shardChanged?.();
  reply.bulk(JSON.stringify(result ?? null));
};

// MONITOR omits commands with the `admin` flag.
const shared = { clusterVersion: FORMAT_OF.shards, flags: ['admin', 'skip_slowlog'] } as const;

const changeCommand: DataCommand = internalCommand({
  ...shared,
  name: 'kvorum.shard',
  arity: -2,
  write: true,
  unmetered: true,
  run: runChange,
});
const copyCommand: DataCommand = {
  ...changeCommand,
  name: 'kvorum.copy',
  flags: [...shared.flags, 'denyoom'],
};

export const slotsCommand: DataCommand = internalCommand({
  ...shared,
  name: 'kvorum.slots',
  arity: -1,
  write: false,
  run: ({ shard }, [, which], reply) =>
    reply.bulk(JSON.stringify(which === 'counted' ? shard.countedSlots : shard.slots)),
});

export const leaseCountsCommand: DataCommand = internalCommand({
  ...shared,
  name: 'kvorum.leased',
  clusterVersion: FORMAT_OF.leases,
  arity: -2,
  write: false,
  run(context, args, reply) {
    reply.array(2 * (args.length - 1));
    for (const id of args.slice(1)) {
      const { keys, locks } = visibleCountsOf(context, Number(id));
      reply.integer(keys);
      reply.integer(locks);
    }
  },
});

export const shardCalls: ReadonlyMap<string, DataCommand> = new Map(
  [changeCommand, copyCommand, slotsCommand, leaseCountsCommand].map((command) => [command.name, command]),
);

/**
 * Builds the internal call that applies a change to the shard. `needsMemory`: whether to reject the chunk
 * when memory is full.
 */
export function callOfChange(change: ShardChange, chunk = '', needsMemory = false): Call {
  const command = needsMemory ? copyCommand : changeCommand;
  // The type comes first, so that the predicates below need not parse the change.
  const json = jsonArgument(Object.assign({ type: change.type }, change));
  return { command, args: [command.name, json, chunk] };
}

/** Whether the call gives up the slots of a migration. */
export function releasesSlots({ command, args }: Call): boolean {
  return command === changeCommand && args[1]?.startsWith('{"type":"release"') === true;
}

/**
 * Whether the call may change the shard's slots, its users or the list of shards. Later requests must then be
 * checked against the resulting state.
 */
export function changesShard({ command, args }: Call): boolean {
  return command === changeCommand && !ROUTINE.test(args[1] ?? '');
}
