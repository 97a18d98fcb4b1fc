/**
 * Decides how much may be left to copy when a migration's slots are released, and so how long requests pause.
 *
 * A changed value is copied whole. If large values change faster than they are copied, the backlog never fits
 * the pause. The budget then grows up to the migration's limit, and beyond that the migration fails.
 */
import { type Backlog, CHUNK_BYTES } from '../../store/slots/chunk-reader.ts';
import { keySlot } from '../../store/slots/slot.ts';
import type { Move } from '../../store/slots/state.ts';

export const PAUSE_MS_DEFAULT = 200;
/** The limit unless an operator has chosen a pause. A proxy waits longer than this for a cutover. */
export const PAUSE_MS_LIMIT_DEFAULT = 4000;
/** A cautious estimate of how much data a cutover copies in a ms. */
const BYTES_PER_PAUSE_MS = 20_000;
/** For so many chunks the cutover waits for a backlog that fits into one chunk. */
const SHORT_PAUSE_CHUNKS = 16;
/** The budget grows when the backlog is still too large after it was copied so many times. */
const PASSES_MAX = 2;
/** How long a migration waits for a backlog that exceeds its limit to shrink. */
export const BLOCKED_MS_MAX = 60_000;

/** What the source reports with a chunk. */
export interface Progress {
  readonly backlog: Backlog;
  /** The number of its last change. Release 0.4.0 does not report it. */
  readonly lastChange?: number;
}

export class PauseBudget {
  readonly #bytesLimit: number;
  #bytes: number;
  #chunks = 0;
  #passes = 0;
  /** The current pass ends when this change is copied. */
  #passEnd: number | null = null;
  #blockedAt: number | null = null;
  #backlog: Backlog | null = null;

  constructor({ pauseMsMax, pauseMsLimit = pauseMsMax }: Move) {
    this.#bytes = pauseMsMax * BYTES_PER_PAUSE_MS;
    this.#bytesLimit = pauseMsLimit * BYTES_PER_PAUSE_MS;
  }

  /** The largest backlog at which the source may release the slots now. */
  get bytes(): number {
    return this.#chunks < SHORT_PAUSE_CHUNKS ? Math.min(this.#bytes, CHUNK_BYTES) : this.#bytes;
  }

  /** Whether the last backlog was too large. */
  get isExceeded(): boolean {
    return this.#backlog !== null;
  }

  /** A key that keeps changing and exceeds the limit by itself. Copying it again would only fill the log. */
  get oversized(): Backlog['largest'] | null {
    const largest = this.#backlog?.largest;
    return largest !== undefined && largest.bytes > this.#bytesLimit ? largest : null;
  }

  /** Call for each chunk after the walk. `change`: the last one that is copied. `now`: monotonic, in ms. */
  update({ backlog, lastChange }: Progress, change: number, now: number): void {
    if (this.#chunks++ <= SHORT_PAUSE_CHUNKS) return;
    this.#backlog = backlog.bytes > this.#bytes ? backlog : null;
    if (this.#backlog === null) return;
    if (this.#passEnd === null || change >= this.#passEnd) {
      if (this.#passEnd !== null) this.#passes++;
      this.#passEnd = lastChange ?? change + 1;
    }
    if (this.#passes < PASSES_MAX) return;
    if (this.#bytes >= this.#bytesLimit) this.#blockedAt ??= now;
    else [this.#bytes, this.#passes] = [Math.min(this.#bytesLimit, 2 * backlog.bytes), 0];
  }

  hasFailed(now: number): boolean {
    return this.isExceeded && now - (this.#blockedAt ?? now) >= BLOCKED_MS_MAX;
  }

  /** What is in the way. The status needs no password, so this names no key. */
  get obstacle(): string {
    const { oversized } = this;
    return oversized === null
      ? `keys that keep changing to be fewer than ${this.#bytes} bytes`
      : `a key of ${oversized.bytes} bytes in slot ${keySlot(oversized.key)} to rest`;
  }

  get remedy(): string {
    const bytes = Math.max(this.#backlog?.bytes ?? 0, this.#bytesLimit);
    return `move with --max-pause ${2 * Math.ceil(bytes / BYTES_PER_PAUSE_MS)}`;
  }
}
