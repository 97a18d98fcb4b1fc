/**
 * Detects early that data on disk do not fit into the heap, while they are read. V8 ends a process whose heap
 * is full, and does not say how much the data need.
 */
import { collect, heapBytes, heapUse, lastCollected, PAGES_PER_BYTE, watchCollections } from './heap.ts';

/** Share of the heap that may be alive. A node refuses writes long before, so its own data fit. */
const FULL = 0.85;
/** Share of the heap that data should take at most, so that writes have room. */
const ALIVE_MAX = 0.65;
/**
 * The same two shares for the pages that hold the objects, which are what V8 limits. A node takes writes
 * up to 96.5 %, and its own data must fit.
 */
const PAGES_FULL = 0.98;
const PAGES_MAX = 0.85;
/** The heap is looked at again when the data have grown by this share of it. */
const GROWN_SHARE = 1 / 200;

export class FitCheck {
  readonly #heap: number = heapBytes();
  /** Counted size of the data when live memory was last measured. */
  #countedThen: number;
  /** The same at the last look. */
  #lookedAt: number;
  readonly #release: (() => void) | undefined;

  /**
   * `counted`: size of the data so far, by their own count. `release`: frees memory that the data don't need,
   * before they are declared too large.
   */
  constructor(counted: number, release?: () => void) {
    watchCollections();
    this.#release = release;
    this.#countedThen = counted;
    this.#lookedAt = counted;
  }

  /**
   * Call after each part that was read. Returns `null` while there is room, otherwise roughly how many bytes
   * of heap all of the data need. `share`: part of the data that was read, from 0 to 1. `counted`: their size
   * so far, by their own count. `packed`: the part of it outside of the heap, which takes room all the same.
   */
  neededHeap(share: number, counted: number, packed = 0): number | null {
    this.#countedThen = Math.min(this.#countedThen, counted);
    this.#lookedAt = Math.min(this.#lookedAt, counted);
    if (counted - this.#lookedAt < this.#heap * GROWN_SHARE) return null;
    this.#lookedAt = counted;
    const { pages, young } = heapUse();
    const grown = Math.min(counted, counted - this.#countedThen + packed);
    if (this.#hasRoom(lastCollected().aliveBytes + grown, pages + young * PAGES_PER_BYTE)) return null;
    // These figures may be old, or include garbage. Only a collection shows what is alive.
    collect();
    if (!this.#hasRoom(lastCollected().aliveBytes + packed, heapUse().pages)) {
      this.#release?.();
      // Only a collection that moves objects together shows how many pages they need.
      collect('shrink');
    }
    this.#countedThen = counted;
    const [aliveBytes, pageBytes] = [lastCollected().aliveBytes + packed, heapUse().pages];
    if (this.#hasRoom(aliveBytes, pageBytes)) return null;
    return Math.max(aliveBytes / ALIVE_MAX, pageBytes / PAGES_MAX) / Math.max(share, 0.01);
  }

  #hasRoom(aliveBytes: number, pageBytes: number): boolean {
    return aliveBytes < this.#heap * FULL && pageBytes < this.#heap * PAGES_FULL;
  }
}
