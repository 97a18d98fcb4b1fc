/** The store's clock. */
import { MicrosecondClock, withFraction } from '../store/base/microsecond-clock.ts';
import type { LocalClock } from '../store/context.ts';
import { LogTime } from '../store/keyspace/log-time.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { realClock } from '../time/real-clock.ts';

/**
 * Returns a clock in ms since 1970 that continues to advance when the system clock is set back. While a test
 * has replaced `Date.now`, it advances exactly as that does. It is never before the last log entry, so it
 * stays ahead of `Date` after a test has written in a faked future.
 */
export function clockOf(machine: StateMachine): () => number {
  let logTime = new LogTime();
  /** The last value of `Date.now()`, and the time returned for it. */
  let shown = 0;
  let at = 0;
  /** `Date.now`, once it has disagreed with the system clock. */
  let fake: unknown = null;
  /** How far the log was ahead of the system clock when the real `Date` came back. */
  let aheadMs = 0;

  const update = (): void => {
    const { time } = machine;
    const before = realClock.wall();
    const clock = Date.now();
    if (Date.now === fake || clock < before || clock > realClock.wall()) {
      fake = Date.now;
      at = Math.floor(Math.max(time, clock < shown ? clock : at + clock - shown));
    } else {
      if (fake !== null) [fake, aheadMs, logTime] = [null, Math.max(0, time - clock), new LogTime()];
      at = Math.floor(logTime.now(clock + aheadMs, realClock.now(), time));
    }
    shown = clock;
  };

  return () => {
    // Reading the other clocks takes longer than reading a key, so that happens once per millisecond.
    if (Date.now() !== shown || machine.time > at) update();
    return at;
  };
}

/** Returns the clock for TIME. `now`: the result of {@link clockOf}. */
export function localClockOf(now: () => number): LocalClock {
  const clock = new MicrosecondClock();
  const wall = withFraction(() => Date.now(), realClock);
  return (after) => clock.read(Math.max(now(), wall()), after);
}
