/**
 * An unordered map that can have an entry for every key of a full store. A single `Map` allocates a second
 * table whenever it grows or drops deleted entries, and V8 aborts the process if that does not fit into the
 * heap. So the keys are spread over many small maps by their hash.
 */
import { fnv1a } from './fnv.ts';
import { TombstoneMap } from './tombstone-map.ts';

/** The largest partition stays within `V8_LIMITS.mapEntries` up to 600 million keys. */
const PARTITIONS = 256;

export class PartitionedMap<Value extends object> {
  readonly #partitions: (TombstoneMap<string, Value> | undefined)[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: string): Value | undefined {
    return this.#partitions[partitionOf(key)]?.get(key);
  }

  /** The key must be new. */
  add(key: string, value: Value): void {
    (this.#partitions[partitionOf(key)] ??= new TombstoneMap()).set(key, value);
    this.#size++;
  }

  delete(key: string): void {
    if (this.#partitions[partitionOf(key)]?.delete(key) === true) this.#size--;
  }
}

/** The first partition gets twice as many keys as the last, so that they do not all grow at the same time. */
function partitionOf(key: string): number {
  const place = (fnv1a(key) & 0xffff) / 0x1_0000;
  return Math.floor((PARTITIONS * place * (place + 2)) / 3);
}
