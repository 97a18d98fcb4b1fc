/**
 * Makes V8 collect as it would without its headroom (see `headroom.ts`): when half of the free heap is used.
 *
 * At the end of a collection, V8 schedules the next one from a percentage of the live objects. That
 * percentage is set here in advance. Starting each collection from outside would be simpler, but causes more
 * long pauses: with 560 MiB of objects, 13 of 30 took over 0.2 s, against 3 of 30.
 */
import { setFlagsFromString } from 'node:v8';
import { HEADROOM_BYTES } from './headroom.ts';
import { collect, collectSoon, heapBytes, heapUse, lastCollected } from './heap.ts';

/** Below this fraction of the heap, V8's own schedule is early enough. */
const PACED_FROM_SHARE = 1 / 6;
const PERCENT = { least: 10, most: 60, step: 5 } as const;
/** Even a full heap counts as having this fraction free. */
const FREE_SHARE_MIN = 1 / 6;
/**
 * If the schedule was wrong, a collection starts or blocks after this much growth, relative to the free heap.
 */
const LATE = { starts: 0.9, blocks: 1.5 } as const;

class Pacer {
  readonly #heap: number = heapBytes();
  #collected = lastCollected();
  /** The growth of the heap since that collection, and the fraction of the growth before it that survived. */
  #grown = 0;
  #survivingShare = 1;
  #hasStarted = false;
  /** 0 leaves the schedule to V8. */
  #percent = 0;

  pace(): void {
    const collected = lastCollected();
    const { aliveBytes } = collected;
    if (collected !== this.#collected) {
      const survived = Math.max(0, aliveBytes - this.#collected.aliveBytes);
      this.#survivingShare = Math.min(1, survived / (this.#grown + 1));
      this.#collected = collected;
      this.#grown = 0;
      this.#hasStarted = false;
    }
    const grown = heapUse().used - aliveBytes;
    this.#grown = Math.max(this.#grown, grown);
    this.#schedule(aliveBytes + this.#survivingShare * this.#grown);
    const free = Math.max(this.#heap - aliveBytes, this.#heap * FREE_SHARE_MIN);
    if (grown > free * LATE.blocks) collect();
    else if (grown > free * LATE.starts && !this.#hasStarted) {
      this.#hasStarted = true;
      collectSoon();
    }
  }

  /** `expected`: the live objects at the next collection. */
  #schedule(expected: number): void {
    const { least, most, step } = PERCENT;
    const halfway = step * Math.round((50 * (this.#heap - expected)) / expected / step);
    const percent = expected < this.#heap * PACED_FROM_SHARE ? 0 : Math.max(least, Math.min(most, halfway));
    if (percent !== this.#percent) setFlagsFromString(`--heap-growing-percent=${(this.#percent = percent)}`);
  }
}

let pacer: Pacer | undefined;

/** Call this while allocating. Does nothing in a process without headroom. */
export function paceCollections(): void {
  if (HEADROOM_BYTES > 0) (pacer ??= new Pacer()).pace();
}
