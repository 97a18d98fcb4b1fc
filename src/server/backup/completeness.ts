/**
 * Tracks the time, by the clocks, up to which a restore has all writes of this shard. While timestamps are
 * ahead of the clocks, a round counts only once all shards have passed its timestamp, because a restore cuts
 * all logs at the lowest one. See `backup/clock-readings.ts`.
 */
import { type ClockReading, isAhead } from '../../backup/clock-readings.ts';

/** Older readings are dropped. A shard that is this many rounds behind counts as making no progress. */
const PENDING_READINGS_MAX = 16;

/** What the writer finds in one round. All times are in ms since 1970. */
export interface Observation extends ClockReading {
  /** Whether the timestamp `time` is ahead of the clocks. */
  readonly isAhead: boolean;
  /** The lowest timestamp of the other shards: 0 if one has not replied, Infinity if there are none. */
  readonly lowest: number;
}

export class Completeness {
  /** In ms since 1970, or 0 for never. */
  until = 0;
  /** The newest reading in the archive. */
  newest: ClockReading | null = null;
  #pending: ClockReading[] = [];
  #lowest = 0;

  /** Returns the reading that the round must archive, if any. */
  observe({ after, time, clock, lowest, ...round }: Observation): ClockReading | null {
    const { newest } = this;
    this.#lowest = lowest;
    this.until = Math.min(this.until, clock);
    const wasAhead = newest !== null && isAhead(newest);
    if (!round.isAhead) {
      this.#pending = [];
      return wasAhead || (newest?.clock ?? 0) > clock ? { after, time: clock, clock } : null;
    }
    // A shard whose clocks are still wrong archives no readings, so those of the others must cover it.
    const covered = lowest === 0 && wasAhead ? Math.min(clock, newest.clock) : clock;
    const reading = { after, time, clock: covered };
    this.#pending = [...this.#pending, reading].slice(-PENDING_READINGS_MAX);
    return reading;
  }

  /** Call when the archive has all requests up to a timestamp. */
  reach(timestamp: number): void {
    const cut = Math.min(timestamp, this.#lowest - 1);
    if (this.#pending.length === 0) this.until = timestamp;
    else this.until = this.#pending.findLast(({ time }) => time <= cut)?.clock ?? this.until;
  }
}
