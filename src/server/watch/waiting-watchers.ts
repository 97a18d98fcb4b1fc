/**
 * Watchers that are caught up. A change wakes only the watchers that it affects, so watchers of other keys
 * add no cost to a write, and do not fall behind because of it.
 */
import { TombstoneMap } from '../../store/base/tombstone-map.ts';
import type { History } from './history.ts';

export type Wake = (position: number) => void;

export class WaitingWatchers {
  readonly #history: History;
  /** By the length of the prefix, and by the prefix. */
  readonly #waiting = new Map<number, TombstoneMap<string, Set<Wake>>>();

  constructor(history: History) {
    this.#history = history;
  }

  /** Resolves to a position before which no new change concerns the prefix. */
  wait(prefix: string): Promise<number> {
    return new Promise((resolve) => this.add(prefix, resolve));
  }

  /** Like {@link wait}, but calls `wake` at once, possibly in the middle of a command. */
  add(prefix: string, wake: Wake): void {
    const prefixes = this.#waiting.get(prefix.length) ?? new TombstoneMap<string, Set<Wake>>();
    this.#waiting.set(prefix.length, prefixes.set(prefix, (prefixes.get(prefix) ?? new Set()).add(wake)));
    this.#history.onChange = this.#changed;
  }

  /** Wakes one waiting watcher. */
  wake(prefix: string, wake: Wake): void {
    const wakes = this.#waiting.get(prefix.length)?.get(prefix);
    wakes?.delete(wake);
    if (wakes?.size === 0) this.#remove(prefix);
    wake(this.#history.end);
  }

  wakeAll(position: number = this.#history.end): void {
    for (const prefixes of this.#waiting.values())
      for (const wakes of prefixes.values()) for (const wake of wakes) wake(position);
    this.#waiting.clear();
    this.#history.onChange = null;
  }

  readonly #changed = (position: number): void => {
    const key = this.#history.keyAt(position);
    if (key === null) return this.wakeAll(position);
    for (const [length, prefixes] of this.#waiting) {
      const prefix = key.slice(0, length);
      const wakes = prefixes.get(prefix);
      if (wakes === undefined) continue;
      for (const wake of wakes) wake(position);
      this.#remove(prefix);
    }
  };

  #remove(prefix: string): void {
    const prefixes = this.#waiting.get(prefix.length);
    prefixes?.delete(prefix);
    if (prefixes?.size === 0) this.#waiting.delete(prefix.length);
    if (this.#waiting.size === 0) this.#history.onChange = null;
  }
}
