/** The store's clock. */
import { MicrosecondClock, withFraction } from '../store/base/microsecond-clock.ts';
import type { LocalClock } from '../store/context.ts';
import { LogTime } from '../store/keyspace/log-time.ts';
import type { StateMachine } from '../store/state-machine.ts';

/** Returns a clock in ms since 1970 that continues to advance when the system clock is set back. */
export function clockOf(machine: StateMachine): () => number {
  const logTime = new LogTime();
  /** The last value of the system clock, and the time returned for it. */
  let shown = 0;
  let at = 0;
  return () => {
    const clock = Date.now();
    const { time } = machine;
    // Reading the monotonic clock takes as long as reading a key, so it is read at most once per millisecond.
    if (clock !== shown || time > at) {
      shown = clock;
      at = Math.floor(logTime.now(clock, performance.now(), time));
    }
    return at;
  };
}

/** Returns the clock for TIME. `now`: the result of {@link clockOf}. */
export function localClockOf(now: () => number): LocalClock {
  const clock = new MicrosecondClock();
  const wall = withFraction(() => Date.now(), performance);
  return (after) => clock.read(Math.max(now(), wall()), after);
}
