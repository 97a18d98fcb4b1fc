/**
 * Watchers that have seen everything. One look at each new change wakes those that it concerns, so a write
 * does not cost more with every watcher of other keys.
 */
import type { History } from './history.ts';

type Wake = (position: number) => void;

export class WaitingWatchers {
  readonly #history: History;
  /** By the length of the prefix, and by the prefix. */
  readonly #waiting = new Map<number, Map<string, Wake[]>>();
  /** The first change that was not looked at. */
  #position = 0;
  #looksSoon = false;

  constructor(history: History) {
    this.#history = history;
  }

  /** Resolves to a position before which no new change concerns the prefix. */
  wait(prefix: string): Promise<number> {
    if (this.#waiting.size === 0) this.#position = this.#history.end;
    const prefixes = this.#waiting.get(prefix.length) ?? new Map<string, Wake[]>();
    const wakes = prefixes.get(prefix) ?? [];
    this.#waiting.set(prefix.length, prefixes.set(prefix, wakes));
    this.#history.onChange = this.#lookSoon;
    return new Promise((resolve) => wakes.push(resolve));
  }

  wakeAll(): void {
    for (const prefixes of this.#waiting.values())
      for (const wakes of prefixes.values()) for (const wake of wakes) wake(this.#position);
    this.#waiting.clear();
  }

  readonly #lookSoon = (): void => {
    if (!this.#looksSoon) queueMicrotask(() => this.#look());
    this.#looksSoon = true;
  };

  #look(): void {
    const history = this.#history;
    this.#looksSoon = false;
    for (; this.#position < history.end && this.#waiting.size > 0; this.#position++) {
      const key = this.#position < history.start ? null : history.keyAt(this.#position);
      if (key === null) this.wakeAll();
      else this.#wake(key);
    }
    if (this.#waiting.size > 0) history.onChange = this.#lookSoon;
  }

  #wake(key: string): void {
    for (const [length, prefixes] of this.#waiting) {
      const prefix = key.slice(0, length);
      const wakes = prefixes.get(prefix);
      if (wakes === undefined) continue;
      for (const wake of wakes) wake(this.#position);
      prefixes.delete(prefix);
      if (prefixes.size === 0) this.#waiting.delete(length);
    }
  }
}
