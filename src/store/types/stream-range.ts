/**
 * A selection of a stream's entries. It unpacks one node at a time, so a large range takes little memory.
 * Valid until an entry is removed from the stream.
 */
import { meter, OBJECT_BYTES, SLOT_BYTES } from '../base/meter.ts';
import type { StreamEntries, StreamEntry } from './stream-entries.ts';
import type { StreamId } from './stream-id.ts';
import { APPEND_STEPS } from '../base/steps.ts';

/** The entries of one node from index `from` to before `to`. Never empty. */
interface Run {
  readonly entries: StreamEntries;
  readonly from: number;
  readonly to: number;
}

export class StreamRange {
  readonly #sizeMax: number;
  readonly #backwards: boolean;
  readonly #runs: Run[] = [];
  #size = 0;

  /** `count`: the most entries, 0 for no limit. `backwards`: whether the highest id comes first. */
  constructor(count: number, backwards: boolean) {
    this.#sizeMax = count === 0 ? Infinity : count;
    this.#backwards = backwards;
  }

  get size(): number {
    return this.#size;
  }

  /** Id of the entry that is visited last. */
  get lastId(): StreamId | undefined {
    const run = this.#runs.at(-1);
    return run?.entries.idAt(this.#backwards ? run.from : run.to - 1);
  }

  /** Adds the entries of the next node from index `from` to before `to`. Returns whether more would fit. */
  add(entries: StreamEntries, from: number, to: number): boolean {
    const count = Math.min(to - from, this.#sizeMax - this.#size);
    if (count <= 0) return true;
    meter.charge(OBJECT_BYTES + SLOT_BYTES);
    this.#runs.push(
      this.#backwards ? { entries, from: to - count, to } : { entries, from, to: from + count },
    );
    meter.work(APPEND_STEPS * count);
    this.#size += count;
    return this.#size < this.#sizeMax;
  }

  visit(visit: (entry: StreamEntry) => void): void {
    for (const { entries, from, to } of this.#runs) {
      const unpacked = entries.slice(from, to);
      if (this.#backwards) unpacked.reverse();
      for (const entry of unpacked) visit(entry);
    }
  }
}

export const EMPTY_RANGE: StreamRange = new StreamRange(0, false);
