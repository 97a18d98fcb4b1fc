/** The latest pub/sub messages of one shard, numbered by log index, for those who have missed them. */
import { heapBytes } from '../../memory/heap.ts';
import type { Clock } from '../clock.ts';

/** `index`: of the entry that has published it. Nodes of 0.11.0 do not send it. */
export type Message = readonly [channel: string, message: string, sharded: boolean, index?: number];

export const RETENTION_MS = 30_000;
export const RETAINED_BYTES_MAX: number = Math.min(32 * 2 ** 20, heapBytes() / 32);
const MESSAGE_OVERHEAD_BYTES = 128;

export class RetainedMessages {
  /** All messages after this log index are retained. */
  floor: number;
  bytes = 0;
  readonly #clock: Clock;
  #retained: { readonly index: number; readonly at: number; readonly message: Message }[] = [];
  #first = 0;

  constructor(clock: Clock, floor: number) {
    this.#clock = clock;
    this.floor = floor;
  }

  /** The index of the last retained message, or 0. */
  get lastIndex(): number {
    return this.#retained.at(-1)?.index ?? 0;
  }

  add(index: number, message: Message): void {
    this.#retained.push({ index, at: this.#clock.monotonic(), message });
    this.bytes += bytesOf(message);
  }

  /** Returns null if some of them are no longer retained. */
  after(index: number): Message[] | null {
    if (index < this.floor) return null;
    const from = Math.max(this.#first, this.#retained.findLastIndex((each) => each.index <= index) + 1);
    return this.#retained.slice(from).map(({ message }) => message);
  }

  dropOld(bytesMax: number = RETAINED_BYTES_MAX): void {
    const since = this.#clock.monotonic() - RETENTION_MS;
    for (let kept; (kept = this.#retained[this.#first]) !== undefined; this.#first++) {
      if (kept.at > since && this.bytes <= bytesMax) break;
      this.floor = Math.max(this.floor, kept.index);
      this.bytes -= bytesOf(kept.message);
    }
    if (2 * this.#first > this.#retained.length)
      [this.#retained, this.#first] = [this.#retained.slice(this.#first), 0];
  }
}

function bytesOf([channel, message]: Message): number {
  return channel.length + message.length + MESSAGE_OVERHEAD_BYTES;
}
