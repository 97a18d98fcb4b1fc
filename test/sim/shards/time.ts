/**
 * Virtual time. Events run one after the other, each together with all the promise continuations that it
 * triggers.
 */
import type { Clock } from '../../../src/server/clock.ts';
import type { Origin } from '../origin.ts';
import { Schedule } from '../schedule.ts';

/** Wall-clock time at which a run from zero starts, in ms since 1970. */
const EPOCH = 1_800_000_000_000;
/**
 * Duration of one turn of the event loop. If it were zero, a batch that waits for a pause in the requests
 * would wait forever.
 */
const TURN_MS = 0.11;

export class Time {
  readonly #schedule = new Schedule();

  get now(): number {
    return this.#schedule.now;
  }

  get events(): number {
    return this.#schedule.steps;
  }

  /** Returns a function that cancels the call. */
  after(ms: number, run: () => void): () => void {
    // The schedule skips the actions of a process that has died.
    const timer = { life: 0, pausedUntil: 0 };
    this.#schedule.after(Math.max(0, ms), timer, run);
    return () => void timer.life++;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.after(ms, resolve));
  }

  /** Runs events until `isOver` returns true. */
  run(isOver: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      // A `process.nextTick` callback that is scheduled from a microtask runs after the microtask queue is
      // empty.
      const [settled, tick] = [Promise.resolve(), (): void => process.nextTick(step)];
      const step = (): void => {
        try {
          if (isOver()) return resolve();
          if (!this.#schedule.next())
            throw new Error('no events are scheduled, so the simulation cannot continue');
          void settled.then(tick);
        } catch (error) {
          reject(error);
        }
      };
      void settled.then(tick);
    });
  }

  /** Returns the clock of a process. Its timers stop when the process dies. */
  clockOf(owner: { readonly isAlive: boolean }, offsetMs: () => number, origin: Origin): Clock {
    const monotonic = (): number => (origin.monotonicMs ?? 0) + this.now;
    const after: Clock['after'] = (ms, run) =>
      this.after(Math.max(ms, TURN_MS), () => owner.isAlive && run());
    return {
      monotonic,
      waited: monotonic,
      wall: () => (origin.wallMs ?? EPOCH) + this.now + offsetMs(),
      after,
      soon: (run) => void after(0, run),
      every: (ms, run) => {
        const again = (): void => {
          cancel = after(ms, again);
          run();
        };
        let cancel = after(ms, again);
        return () => cancel();
      },
    };
  }
}
