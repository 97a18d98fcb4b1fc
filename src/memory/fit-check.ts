/**
 * Detects early that data on disk do not fit into the heap, while they are read. V8 ends a process whose heap
 * is full, and does not say how much the data need.
 */
import { collect, heapBytes, lastCollected, watchCollections } from './heap.ts';

/** Share of the heap that may be alive. A node refuses writes long before, so its own data fit. */
const FULL = 0.85;
/** Share of the heap that data should take at most, so that writes have room. */
const ALIVE_MAX = 0.65;
/** The heap is measured again when the data have grown by this share of it. */
const GROWN_SHARE = 1 / 50;

export class FitCheck {
  readonly #heap: number = heapBytes();
  /** Counted size of the data when live memory was last measured. */
  #countedThen: number;

  /** `counted`: size of the data so far, by their own count. */
  constructor(counted: number) {
    watchCollections();
    this.#countedThen = counted;
  }

  /**
   * Call after each part that was read. Returns `null` while there is room, otherwise roughly how many bytes
   * of heap all of the data need. `share`: part of the data that was read, from 0 to 1. `counted`: their size
   * so far, by their own count. `packed`: the part of it outside of the heap, which takes room all the same.
   */
  neededHeap(share: number, counted: number, packed = 0): number | null {
    this.#countedThen = Math.min(this.#countedThen, counted);
    const grown = counted - this.#countedThen;
    if (grown < this.#heap * GROWN_SHARE) return null;
    if (lastCollected().aliveBytes + Math.min(counted, grown + packed) < this.#heap * FULL) return null;
    // V8's last figure may be old, or include garbage by now. Only a collection shows what is alive.
    collect();
    this.#countedThen = counted;
    const aliveBytes = lastCollected().aliveBytes + packed;
    return aliveBytes < this.#heap * FULL ? null : aliveBytes / Math.max(share, 0.01) / ALIVE_MAX;
  }
}
