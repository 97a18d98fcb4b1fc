/**
 * Limits the total steps of all scripts in one log entry, because every node runs them back to back without
 * interruption. Read-only scripts can also run back to back, so they have the same limit per second. The
 * budget is enough for thousands of scripts that finish normally. But once a script has been stopped at its
 * step limit, the following ones are not started. So if forty clients send an infinite loop at the same time,
 * it runs once, not forty times.
 */
import { LruTable } from './base/lru-table.ts';
import { meter } from './base/meter.ts';
import { LIMIT_ERRORS, limitText } from './limit-errors.ts';

/** Limits of the engine's image cache: the number of images, and their total size. */
export const IMAGES_MAX = 256;
export const IMAGE_BYTES_MAX: number = 32 * 1024 * 1024;
const ENTRY_STEPS_MAX = 2_000_000_000;
export const ENTRY_FULL: string = limitText(LIMIT_ERRORS.scriptQueue);

/** The variant of {@link ENTRY_FULL} for log format 8 and later, where the whole request is rolled back. */
export const ENTRY_FULL_NOT_APPLIED: string = ENTRY_FULL.replace(
  'not run',
  'not run, and the request was not applied',
);

/** The cost of compiling or loading code. */
export interface CodeCost {
  readonly steps: number;
  /** Whether preparing the code exceeded the step limit. */
  readonly stopped: boolean;
  /**
   * Memory that the code counts in the cache, including the interpreter's constants. It decides when a log
   * entry is charged for the code again, so change it only with a new entry format.
   */
  readonly bytes: number;
}

export class ScriptBudget {
  readonly #stepsMax: number;
  #steps = 0;
  /** Whether the current request may run all of its scripts. */
  #isAdmitted = false;
  /**
   * Code that this budget has already been charged for, and that is therefore in the engine's cache. This set
   * is the same on every node, regardless of what was cached earlier.
   */
  #paid: LruTable<string, true> | null = null;
  /** The code of the last call, and its size. Most entries run only one, and need no table. */
  #lastText: string | null = null;
  #lastBytes = 0;

  constructor(stepsMax: number = ENTRY_STEPS_MAX) {
    this.#stepsMax = stepsMax;
  }

  get full(): boolean {
    return !this.#isAdmitted && this.#steps >= this.#stepsMax;
  }

  /**
   * `isLimited`: whether the request has a step limit of its own. The budget is then checked only now,
   * because a transaction that exhausts it alone would fail on every retry.
   */
  beginRequest(isLimited: boolean): void {
    this.#isAdmitted = isLimited && this.#steps < this.#stepsMax;
  }

  /** Resets the budget. */
  renew(): void {
    this.#steps = 0;
    this.#paid = this.#lastText = null;
  }

  /** `stopped`: whether the script exceeded the step limit of a single run, which exhausts the budget. */
  spend(steps: number, stopped: boolean): void {
    this.#steps += stopped ? ENTRY_STEPS_MAX : steps;
    if (stopped) this.#isAdmitted = false;
  }

  /** Charges for compiling or loading code, unless this budget has already been charged for it. */
  payFor(text: string, { steps, stopped, bytes }: CodeCost): void {
    if (text === this.#lastText) return;
    if (this.#paid === null && this.#lastText !== null) {
      this.#paid = new LruTable(IMAGES_MAX, IMAGE_BYTES_MAX);
      this.#paid.add(this.#lastText, true, this.#lastBytes);
    }
    this.#lastText = text;
    this.#lastBytes = bytes;
    if (this.#paid?.use(text) !== undefined) return;
    this.#paid?.add(text, true, bytes);
    this.spend(steps, stopped);
    meter.work(steps);
  }
}
