/**
 * Clocks and timers for code that runs inside an application. The fake timers of test runners replace the
 * global timers, `performance`, `Date` and the exports of `node:timers`, possibly before this module is
 * loaded. Nothing here depends on those.
 */
import { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { scheduler } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';
import { MessageChannel } from 'node:worker_threads';

/** The longest delay of a timer in Node. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** Fake timers hide the prototype's method behind one of the object itself. Bun has only the latter. */
const original = Object.getPrototypeOf(performance) as Partial<typeof performance>;
let systemTime: (() => number) | undefined;
/** Carries no messages. The process stays alive while one of its ports is referenced. */
let keeper: MessageChannel | undefined;
let holders = 0;

export interface RealClock {
  /** The time in ms since 1970 at which `now` was 0. */
  readonly timeOrigin: number;
  /** The real `performance.now()`: monotonic time in ms. */
  now(): number;
  /** The real `Date.now()`. */
  wall(): number;
  /** Calls `run` after `ms`, and returns a function that cancels the call. */
  after(ms: number, run: () => void): () => void;
  /** Calls `run` every `ms`, and returns a function that ends the calls. */
  every(ms: number, run: () => void): () => void;
  /** Keeps the process alive until the returned function is called. `after` and `every` do not. */
  keepAlive(): () => void;
}

export const realClock: RealClock = {
  timeOrigin: performance.timeOrigin,
  now: original.now?.bind(performance) ?? performance.now.bind(performance),
  wall: () => (systemTime ??= runInNewContext('Date.now') as () => number)(),
  after(ms, run) {
    // The timeout of a socket uses Node's internal timers. An unconnected socket has no file descriptor.
    const socket = new Socket().setTimeout(Math.min(Math.max(1, Math.ceil(ms)), TIMER_MS_MAX), run);
    return () => void socket.setTimeout(0);
  },
  every(ms, run) {
    const repeat = (): void => {
      cancel = realClock.after(ms, repeat);
      run();
    };
    let cancel = realClock.after(ms, repeat);
    return () => cancel();
  },
  keepAlive() {
    const { port1 } = (keeper ??= new MessageChannel());
    if (holders++ === 0) port1.ref();
    let isHeld = true;
    return () => {
      if (isHeld && --holders === 0) port1.unref();
      isHeld = false;
    };
  },
};

/** Resolves after `ms`, and keeps the process alive until then. */
export function sleep(ms: number): Promise<void> {
  return new Promise<void>((resolve) => void realClock.after(ms, resolve)).finally(realClock.keepAlive());
}

/** Resolves in the next turn of the event loop, after pending I/O, like `setImmediate`. */
export function nextTurn(): Promise<void> {
  return scheduler.yield();
}
