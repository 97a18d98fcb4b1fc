/**
 * Detects while data is being loaded from disk that it will not fit into the heap. Otherwise V8 would abort
 * the process when the heap is full, without reporting how much memory the data needs.
 */
import { collect, heapBytes, heapUse, lastCollected, PAGES_PER_BYTE, watchCollections } from './heap.ts';
import { packedWithinHeap, pageLimit } from './data-limit.ts';
import { HEADROOM_BYTES } from './headroom.ts';
import { paceCollections } from './pacing.ts';

/**
 * Maximum fraction of the heap for live objects. A node rejects writes well below this fraction, so it can
 * always load data that it wrote itself.
 */
const FULL: number = HEADROOM_BYTES === 0 ? 0.85 : 0.95;
/** Target fraction of the heap for live objects, which leaves free memory for writes. */
const ALIVE_MAX = 0.65;
/**
 * The maximum and the target fraction of the heap for V8's pages, which hold the objects and are what V8
 * actually limits. A node accepts writes up to 96.5 %, and must be able to load its own data.
 */
const PAGES_FULL = 0.98;
const PAGES_MAX = 0.85;
/** The heap is checked again when the data has grown by this fraction of it. */
const GROWN_SHARE = 1 / 200;

export class FitCheck {
  readonly #heap: number = heapBytes();
  /** Size of the data, as the store counts it, when live memory was last measured. */
  #countedAtCollection: number;
  /** Size of the data, as the store counts it, at the last check. */
  #countedAtCheck: number;
  readonly #release: (() => void) | undefined;

  /**
   * `counted`: size of the data so far, as the store counts it. `release`: frees memory that the data doesn't
   * need; called before the data is declared too large.
   */
  constructor(counted: number, release?: () => void) {
    watchCollections();
    this.#release = release;
    this.#countedAtCollection = counted;
    this.#countedAtCheck = counted;
  }

  /**
   * Call after loading each chunk. Returns `null` while the data fits, otherwise an estimate of the heap size
   * in bytes that all of it needs. `share`: fraction of the data loaded so far. `counted`: its size, as the
   * store counts it. `offHeap`: the part of it that is packed, most of which also counts against the heap.
   */
  neededHeap(share: number, counted: number, offHeap = 0): number | null {
    this.#countedAtCollection = Math.min(this.#countedAtCollection, counted);
    this.#countedAtCheck = Math.min(this.#countedAtCheck, counted);
    if (counted - this.#countedAtCheck < this.#heap * GROWN_SHARE) return null;
    this.#countedAtCheck = counted;
    paceCollections();
    const { pages, young } = heapUse();
    const packed = packedWithinHeap(offHeap, this.#heap);
    const grown = Math.min(counted - offHeap + packed, counted - this.#countedAtCollection + packed);
    if (this.#fits(lastCollected().aliveBytes + grown, pages + young * PAGES_PER_BYTE)) return null;
    // These figures may be stale or include garbage. Only a collection measures the live objects.
    collect();
    if (!this.#fits(lastCollected().aliveBytes + packed, heapUse().pages)) {
      this.#release?.();
      // Only a compacting collection shows how many pages the objects need.
      collect('shrink');
    }
    this.#countedAtCollection = counted;
    const [aliveBytes, pageBytes] = [lastCollected().aliveBytes + packed, heapUse().pages];
    if (this.#fits(aliveBytes, pageBytes)) return null;
    return Math.max(aliveBytes / ALIVE_MAX, pageBytes / PAGES_MAX) / Math.max(share, 0.01);
  }

  #fits(aliveBytes: number, pageBytes: number): boolean {
    return aliveBytes < this.#heap * FULL && pageBytes < pageLimit(this.#heap) * PAGES_FULL;
  }
}
