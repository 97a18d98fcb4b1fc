/** The clock of a node, in one place so that tests can replace it. */
import { withFraction } from '../store/base/microsecond-clock.ts';
import { afterRead } from '../transport/callback-end.ts';
import { type CpuUsage, cpuUsage } from './cpu-usage.ts';

export interface Clock {
  /** Monotonic time in milliseconds, for timeouts. */
  monotonic(): number;
  /** Milliseconds of {@link monotonic} in which the process was idle. */
  waited(): number;
  cpuUsage?(): CpuUsage | null;
  /** Wall-clock time in milliseconds since 1970; may jump. Keys expire by this time. */
  wall(): number;
  /** Like {@link wall}, with the fraction of a millisecond. */
  preciseWall?(): number;
  /**
   * Calls back once, in `ms` milliseconds. Returns a function that cancels it. Does not keep the process
   * alive.
   */
  after(ms: number, callback: () => void): () => void;
  /** Calls back about every `ms` milliseconds. Returns a function that cancels the timer. */
  every(this: void, ms: number, callback: () => void): () => void;
  /** Calls back after the callbacks that are pending in this turn of the event loop. */
  soon(callback: () => void): void;
  /**
   * Calls back when the data of the current socket read has been handled. Returns false outside of a read.
   */
  afterRead?(callback: () => void): boolean;
  /** Blocks the thread for a time that is too short for a timer. */
  nap?(ms: number): void;
}

export const TIMER_MS_MAX: number = 2 ** 31 - 1;
const NEVER_NOTIFIED = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** Waking up is most of an idle node's CPU time, so intervals that are multiples of this share one timer. */
const SHARED_TIMER_MS = 100;
const sharedTasks = new Set<(now: number) => void>();
let sharedTimer: NodeJS.Timeout | undefined;

export const systemClock: Clock = {
  monotonic: () => performance.now(),
  waited: () => performance.nodeTiming.idleTime,
  cpuUsage,
  wall: () => Date.now(),
  preciseWall: withFraction(() => Date.now(), performance),
  after: (ms, callback) => {
    const timer = setTimeout(callback, ms).unref();
    return () => clearTimeout(timer);
  },
  every: (ms, callback) => {
    if (ms % SHARED_TIMER_MS === 0) return everyOnSharedTimer(ms, callback);
    const timer = setInterval(callback, ms);
    return () => clearInterval(timer);
  },
  soon: (callback) => void setImmediate(callback),
  afterRead,
  nap: (ms) => void Atomics.wait(NEVER_NOTIFIED, 0, 0, ms),
};

/** Like `Clock.after`, also for longer than a timer can be set to. */
export function afterAnyTime(clock: Clock, ms: number, callback: () => void): () => void {
  if (ms <= TIMER_MS_MAX) return clock.after(ms, callback);
  let cancel = clock.after(TIMER_MS_MAX, () => (cancel = afterAnyTime(clock, ms - TIMER_MS_MAX, callback)));
  return () => cancel();
}

function everyOnSharedTimer(ms: number, callback: () => void): () => void {
  let last = performance.now();
  const task = (now: number): void => {
    if (now - last < ms - SHARED_TIMER_MS / 2) return;
    last = now;
    callback();
  };
  if (sharedTasks.size === 0) sharedTimer = setInterval(runSharedTasks, SHARED_TIMER_MS);
  sharedTasks.add(task);
  return () => {
    if (sharedTasks.delete(task) && sharedTasks.size === 0) clearInterval(sharedTimer);
  };
}

function runSharedTasks(): void {
  const now = performance.now();
  for (const task of sharedTasks) task(now);
}

/**
 * Returns a function that schedules `run`: in `ms` milliseconds, or else for the end of this event-loop turn.
 * Further calls have no effect until `run` starts.
 */
export function coalesced(clock: Clock, run: () => void, ms?: number): () => void {
  let isScheduled = false;
  const start = (): void => {
    isScheduled = false;
    run();
  };
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    if (ms === undefined) clock.soon(start);
    else clock.after(ms, start);
  };
}
