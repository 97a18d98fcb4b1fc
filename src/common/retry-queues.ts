/**
 * Retries of transactions on the same key run one at a time, because otherwise only one of them would succeed
 * in each round.
 */
import { realClock } from '../time/real-clock.ts';

/** Maximum number of runs before the promise of a transaction rejects with `CONFLICT`. */
export const ATTEMPTS_MAX = 100;
/** After this time the next retry starts anyway, because the running one may be waiting for it. */
const TURN_MS_MAX = 1000;

/** For each key, a promise that resolves when the last queued retry has ended. */
type Turns = Map<string, Promise<void>>;

export class RetryQueues {
  readonly #turns = new WeakMap<object, Turns>();

  /**
   * Waits for earlier retries for the key; resolves to a function that lets the next retry start. `place`:
   * the store, or the parent of a nested transaction.
   */
  async wait(place: object, key: string): Promise<() => void> {
    const turns: Turns = this.#turns.get(place) ?? new Map();
    this.#turns.set(place, turns);
    const { promise, resolve } = Promise.withResolvers<void>();
    const earlier = turns.get(key);
    turns.set(key, promise);
    await earlier;
    const cancel = realClock.after(TURN_MS_MAX, resolve);
    void promise.then(realClock.keepAlive());
    return () => {
      cancel();
      if (turns.get(key) === promise) turns.delete(key);
      resolve();
    };
  }
}
