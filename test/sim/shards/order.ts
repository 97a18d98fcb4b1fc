/**
 * Checks that the requests of a pipeline take effect in order, regardless of which shards run them.
 *
 * Each write gets a point in one order of all shards. An ordinary write takes effect when its shard commits
 * it. The writes of a transaction across shards, such as a combined pipeline, take effect at its decision:
 * the other participants apply theirs later, and until then must not let any request see the locked slots.
 *
 * A ledger only grows, so its length in a reply identifies the two points between which the request took
 * effect. It must be possible to pick an ascending sequence of points from these intervals.
 */
import type { TransactionTable } from '../../../src/store/transactions/table.ts';
import { lastTokenOf, type Ledger, TOKENS_MAX } from './ledger.ts';
import type { World } from './world.ts';

export interface Observation {
  readonly ledger: Ledger;
  readonly isWrite: boolean;
  /** Length of the ledger after the request. */
  readonly length: number;
}

export class PipelineOrder {
  readonly #world: World;
  /** By database and key: each length, and the point of the write that first reached it. */
  readonly #growth = new Map<string, { readonly length: number; readonly point: number }[]>();
  /** By the id of a transaction: the point of its decision. */
  readonly #decisions = new Map<string, number>();
  readonly #pipelines: (readonly Observation[])[] = [];
  #points = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Gives each new decision of a shard its point. Call after each entry. */
  noteDecisions({ decisions }: TransactionTable): void {
    for (const id of decisions.keys()) if (!this.#decisions.has(id)) this.#decisions.set(id, ++this.#points);
  }

  /** Call when a shard commits a change to a ledger. `transactions`: those of that shard. */
  committed(key: string, database: number, value: string, transactions: TransactionTable): void {
    // A decision may precede this write in the same entry.
    this.noteDecisions(transactions);
    const growth = this.#growth.get(`${database} ${key}`) ?? [];
    this.#growth.set(`${database} ${key}`, growth);
    if (value.length <= (growth.at(-1)?.length ?? 0)) return;
    growth.push({ length: value.length, point: this.#pointOf(value, transactions.running?.id) });
  }

  #pointOf(value: string, transaction: string | undefined): number {
    if (transaction === undefined) return ++this.#points;
    const decision = this.#decisions.get(transaction);
    this.#world.check(decision !== undefined, () => `AT: ${transaction} writes without a decision`);
    // The tokens of a pipeline ascend, so they order the writes that share a decision.
    return (decision ?? 0) + lastTokenOf(value) / TOKENS_MAX;
  }

  /** Records the requests of one pipeline that received a reply. */
  record(pipeline: readonly Observation[]): void {
    this.#pipelines.push(pipeline);
    const owners = new Set(pipeline.map(({ ledger }) => this.#world.oracle.ownerOf(ledger.key)));
    if (owners.size > 1 && !pipeline.some(({ isWrite }) => isWrite))
      this.#world.count('reads in order across shards');
  }

  finish(): void {
    for (const pipeline of this.#pipelines) {
      let earliest = 0;
      for (const { ledger, isWrite, length } of pipeline.filter((each) => !each.ledger.isVoid)) {
        const growth = this.#growth.get(`${ledger.database} ${ledger.key}`) ?? [];
        const from = growth.find((each) => each.length === length)?.point ?? 0;
        const until = isWrite ? from : (growth.find((each) => each.length > length)?.point ?? Infinity);
        this.#world.check(
          earliest < until,
          () =>
            `OR: a request left ${ledger.key} at ${length} bytes before an earlier one of its pipeline ran`,
        );
        earliest = Math.max(earliest, from);
      }
    }
  }
}
