/** The clock and the timers of this process. */
import type { Clock } from './coordination/service.ts';

/** A longer timer would fire immediately. */
const TIMER_MS_MAX = 2 ** 31 - 1;

let holders = 0;
let keeper: NodeJS.Timeout | undefined;

export const systemClock: Clock = {
  now: () => performance.now(),
  after(ms, run) {
    const timer = setTimeout(run, Math.min(Math.max(0, Math.ceil(ms)), TIMER_MS_MAX)).unref();
    return () => clearTimeout(timer);
  },
  keepAlive() {
    if (holders++ === 0) keeper = setInterval(() => {}, TIMER_MS_MAX);
    let isHeld = true;
    return () => {
      if (isHeld && --holders === 0) clearInterval(keeper);
      isHeld = false;
    };
  },
};
