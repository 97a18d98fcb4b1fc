/**
 * Checks that the requests of a pipeline take effect in order, regardless of which shards run them.
 *
 * Each write gets a point in one order of all shards when its shard commits it.
 *
 * A ledger only grows, so its length in a reply identifies the two points between which the request took
 * effect. It must be possible to pick an ascending sequence of points from these intervals.
 */
import type { Ledger } from './ledger.ts';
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
  readonly #pipelines: (readonly Observation[])[] = [];
  #points = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Call when a shard commits a change to a ledger. */
  committed(key: string, database: number, value: string): void {
    const growth = this.#growth.get(`${database} ${key}`) ?? [];
    this.#growth.set(`${database} ${key}`, growth);
    if (value.length <= (growth.at(-1)?.length ?? 0)) return;
    growth.push({ length: value.length, point: ++this.#points });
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
