/**
 * Watchers that are caught up. A change wakes only the watchers that it affects, so watchers of other keys
 * add no cost to a write, and do not fall behind because of it.
 */
import { TombstoneMap } from '../../store/base/tombstone-map.ts';
import type { History } from './history.ts';

type Wake = (position: number) => void;

export class WaitingWatchers {
  readonly #history: History;
  /** By the length of the prefix, and by the prefix. */
  readonly #waiting = new Map<number, TombstoneMap<string, Wake[]>>();

  constructor(history: History) {
    this.#history = history;
  }

  /** Resolves to a position before which no new change concerns the prefix. */
  wait(prefix: string): Promise<number> {
    const prefixes = this.#waiting.get(prefix.length) ?? new TombstoneMap<string, Wake[]>();
    const wakes = prefixes.get(prefix) ?? [];
    this.#waiting.set(prefix.length, prefixes.set(prefix, wakes));
    this.#history.onChange = this.#changed;
    return new Promise((resolve) => wakes.push(resolve));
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
      prefixes.delete(prefix);
      if (prefixes.size === 0) this.#waiting.delete(length);
    }
  };
}
