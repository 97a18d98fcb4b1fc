/** Counts what happens to transactions across shards, to show that a run's faults have hit them. */
import { type Ranges, shared } from '../../../src/store/slots/ranges.ts';
import type { Decision } from '../../../src/store/transactions/messages.ts';
import type { Outcome, Request } from '../../soak/transactions/environment.ts';
import type { Group } from './group.ts';
import type { SimNode } from './node.ts';
import type { World } from './world.ts';

/** The prefix of the situations that are counted here. */
export const COVERED = 'transactions: ';

export class TransactionCoverage {
  readonly #world: World;
  /** By id: the node that has generated it. For a transaction, that is its manager. */
  readonly #issuers = new Map<string, SimNode>();

  constructor(world: World) {
    this.#world = world;
  }

  issued(id: string, node: SimNode): string {
    this.#issuers.set(id, node);
    return id;
  }

  /** Counts how the pipelines end that a proxy combines. */
  watchPipelines({ shards: { transactions } }: SimNode): void {
    const tryRead = transactions.tryRead.bind(transactions);
    transactions.tryRead = async (...args) => {
      const result = await tryRead(...args);
      this.#count(`pipeline of reads combined: ${result === null ? 'run shard by shard' : 'replied'}`);
      return result;
    };
  }

  prepared({ witness, clockOffsetMs }: Group, slots: Ranges): void {
    const migrating = witness.shard.state?.departure?.move.slots ?? [];
    this.#count('prepare');
    if (shared(slots, migrating).length > 0) this.#count('prepare of a slot that is being migrated');
    if (this.#world.groups.some((other) => other.clockOffsetMs !== clockOffsetMs))
      this.#count('prepare while clocks are skewed');
  }

  decided({ numbers }: Decision): void {
    const shards = Object.keys(numbers).length;
    if (shards > 1) this.#count(`commit in ${shards} shards`);
  }

  /** Call when a shard has given up the slots of a migration. */
  released({ witness }: Group): void {
    if (witness.shard.transactions.decisions.size > 0) this.#count('cutover while the source has a decision');
    if (this.#openIds().length > 0) this.#count('cutover while a transaction is open');
  }

  fault(kind: string, { witness }: Group): void {
    if (witness.shard.transactions.size > 0) this.#count(`fault at a shard with a prepare: ${kind}`);
  }

  pipelined(requests: readonly Request[], outcomes: readonly Outcome[]): void {
    const keys = requests.flatMap(({ commands }) => commands.map((args) => args[1]!));
    if (new Set(keys.map((key) => this.#world.oracle.ownerOf(key))).size === 1) return;
    const isWhole = outcomes.every(({ kind }) => kind === 'committed');
    this.#count(`pipeline across shards ${isWhole ? 'completed' : 'interrupted'}`);
  }

  crashed(node: SimNode): void {
    if (this.#openIds().some((id) => this.#issuers.get(id) === node))
      this.#count('crash of a manager with an open transaction');
    this.#addCountersOf(node);
  }

  finish(): void {
    for (const { nodes } of this.#world.groups)
      for (const node of nodes) if (node.isAlive) this.#addCountersOf(node);
  }

  #openIds(): string[] {
    return this.#world.groups.flatMap(({ witness }) => [...witness.shard.transactions.prepared.keys()]);
  }

  #addCountersOf({ shards }: SimNode): void {
    const { statistics, resolved } = shards.transactions;
    for (const [reason, times] of Object.entries(statistics.aborted)) this.#count(`abort: ${reason}`, times);
    this.#count('outcome unknown to the manager', statistics.unknown);
    this.#count('read without locks repeated', statistics.readRetries);
    this.#count('prepare finished by a resolver', resolved);
  }

  #count(situation: string, times = 1): void {
    this.#world.count(COVERED + situation, times);
  }
}
