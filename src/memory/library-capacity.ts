/** The capacity of an application for the library's data. Unlike a node, it may block to collect garbage. */
import { collect, heapBytes, heapUse } from './heap.ts';
import { COLLECT_EVERY_MS, HeapCapacity } from './heap-capacity.ts';
import { availableMemory } from './process-memory.ts';
import { realClock } from '../time/real-clock.ts';

/**
 * Maximum fraction of the heap that may be live. The application takes what it needs; the data gets only the
 * rest.
 */
const HEAP_SHARE = 0.8;
/**
 * Maximum fraction of the machine's memory used outside the heap: the application's buffers, and values of 1
 * MB or more.
 */
const OUTSIDE_SHARE = 0.8;
/** Near the limit, garbage is collected whenever the data has grown by this fraction of the heap. */
const GROWN_SHARE = 1 / 50;
const EMPTY_PROGRAM_BYTES: number = 8 * 2 ** 20;

export class LibraryCapacity extends HeapCapacity {
  #collectedAt = -Infinity;

  constructor() {
    super({
      heap: heapBytes(),
      capacity: Math.floor(heapBytes() * HEAP_SHARE),
      empty: EMPTY_PROGRAM_BYTES,
      outsideFree: availableMemory() * OUTSIDE_SHARE,
      trustsOutside: true,
      hasHeadroom: false,
    });
  }

  protected override refresh(counted: number, wanted: number): void {
    this.measure(counted);
    const { used, young } = heapUse();
    if (wanted < this.current.bytes && used + young < this.plan.capacity) return;
    // An application that writes without yielding to the event loop is not notified of collections, and
    // objects that it held earlier may be garbage by now.
    const now = realClock.now();
    const hasGrown = counted - this.current.baseline.counted >= this.plan.heap * GROWN_SHARE;
    if (!hasGrown && now - this.#collectedAt < COLLECT_EVERY_MS) return;
    this.#collectedAt = now;
    collect();
    this.measure(counted);
  }
}
