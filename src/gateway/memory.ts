/**
 * Bounds the buffers of all clients. As they fill, the gateway first stops holding incomplete replies, then
 * reads only the clients that must finish a request, and finally closes the client that holds the most.
 */

const HOLDING_SHARE = 0.5;
const SHORT_SHARE = 0.75;
const RECOVERED_SHARE = 0.625;
/** While memory is short, a client that neither reads nor finishes its request for this long is closed. */
const STALL_MS_MAX = 5000;

export interface MemoryHolder {
  readonly bytes: number;
  countedBytes: number;
  readonly progressAt: number;
  checkProgress(): void;
  updateReading(): void;
  evict(error: string): void;
}

export class Memory {
  bytes = 0;
  isShort = false;
  readonly bytesMax: number;
  readonly #holders: ReadonlySet<MemoryHolder>;
  #isEvicting = false;

  constructor(bytesMax: number, holders: ReadonlySet<MemoryHolder>) {
    this.bytesMax = bytesMax;
    this.#holders = holders;
  }

  get holdsReplies(): boolean {
    return this.bytes < HOLDING_SHARE * this.bytesMax;
  }

  /** Call when the holder's bytes may have changed. */
  count(holder: MemoryHolder): void {
    const { bytes } = holder;
    this.bytes += bytes - holder.countedBytes;
    holder.countedBytes = bytes;
    if (this.bytes > this.bytesMax) this.#evict(this.bytesMax, Infinity);
    const isShort = this.bytes > (this.isShort ? RECOVERED_SHARE : SHORT_SHARE) * this.bytesMax;
    if (isShort === this.isShort) return;
    this.isShort = isShort;
    for (const each of this.#holders) each.updateReading();
  }

  /** Call regularly while the gateway has a node. Without one, no client can make progress. */
  evictStalled(): void {
    if (!this.isShort) return;
    for (const holder of this.#holders) {
      holder.checkProgress();
      this.count(holder);
    }
    if (this.isShort) this.#evict(RECOVERED_SHARE * this.bytesMax, performance.now() - STALL_MS_MAX);
  }

  #evict(bytesKept: number, stalledSince: number): void {
    if (this.#isEvicting) return;
    this.#isEvicting = true;
    const stalled = [...this.#holders].filter(
      ({ progressAt, bytes }) => progressAt < stalledSince && bytes > 0,
    );
    for (const holder of stalled.sort((one, other) => other.countedBytes - one.countedBytes)) {
      if (this.bytes <= bytesKept) break;
      holder.evict(
        `UNKNOWN outcome: the gateway has closed this connection, which held ${holder.countedBytes} of the ${this.bytesMax} bytes for all clients; send less at a time, or raise --max-buffers of the gateway`,
      );
    }
    this.#isEvicting = false;
  }
}
