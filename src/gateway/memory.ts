/**
 * Bounds the buffers of all clients. As they fill, the gateway first stops holding incomplete replies, then
 * reads only the clients that must finish a request, then none, and finally closes the client that holds the
 * most.
 */

const HOLDING_SHARE = 0.5;
const SHORT_SHARE = 0.75;
const FULL_SHARE = 0.875;
/** How far the use must fall below a threshold before clients are read again. */
const RECOVERY_SHARE = 0.0625;
/** While memory is short, a client that neither reads nor finishes its request for this long is closed. */
const STALL_MS_MAX = 5000;

export interface MemoryHolder {
  readonly bytes: number;
  countedBytes: number;
  /** Since when the gateway has waited for the client itself; Infinity if it does not. */
  readonly stalledSince: number;
  checkProgress(): void;
  updateReading(): void;
  evict(error: string): void;
}

export class Memory {
  bytes = 0;
  /** Which clients are read. */
  reads: 'all' | 'needed' | 'none' = 'all';
  readonly bytesMax: number;
  readonly #holders: ReadonlySet<MemoryHolder>;
  #isShort = false;
  #isFull = false;
  #isLinkBusy = false;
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
    if (this.bytes > this.bytesMax) this.#evict(this.bytesMax, () => true);
    this.#isShort = this.#exceeds(SHORT_SHARE, this.#isShort);
    this.#isFull = this.#exceeds(FULL_SHARE, this.#isFull);
    this.#updateReads();
  }

  /** Input that waits in the link is a second copy. */
  setLinkBusy(isBusy: boolean): void {
    this.#isLinkBusy = isBusy;
    this.#updateReads();
  }

  #exceeds(share: number, hasExceeded: boolean): boolean {
    return this.bytes > (hasExceeded ? share - RECOVERY_SHARE : share) * this.bytesMax;
  }

  #updateReads(): void {
    const reads = this.#isFull || this.#isLinkBusy ? 'none' : this.#isShort ? 'needed' : 'all';
    if (reads === this.reads) return;
    this.reads = reads;
    for (const holder of this.#holders) holder.updateReading();
  }

  /** Call regularly while the gateway has a node. Without one, no client can make progress. */
  evictStalled(): void {
    if (!this.#isShort) return;
    for (const holder of this.#holders) {
      holder.checkProgress();
      this.count(holder);
    }
    const overdueSince = performance.now() - STALL_MS_MAX;
    const bytesKept = (SHORT_SHARE - RECOVERY_SHARE) * this.bytesMax;
    this.#evict(bytesKept, ({ stalledSince }) => stalledSince < overdueSince);
  }

  #evict(bytesKept: number, mayEvict: (holder: MemoryHolder) => boolean): void {
    if (this.#isEvicting) return;
    this.#isEvicting = true;
    const candidates = [...this.#holders].filter((holder) => holder.bytes > 0 && mayEvict(holder));
    for (const holder of candidates.sort((one, other) => other.countedBytes - one.countedBytes)) {
      if (this.bytes <= bytesKept) break;
      holder.evict(
        `UNKNOWN outcome: the gateway has closed this connection, which held ${holder.countedBytes} of the ${this.bytesMax} bytes for all clients; send less at a time, or raise --max-buffers of the gateway`,
      );
    }
    this.#isEvicting = false;
  }
}
