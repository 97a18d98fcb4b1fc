/**
 * Shares the event loop between long responses or scans and everything else. However many are in flight,
 * they run one after the other, for a few ms per turn in total.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';

const WORK_MS = 5;
/** The length of one slice of a scan. It leaves part of the turn to other work. */
const SLICE_MS = 2;

/** A part of a long scan, which returns when `hasTime` becomes false. */
export type Slice<T = void> = (hasTime: () => boolean) => T;

export class Turns {
  #queue: (() => void)[] = [];
  #runs = false;

  /** Resolves to the result of `work`, which runs after all previously queued work. */
  run<T>(work: () => T): Promise<T> {
    if (!this.#runs) void this.#runAll();
    return new Promise((resolve, reject) =>
      this.#queue.push(() => {
        try {
          resolve(work());
        } catch (error) {
          reject(error);
        }
      }),
    );
  }

  /** Like {@link run}, for work that can stop at any point. */
  runSlice<T>(slice: Slice<T>): Promise<T> {
    return this.run(() => {
      const until = performance.now() + SLICE_MS;
      return slice(() => performance.now() < until);
    });
  }

  async #runAll(): Promise<void> {
    this.#runs = true;
    do {
      await nextTurn();
      const until = performance.now() + WORK_MS;
      let done = 0;
      while (done < this.#queue.length && performance.now() < until) this.#queue[done++]?.();
      this.#queue = this.#queue.slice(done);
    } while (this.#queue.length > 0);
    this.#runs = false;
  }
}
