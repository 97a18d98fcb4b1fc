/**
 * How many estimated steps fit into a slice of the `log` lane, by the measured time per step. An entry can't
 * be interrupted, so this has to be known before its requests are proposed.
 *
 * The store's estimate alone is not enough. It is too low on a slow machine, and far too high for an LREM
 * that finds its element early.
 */
import { SLICE_MS, SLICE_STEPS } from './time-budget.ts';

/** A slice holds at most this many times the steps that were measured. */
const GROWTH_MAX = 4;
/**
 * Cold code and preemption can make calls this many times slower for a moment. Smaller slices would only add
 * commits then.
 */
const NOISE_FACTOR = 8;
/** Bounds the time of a slice whose calls suddenly take as long as estimated. */
export const SLICE_STEPS_MAX: number = 512 * SLICE_STEPS;
/** A measurement fades within this time. */
export const VALID_MS = 250;

export class StepTime {
  /** The requests of the entry that is running, and those of the recent entries since the last slow one. */
  readonly #entry = { steps: 0, ms: 0 };
  readonly #recent = { steps: 0, ms: 0 };
  #measuredAt = -Infinity;
  #sliceSteps = SLICE_STEPS;
  /** The commands whose last call agreed with the measurement. Only these get more than the usual steps. */
  readonly #commands = new Set<string>();

  /** `now`: in ms of the monotonic clock. */
  sliceSteps(command: string, now: number): number {
    this.#forgetIfOld(now);
    return this.#commands.has(command) ? this.#sliceSteps : Math.min(this.#sliceSteps, SLICE_STEPS);
  }

  /** Records that a request with an estimate of `steps` took `ms`. */
  ran(command: string, steps: number, ms: number): void {
    this.#entry.steps += steps;
    this.#entry.ms += ms;
    if (ms / steps <= (GROWTH_MAX * SLICE_MS) / this.#sliceSteps) this.#commands.add(command);
    else this.#commands.delete(command);
  }

  /** Call when an entry has been applied. */
  update(now: number): void {
    const [entry, recent] = [this.#entry, this.#recent];
    if (entry.steps === 0) return;
    const isSlow = entry.ms > SLICE_MS / GROWTH_MAX;
    const kept = isSlow ? 0 : Math.max(0, 1 - (now - this.#measuredAt) / VALID_MS);
    recent.steps = kept * recent.steps + entry.steps;
    recent.ms = kept * recent.ms + entry.ms;
    const growth = Math.min(GROWTH_MAX, SLICE_MS / recent.ms);
    const isPlausible = (recent.ms * SLICE_STEPS) / recent.steps <= NOISE_FACTOR * SLICE_MS;
    // A little work that was fast is no evidence against the usual steps either.
    const least = isPlausible
      ? SLICE_STEPS
      : growth === GROWTH_MAX
        ? Math.min(this.#sliceSteps, SLICE_STEPS)
        : 0;
    this.#sliceSteps = Math.min(Math.max(least, growth * recent.steps), SLICE_STEPS_MAX);
    this.#measuredAt = now;
    entry.steps = entry.ms = 0;
    if (isSlow) recent.steps = recent.ms = 0;
  }

  #forgetIfOld(now: number): void {
    if (now - this.#measuredAt <= VALID_MS) return;
    this.#sliceSteps = SLICE_STEPS;
    if (this.#commands.size > 0) this.#commands.clear();
  }
}
