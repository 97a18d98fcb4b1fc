/**
 * Detects a full disk and recovers from it automatically.
 *
 * There are two lines of defence. The first is a check of the free space once a second. Long before the disk
 * is full, the core rejects writes (`onPropose` in `raft/node.ts`) with an error that says so, while reads
 * continue. The remaining space is for writes in flight and for a snapshot, which is taken immediately if it
 * frees a part of the log.
 *
 * The second covers another process filling the disk between two checks. The log then fails to allocate its
 * next segment and has written nothing. The same write is retried until it succeeds. To the core that is a
 * slow disk: a leader steps down, a follower does not acknowledge. No write was acknowledged, so none is
 * lost, and no restart is needed when space is available again.
 */
import type { Logger } from 'pino';
import { type Wal, WalError } from '../../wal/wal.ts';
import type { Clock } from '../clock.ts';

/**
 * With free space for fewer log segments (16 MiB each) than this, the disk counts as full. One segment is
 * being written, the next is preallocated, and a snapshot needs space too.
 */
export const DISK_LOW_SEGMENTS = 4;
const CHECK_INTERVAL_MS = 1000;
/** Delay before retrying a write that failed for lack of space. */
const RETRY_AFTER_MS = 500;

export interface DiskSpaceOptions {
  readonly wal: Pick<Wal, 'freeBytes' | 'segmentBytes'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when `low` has changed. */
  readonly onChange: () => void;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  /** With less free space than this, the disk counts as full. */
  readonly neededBytes: number;
  /** Whether the last check found less than `neededBytes`. */
  #belowThreshold = false;
  #freeBytes = Infinity;
  #outage = false;
  #checking = false;
  #stopped = false;
  /** Bytes that were written to the log since the last check. */
  #unseenBytes = 0;
  /** Why the last check failed; logged once and not every second. */
  #problem = '';
  #stopChecks = (): void => undefined;
  /** Ends the pause before the next attempt. */
  #wake = (): void => undefined;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
    this.neededBytes = DISK_LOW_SEGMENTS * options.wal.segmentBytes;
  }

  /** Whether space is running out, so that no writes should be accepted. */
  get low(): boolean {
    return this.#belowThreshold || this.#outage;
  }

  /** Free bytes at the last check, while space is running out; otherwise `null`. */
  get freeBytesWhileLow(): number | null {
    return this.low ? this.#freeBytes : null;
  }

  /** Free bytes at the last check. */
  get freeBytes(): number {
    return this.#freeBytes;
  }

  /** Whether a write waits for space. */
  get outage(): boolean {
    return this.#outage;
  }

  /** Begins the checks. */
  start(): void {
    void this.#check();
    this.#stopChecks = this.#options.clock.every(CHECK_INTERVAL_MS, () => void this.#check());
  }

  /** Stops the checks. A write that waits for space is abandoned, as if the process had exited. */
  stop(): void {
    this.#stopped = true;
    this.#stopChecks();
    this.#wake();
  }

  async #check(): Promise<void> {
    if (this.#checking || this.#stopped) return;
    this.#checking = true;
    this.#unseenBytes = 0;
    try {
      const free = await this.#options.wal.freeBytes();
      this.#freeBytes = free;
      this.#problem = '';
      const little = free < this.neededBytes;
      this.#set({ little, outage: this.#outage });
    } catch (error) {
      // Unknown free space is no reason to reject writes: they will fail on their own if the disk is full.
      this.#set({ little: false, outage: this.#outage });
      const problem = String(error);
      if (problem !== this.#problem)
        this.#options.logger.warn(`the free space of the data directory can't be read: ${problem}`);
      this.#problem = problem;
    } finally {
      this.#checking = false;
    }
  }

  #set({ little, outage }: { little: boolean; outage: boolean }): void {
    const before = this.low;
    this.#belowThreshold = little;
    this.#outage = outage;
    if (this.low !== before && !this.#stopped) this.#options.onChange();
  }

  /** Counts bytes written to the log, to check the free space early: a fast disk can fill up in a second. */
  wrote(bytes: number): void {
    this.#unseenBytes += bytes;
    if (this.#unseenBytes >= this.#options.wal.segmentBytes) void this.#check();
  }

  /**
   * Runs the write, and retries it as long as it fails for lack of space without having written anything.
   * `bytes`: its approximate size.
   */
  async write(write: () => Promise<void>, bytes: number = 0): Promise<void> {
    const { logger } = this.#options;
    while (!this.#stopped) {
      try {
        await write();
        this.wrote(bytes);
        if (this.#outage) logger.info('the log has disk space again, and writes have resumed');
        this.#set({ little: this.#belowThreshold, outage: false });
        return;
      } catch (error) {
        if (!(error instanceof WalError) || !error.retryable) throw error;
        if (!this.#outage) logger.error(`the log waits for space on the disk: ${error.message}`);
        this.#set({ little: this.#belowThreshold, outage: true });
        await this.#pause();
      }
    }
  }

  #pause(): Promise<void> {
    if (this.#stopped) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = this.#options.clock.after(RETRY_AFTER_MS, resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
    });
  }
}
