/**
 * An archive is ordered by *timestamps*: log time, or Lamport time with several shards. They never go back,
 * so they stay ahead of the clocks long after a clock was wrong. Meanwhile the writer archives a *reading* in
 * every round, and a last one when the clocks have caught up. Readings translate timestamps into real time.
 */

/** A smaller difference between a timestamp and the clocks is ignored. */
export const AHEAD_MS_MIN = 500;

/** No write that was acknowledged before `clock` has a timestamp above `time`. Both in ms since 1970. */
export interface ClockReading {
  /** The last entry that earlier rounds have archived. */
  readonly after: number;
  readonly time: number;
  readonly clock: number;
}

const NAME = /^(\d{1,16})-(\d{1,16})-(\d{1,16})\.clock$/;

/** The file is empty, so that a listing has all readings. */
export function nameOfReading({ after, time, clock }: ClockReading): string {
  return `${after}-${time}-${clock}.clock`;
}

export function readingNamed(name: string): ClockReading | null {
  const [, after, time, clock] = NAME.exec(name) ?? [];
  return clock === undefined ? null : { after: Number(after), time: Number(time), clock: Number(clock) };
}

export function isAhead({ time, clock }: Pick<ClockReading, 'time' | 'clock'>): boolean {
  return time - clock >= AHEAD_MS_MIN;
}

/** Omits the readings of a clock that was set back afterwards. `readings`: oldest first. */
export function credible(readings: readonly ClockReading[]): ClockReading[] {
  const kept: ClockReading[] = [];
  for (const reading of readings.toReversed())
    if (reading.clock <= (kept.at(-1)?.clock ?? Infinity)) kept.push(reading);
  return kept.reverse();
}
