/**
 * Adds up the parts of a scan for memory, in the console's page and in `kvorum top`.
 *
 * A prefix ends at the next `:` or `/`. In a name without these, such as `celery-task-meta-1`, it is a word
 * without digits that ends in `-` or `_`. Keys that belong to no listed prefix appear as "other keys".
 */
import type { MemoryPart } from './key-tree.ts';
import { Ranking, type Tally } from './ranking.ts';

/** A number of keys, and their memory. */
export type MemoryUse = Pick<Tally<null>, 'count' | 'bytes'>;

export interface MemorySummary extends Pick<MemoryPart, 'prefixes' | 'types'> {
  readonly total: MemoryUse;
  /** The keys that the listed prefixes do not count. */
  readonly other: MemoryUse;
  readonly otherDatabases: readonly number[];
}

export class MemorySums {
  readonly #prefixes = new Ranking<null>('bytes');
  readonly #types = new Ranking<null>('bytes');
  readonly #otherDatabases = new Set<number>();

  add(parts: readonly MemoryPart[]): void {
    for (const { prefixes, types, otherDatabases = [] } of parts) {
      this.#prefixes.merge(prefixes);
      this.#types.merge(types);
      for (const database of otherDatabases) this.#otherDatabases.add(database);
    }
  }

  summary(prefixesMax: number): MemorySummary {
    const [prefixes, types] = [this.#prefixes.top(prefixesMax), this.#types.top()];
    const [listed, total] = [sumOf(prefixes), sumOf(types)];
    return {
      prefixes,
      types,
      total,
      other: { count: total.count - listed.count, bytes: total.bytes - listed.bytes },
      otherDatabases: [...this.#otherDatabases].sort((a, b) => a - b),
    };
  }
}

function sumOf(rows: readonly MemoryUse[]): MemoryUse {
  return {
    count: rows.reduce((sum, { count }) => sum + count, 0),
    bytes: rows.reduce((sum, { bytes }) => sum + bytes, 0),
  };
}
