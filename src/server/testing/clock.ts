/** A clock that advances only when a test tells it to. */
import type { Clock } from '../clock.ts';

export class ManualClock implements Clock {
  /** In ms, for both the monotonic clock and the time since 1970. */
  now = 0;
  #timers: { readonly at: number; readonly callback: () => void }[] = [];
  #soon: (() => void)[] = [];

  waited(): number {
    return this.monotonic();
  }

  monotonic(): number {
    return this.now;
  }

  wall(): number {
    return this.now;
  }

  after(ms: number, callback: () => void): () => void {
    const alarm = { at: this.now + ms, callback };
    this.#timers.push(alarm);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== alarm);
    };
  }

  every(): () => void {
    return () => undefined;
  }

  soon(callback: () => void): void {
    this.#soon.push(callback);
  }

  /** Number of pending timers. */
  get alarms(): number {
    return this.#timers.length;
  }

  /** Runs the callbacks of `soon`, and those that they add. */
  turn(): void {
    while (this.#soon.length > 0) for (const callback of this.#soon.splice(0)) callback();
  }

  /** Advances the time. Timers fire at their due time, in order. */
  pass(ms: number): void {
    const until = this.now + ms;
    for (;;) {
      this.turn();
      const next = this.#timers.filter(({ at }) => at <= until).sort((a, b) => a.at - b.at)[0];
      if (next === undefined) break;
      this.#timers = this.#timers.filter((alarm) => alarm !== next);
      this.now = Math.max(this.now, next.at);
      next.callback();
    }
    this.now = Math.max(this.now, until);
  }
}
