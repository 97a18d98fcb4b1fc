/**
 * Shares the event loop between long answers and everything else. However many answers are under way,
 * together they work for a few ms of each turn, one after the other.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';

const WORK_MS = 5;

export class Turns {
  #queue: (() => void)[] = [];
  #runs = false;

  /** Resolves to the result of `work`, which runs after all that was asked for before. */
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
