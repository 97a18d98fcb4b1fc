/**
 * The messages and invalidations that a connection has not written yet. A push arises in the middle of a
 * command, so it waits here until the next reply begins, or the turn ends.
 *
 * While requests are forwarded, it is unknown whether a push precedes their replies. It is then *held* with
 * the store's position, until the leader's response gives the positions of the replies.
 */
import type { StateMachine } from '../../store/state-machine.ts';
import type { Push } from '../resp/push.ts';
import type { RespWriter } from '../resp/writer.ts';

/** Heap that a push takes for each receiver besides its bytes, and in addition while it is held. */
const PUSH_BYTES = 16;
const HELD_BYTES = 160;

type StorePosition = Pick<StateMachine, 'entryBoundaries' | 'writeNumber'>;

interface Held extends StorePosition {
  readonly release: () => void;
}

export class PushQueue {
  /** The length of the pushes, including held ones, and this connection's share of their memory. */
  length = 0;
  bytes = 0;
  /** Set while a request has run, but its reply is not completely written. */
  isReplyOpen = false;
  readonly #store: StorePosition;
  readonly #writer: RespWriter;
  #ready: Push[] | null = null;
  #readyBytes = 0;
  #held: Held[] | null = null;
  #released = 0;
  #isReleasing = false;

  constructor(store: StorePosition, writer: RespWriter) {
    this.#store = store;
    this.#writer = writer;
  }

  get hasReady(): boolean {
    return this.#ready !== null;
  }

  /** `receivers`: how many connections share the bytes of the push. */
  add(push: Push, receivers: number): void {
    const { length } = push.resp3;
    const bytes = PUSH_BYTES + Math.ceil(length / receivers);
    this.length += length;
    this.bytes += bytes;
    if (this.#held === null) this.#addReady(push, bytes);
    else this.defer(this.#addReady.bind(this, push, bytes));
  }

  #addReady(push: Push, bytes: number): void {
    (this.#ready ??= []).push(push);
    this.#readyBytes += bytes;
  }

  /** Writes the pushes that are not held. Call only between replies. */
  write(): void {
    const ready = this.#ready;
    if (ready === null || this.isReplyOpen) return;
    const writer = this.#writer;
    this.#ready = null;
    this.bytes -= this.#readyBytes;
    this.#readyBytes = 0;
    for (const push of ready) this.length -= push.resp3.length;
    for (const push of ready) writer.raw(writer.protocol === 3 ? push.resp3 : push.resp2);
  }

  /** Holds further pushes until {@link releaseAll}. */
  hold(): void {
    this.#held ??= [];
  }

  /** Calls back when the connection has reached the store's current position. */
  defer(release: () => void): void {
    if (this.#held === null || this.#isReleasing) return release();
    const { entryBoundaries, writeNumber } = this.#store;
    this.#held.push({ entryBoundaries, writeNumber, release });
    this.bytes += HELD_BYTES;
  }

  /** Releases what has arisen up to and at this position. */
  release(entryBoundaries: number, writeNumber: number): void {
    this.#isReleasing = true;
    for (let next = this.#held?.[this.#released]; next !== undefined; next = this.#held?.[this.#released]) {
      if ((next.entryBoundaries - entryBoundaries || next.writeNumber - writeNumber) > 0) break;
      this.#released++;
      this.bytes -= HELD_BYTES;
      next.release();
    }
    this.#isReleasing = false;
  }

  releaseAll(): void {
    this.release(Infinity, Infinity);
    this.#held = null;
    this.#released = 0;
  }

  drop(): void {
    this.#ready = this.#held = null;
    this.length = this.bytes = this.#readyBytes = this.#released = 0;
  }
}
