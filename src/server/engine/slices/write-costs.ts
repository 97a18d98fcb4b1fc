/**
 * Predicts which share of a slice a request in the `log` lane takes. An entry can't be interrupted, so this
 * has to be known before the request is proposed.
 *
 * The store's estimate is not enough. It is too low if earlier requests are about to enlarge a key, and far
 * too high for an LREM that finds its element early. So each *kind* of request, a command or one script,
 * has limits on its calls and on their estimated steps. Both start low and follow the measured time.
 */
import { copyOf } from '../../../store/base/latin1.ts';
import type { Call } from '../../../store/command.ts';
import { mayBeSlow } from '../../../store/estimate.ts';
import { AdaptiveLimit, type AdaptiveLimitOptions } from './adaptive-limit.ts';
import type { Slice } from '../batching/batch.ts';
import { type Request, slowCallsOf } from '../request.ts';
import { SLICE_MS, SLICE_STEPS } from './time-budget.ts';

/** The shares of a whole slice, which is also its maximum number of calls. */
export const SLICE_SHARES = 1024;
/** Remembered for long enough that the pipelines of a quiet application need only one entry each. */
export const CALLS: AdaptiveLimitOptions = { min: 1, max: SLICE_SHARES, targetMs: SLICE_MS, validMs: 10_000 };
/** `max` bounds the time of a slice whose calls suddenly take as long as estimated. */
export const STEPS: AdaptiveLimitOptions = {
  min: SLICE_STEPS,
  max: 512 * SLICE_STEPS,
  targetMs: SLICE_MS,
  validMs: 250,
};
const KINDS_MAX = 2048;
/** Longer scripts are told apart by their length. */
const KIND_LENGTH_MAX = 1024;

/** The work of some requests. */
export interface Work {
  /** The number of calls that may be slow, and their estimated steps. */
  calls: number;
  steps: number;
}

class Limits {
  readonly calls = new AdaptiveLimit(CALLS);
  readonly steps = new AdaptiveLimit(STEPS);
}

export class WriteCosts {
  readonly #byKind = new Map<string, Limits>();
  /** For the first call of each kind, so that scripts which are generated for each call can share entries. */
  readonly #ofNewKinds = new Limits();
  #sweptAt = -Infinity;

  /** Returns 1 to {@link SLICE_SHARES}. `now`: in ms of the monotonic clock. */
  sharesOf(kind: string, { calls, steps }: Work, now: number): number {
    const limits = this.#byKind.get(kind) ?? this.#ofNewKinds;
    const part = Math.max(calls / limits.calls.at(now), steps / limits.steps.at(now));
    return Math.max(1, Math.floor(SLICE_SHARES * Math.min(part, 1)));
  }

  /** Called when a request joins a slice. Returns whether it is the first of its kind. */
  admitted(kind: string, now: number): boolean {
    if (this.#byKind.has(kind)) return false;
    if (now - this.#sweptAt > CALLS.validMs) {
      this.#sweptAt = now;
      for (const [other, { calls }] of this.#byKind) if (!calls.isMeasured(now)) this.#byKind.delete(other);
    }
    if (this.#byKind.size < KINDS_MAX) this.#byKind.set(copyOf(kind), new Limits());
    return true;
  }

  /** Records that the work took `ms`. `kind`: null for the first calls of all new kinds together. */
  measured(kind: string | null, { calls, steps }: Work, ms: number, now: number): void {
    const limits = kind === null ? this.#ofNewKinds : this.#byKind.get(kind);
    limits?.calls.measured(calls, ms, now);
    limits?.steps.measured(steps, ms, now);
  }
}

/** Records that a request of the slice ran for `ms`. */
export function recordRun({ usage }: Slice, request: Request, ms: number): void {
  const ofKind = usage.get(kindOf(request));
  if (ofKind === undefined) return;
  ofKind.callsRun += slowCallsOf(request);
  ofKind.ms += ms;
}

/** A transaction is of the kind of its first call that may be slow. */
export function kindOf(request: Request): string {
  if (request.kind === 'command') return kindOfCall(request);
  const first = request.kind === 'transaction' ? request.calls.find(mayBeSlow) : undefined;
  return first === undefined ? '' : kindOfCall(first);
}

function kindOfCall({ command, args }: Call): string {
  const hasUser = command.wrappedCommand !== undefined;
  if (!hasUser && command.runsScripts !== true) return command.name;
  const script = args[hasUser ? 3 : 1] ?? '';
  return script.length > KIND_LENGTH_MAX ? String(script.length) : script;
}
