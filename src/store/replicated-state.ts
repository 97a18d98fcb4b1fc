/** Everything that the log replicates: the databases, and one instance of each {@link StateKind}. */
import { Databases, type Layout } from './keyspace/databases.ts';
import { EvalScripts } from './replicated/eval-scripts.ts';
import { ExactlyOnceTable } from './replicated/exactly-once.ts';
import type { StateKind } from './replicated/kind.ts';
import { Leases } from './replicated/leases.ts';
import { LinkedWrites } from './replicated/linked-writes.ts';
import { Meta } from './replicated/meta.ts';
import { recentRemovals } from './replicated/recent-removals.ts';
import { ScriptClock } from './replicated/script-clock.ts';
import { SubscriberTable } from './replicated/subscriber-table.ts';
import { Shard } from './shard/shard.ts';
import type { Transfer } from './shard/transfer.ts';
import type { TransactionTable } from './transactions/table.ts';

/** What exists before the other kinds. The databases need the shard, which hides the keys of other shards. */
interface Host {
  readonly databases: Databases;
  readonly shard: Shard;
}

/** Creates each kind. Snapshots hold their records in this order, so add a new kind at the end. */
const KINDS = {
  meta: (): Meta => new Meta(),
  shard: ({ shard }: Host): Shard => shard,
  transactions: ({ shard }: Host): TransactionTable => shard.transactions,
  leases: ({ databases }: Host): Leases => new Leases(databases),
  once: (): ExactlyOnceTable => new ExactlyOnceTable(),
  transfer: ({ shard }: Host): Transfer => shard.transfer,
  evalScripts: (): EvalScripts => new EvalScripts(),
  recentRemovals: ({ databases }: Host): StateKind => recentRemovals(databases.removalHistory),
  scriptClock: (): ScriptClock => new ScriptClock(),
  subscribers: (): SubscriberTable => new SubscriberTable(),
  linkedWrites: (): LinkedWrites => new LinkedWrites(),
};

type KindName = keyof typeof KINDS;
const NAMES = Object.keys(KINDS) as KindName[];

export type ReplicatedState = Host & { readonly [Name in KindName]: ReturnType<(typeof KINDS)[Name]> };

export function emptyState(layout?: Layout, shard: Shard = new Shard()): ReplicatedState {
  const host = { databases: new Databases(shard, layout), shard };
  return {
    ...host,
    ...Object.fromEntries(NAMES.map((name) => [name, KINDS[name](host)])),
  } as ReplicatedState;
}

export function kindsOf(state: ReplicatedState): StateKind[] {
  return NAMES.map((name) => state[name]);
}

/** The base of a store and of a command's context: the state, with shortcuts to its most used parts. */
export class StateView {
  readonly replicated: ReplicatedState;
  readonly databases: Databases;
  /** Settings, scripts, libraries and users. Change them with `Context.setMeta` only. */
  readonly meta: Meta;
  readonly shard: Shard;
  readonly leases: Leases;
  /** Client sessions, and the outcomes of idempotent writes that must not run again. */
  readonly once: ExactlyOnceTable;

  constructor(state: ReplicatedState) {
    this.replicated = state;
    this.databases = state.databases;
    this.meta = state.meta;
    this.shard = state.shard;
    this.leases = state.leases;
    this.once = state.once;
  }
}
