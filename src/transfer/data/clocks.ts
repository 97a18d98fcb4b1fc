/**
 * Reads and compares the clocks of servers. Expiry times are copied as absolute times, so they must agree.
 */
import { type Read, serverTimeOf } from './scan.ts';

/** Clocks that differ by at most this much count as equal. */
export const SKEW_MS_MAX = 1000;
/** The sample with the shortest round trip is used. */
const SAMPLES = 3;

export interface Clock {
  readonly name: string;
  /** How far it is ahead of this machine's clock. */
  readonly offsetMs: number;
  /** The possible error of the offset: half of the round trip. */
  readonly errorMs: number;
}

export const LOCAL_CLOCK: Clock = { name: 'this machine', offsetMs: 0, errorMs: 0 };

/** Returns null if the server does not tell its time. */
export async function readClock(name: string, read: Read): Promise<Clock | null> {
  let best: Clock = { name, offsetMs: 0, errorMs: Infinity };
  for (let sample = 0; sample < SAMPLES; sample++) {
    const startedAt = performance.now();
    const time = await serverTimeOf(read);
    if (time === null) return null;
    const errorMs = (performance.now() - startedAt) / 2;
    if (errorMs < best.errorMs) best = { name, offsetMs: Math.round(time + errorMs - Date.now()), errorMs };
  }
  return best;
}

/** Describes a clock that is certainly too far ahead of one of the others. Returns null if there is none. */
export function describeLead(clocks: readonly Clock[], others: readonly Clock[]): string | null {
  const now = Date.now();
  const described = ({ name, offsetMs }: Clock): string =>
    `${name} (${new Date(now + offsetMs).toISOString()})`;
  for (const clock of clocks)
    for (const other of others) {
      const leadMs = clock.offsetMs - other.offsetMs;
      if (leadMs - clock.errorMs - other.errorMs > SKEW_MS_MAX)
        return `the clock of ${described(clock)} is ${(leadMs / 1000).toFixed(1)} s ahead of that of ${described(other)}`;
    }
  return null;
}
