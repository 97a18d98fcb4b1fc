/**
 * Tells the Raft core when to apply the next entry. A backlog is applied in slices, so that the node keeps
 * answering its peers and probes.
 */
import type { Clock } from '../clock.ts';

/** After entries have taken this long, the event loop gets a turn. */
export const APPLY_SLICE_MS: number = 50;
/**
 * The same on a lagging node. The cluster may need its vote and its acknowledgements, which take many turns.
 */
export const LAGGING_SLICE_MS: number = 5;
/** The commit of an entry with a higher estimate is announced before it is applied: see `raft/busy.ts`. */
export const SLOW_ENTRY_STEPS: number = 20_000_000;
/** A TLS socket completes only one write in each turn of the event loop, so an announcement needs a turn. */
const ANNOUNCEMENT_MS = 1;

const HOLD_POLL_MS = 1;

export type PacingEvent =
  { readonly type: 'applyMore' } | { readonly type: 'applyPaused'; readonly entryMs: number };

export class ApplyPacer {
  /** Returns whether the next entry has to wait for a backup: see `backup/copies.ts`. */
  isHeld: () => boolean = () => false;
  readonly #clock: Clock;
  readonly #resume: () => void;
  /** Time that entries have taken since the last pause. */
  #sliceMs = 0;

  /** `resume`: passes `applyMore` to the core. */
  constructor(clock: Clock, resume: () => void) {
    this.#clock = clock;
    this.#resume = resume;
  }

  /** Call after an entry that took `ms`. Returns the event that the core must get next, if any. */
  applied(ms: number, hasMore: boolean, isLagging: boolean): PacingEvent | null {
    this.#sliceMs += ms;
    const limitMs = isLagging ? LAGGING_SLICE_MS : APPLY_SLICE_MS;
    if (this.#sliceMs < limitMs && !this.isHeld()) return hasMore ? { type: 'applyMore' } : null;
    this.#sliceMs = 0;
    // If the entry ran in a socket's callback, the first call comes before sockets are read again.
    this.#clock.soon(() => this.#clock.soon(this.#resumeUnlessHeld));
    return { type: 'applyPaused', entryMs: ms };
  }

  commitAnnounced(): void {
    this.#clock.after(ANNOUNCEMENT_MS, this.#resumeUnlessHeld);
  }

  readonly #resumeUnlessHeld = (): void => {
    if (this.isHeld()) this.#clock.after(HOLD_POLL_MS, this.#resumeUnlessHeld);
    else this.#resume();
  };
}
