/**
 * Limits the steps of all scripts in one entry, which every node runs in a row with nothing in between.
 * Read-only scripts have the same limit for each second, because they may run in a row, too. There is room
 * for thousands of scripts that end by themselves. But after one script had to be stopped, the following ones
 * are not even begun. So an endless loop that forty clients send at once runs once, not forty times.
 */
import { LruTable } from '../base/lru-table.ts';
import { IMAGE_BYTES_MAX, IMAGES_MAX, type Prepared } from './engine.ts';

const ENTRY_STEPS_MAX = 2_000_000_000;
export const ENTRY_FULL =
  'BUSY other scripts sent at the same time took too many steps; this one was not run. Send it again.';

/** The same from format 8 on, where the whole request is rolled back. */
export const ENTRY_FULL_NOT_APPLIED: string = ENTRY_FULL.replace(
  'not run',
  'not run, and the request was not applied',
);

export class ScriptBudget {
  #steps = 0;
  /** Code that was paid for and is certainly cached. The same on every node, whatever was cached before. */
  #paid: LruTable<string, true> | null = null;

  get full(): boolean {
    return this.#steps >= ENTRY_STEPS_MAX;
  }

  /** Begins a new budget. */
  renew(): void {
    this.#steps = 0;
    this.#paid = null;
  }

  /** `stopped`: whether a script exceeded the limit of a single run. */
  spend(steps: number, stopped: boolean): void {
    this.#steps += stopped ? ENTRY_STEPS_MAX : steps;
  }

  /** Pays for preparing code, unless an earlier script of this budget has paid for it. */
  payFor(text: string, { steps, stopped, bytes }: Prepared<unknown>): void {
    this.#paid ??= new LruTable(IMAGES_MAX, IMAGE_BYTES_MAX);
    if (this.#paid.use(text) !== undefined) return;
    this.#paid.add(text, true, bytes);
    this.spend(steps, stopped);
  }
}
