/**
 * A binary min-heap of timers that finds the keys that expire next, or whose hash fields do. Timers are
 * updated lazily, so that the common cases are cheap.
 *
 * - A *later* expiry time (a session refreshed by every request) changes only the entry. Its timer reaches
 *   the top too early, and is then sifted down according to the actual expiry time.
 * - An *earlier* expiry time pushes a second timer. The entry points to the valid one, and the other is
 *   stale.
 * - Removing the expiry time (overwritten, persisted, deleted) only clears the entry's pointer.
 *
 * Stale timers are removed when they reach the top, or in one pass when they outnumber the valid ones. The
 * heap only helps the node that proposes expiry. The replicated state is `entry.expiresAt` alone.
 */
import { LargeArray } from '../base/large-array.ts';

/** Something that can expire: the entry of a key, or a part of its value. */
export interface Timed {
  /** In ms since 1970, 0 for none. */
  expiresAt: number;
  /** For {@link ExpiryHeap} only. */
  timer: Timer | null;
}

export interface Timer {
  /**
   * The timer's sort key in the heap, in ms since 1970. Never later than the entry's expiry time, unless it
   * is suspended.
   */
  at: number;
  readonly key: string;
  readonly entry: Timed;
}

/** With fewer stale timers than this, rebuilding the heap is not worthwhile. */
const STALE_TIMERS_MIN = 64;

export class ExpiryHeap {
  readonly #heap = new LargeArray<Timer>();
  #live = 0;

  /** Number of entries with an expiry time. */
  get count(): number {
    return this.#live;
  }

  /** Number of timers, stale ones included: at most 2 × `count` + 64. */
  get timers(): number {
    return this.#heap.length;
  }

  /** Sets or replaces the entry's expiry time, in ms since 1970. */
  set(key: string, entry: Timed, expiresAt: number): void {
    entry.expiresAt = expiresAt;
    if (entry.timer === null) this.#live++;
    else if (entry.timer.at <= expiresAt) return;
    entry.timer = { at: expiresAt, key, entry };
    this.#heap.push(entry.timer);
    this.#siftUp(this.#heap.length - 1);
    this.#dropStaleWhenMany();
  }

  /** Keeps the entry's expiry time, but does not report it as due until the next {@link set}. */
  suspend(key: string, entry: Timed): void {
    if (entry.timer === null) return;
    entry.timer = { at: Infinity, key, entry };
    this.#heap.push(entry.timer);
    this.#dropStaleWhenMany();
  }

  /** Removes the entry's expiry time. */
  clear(entry: Timed): void {
    if (entry.timer === null) return;
    entry.timer = null;
    entry.expiresAt = 0;
    this.#live--;
    this.#dropStaleWhenMany();
  }

  /**
   * The earliest expiry time, or `Infinity`. Amortised O(1), because each stale timer is removed only once.
   */
  earliest(): number {
    for (let top = this.#heap.get(0); top !== undefined; top = this.#heap.get(0)) {
      if (top.entry.timer !== top) this.#pop();
      else if (top.at < top.entry.expiresAt) {
        top.at = top.entry.expiresAt;
        this.#siftDown(0);
      } else return top.at;
    }
    return Infinity;
  }

  /** Returns up to `max` keys that have expired at `now`, earliest first. Doesn't remove them. */
  due(now: number, max: number): string[] {
    const found: Timer[] = [];
    while (found.length < max && this.earliest() <= now) {
      const timer = this.#pop();
      if (timer !== undefined) found.push(timer);
    }
    for (const timer of found) {
      this.#heap.push(timer);
      this.#siftUp(this.#heap.length - 1);
    }
    return found.map((timer) => timer.key);
  }

  /**
   * Returns the key of the timer at a relative position in [0, 1) of the heap, or undefined if that timer is
   * stale.
   */
  at(place: number): string | undefined {
    const timer = this.#heap.get(Math.floor(place * this.#heap.length));
    return timer !== undefined && timer.entry.timer === timer ? timer.key : undefined;
  }

  #dropStaleWhenMany(): void {
    if (this.#heap.length <= 2 * this.#live + STALE_TIMERS_MIN) return;
    this.#heap.retain((timer) => timer.entry.timer === timer);
    for (let at = (this.#heap.length >> 1) - 1; at >= 0; at--) this.#siftDown(at);
  }

  #pop(): Timer | undefined {
    const top = this.#heap.get(0);
    const last = this.#heap.pop();
    if (last !== undefined && this.#heap.length > 0) {
      this.#heap.set(0, last);
      this.#siftDown(0);
    }
    return top;
  }

  #siftUp(from: number): void {
    const heap = this.#heap;
    const timer = heap.get(from);
    if (timer === undefined) return;
    let at = from;
    while (at > 0) {
      const parentAt = (at - 1) >> 1;
      const parent = heap.get(parentAt);
      if (parent === undefined || parent.at <= timer.at) break;
      heap.set(at, parent);
      at = parentAt;
    }
    heap.set(at, timer);
  }

  #siftDown(from: number): void {
    const heap = this.#heap;
    const timer = heap.get(from);
    if (timer === undefined) return;
    let at = from;
    for (;;) {
      let childAt = 2 * at + 1;
      let child = heap.get(childAt);
      if (child === undefined) break;
      const right = heap.get(childAt + 1);
      if (right !== undefined && right.at < child.at) {
        child = right;
        childAt++;
      }
      if (child.at >= timer.at) break;
      heap.set(at, child);
      at = childAt;
    }
    heap.set(at, timer);
  }
}
