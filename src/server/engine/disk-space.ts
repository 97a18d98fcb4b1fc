/**
 * A full disk, and how a node recovers from it without help.
 *
 * There are two lines of defence. The first is a check of the free space once a second. Long before the disk
 * is full, the core turns writes away (`onPropose` in `raft/node.ts`) with an error that says so, while reads
 * go on. The remaining space is for writes under way and for a snapshot, which is taken at once if it frees a
 * part of the log.
 *
 * The second is for another program that takes the rest between two checks. The log then finds no room for
 * its next segment and has written nothing. The same write is repeated until it succeeds. To the core that is
 * a slow disk: a leader steps down, a follower does not acknowledge. No write was promised, so none is lost,
 * and nobody has to restart anything when there is space again.
 */
import type { Logger } from 'pino';
import { type Wal, WalError } from '../../wal/wal.ts';
import type { Clock } from '../clock.ts';

/**
 * With fewer free segments (16 MiB each) the disk counts as full: one is prepared, one is written, and a
 * snapshot needs room.
 */
export const DISK_LOW_SEGMENTS = 4;
const LOOK_EVERY_MS = 1000;
/** How long after a write that found no room the write is repeated. */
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
  #little = false;
  #freeBytes = Infinity;
  #outage = false;
  #looking = false;
  #stopped = false;
  /** Bytes that were written to the log since the last check. */
  #unseenBytes = 0;
  /** Why the last check failed; logged once and not every second. */
  #problem = '';
  #endLooks = (): void => undefined;
  /** Ends the pause before the next attempt. */
  #wake = (): void => undefined;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
    this.neededBytes = DISK_LOW_SEGMENTS * options.wal.segmentBytes;
  }

  /** Whether space is running out, so that no writes should be accepted. */
  get low(): boolean {
    return this.#little || this.#outage;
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
    void this.#look();
    this.#endLooks = this.#options.clock.every(LOOK_EVERY_MS, () => void this.#look());
  }

  /** Ends the checks. A write that waits for space is given up, as if the process had ended. */
  stop(): void {
    this.#stopped = true;
    this.#endLooks();
    this.#wake();
  }

  async #look(): Promise<void> {
    if (this.#looking || this.#stopped) return;
    this.#looking = true;
    this.#unseenBytes = 0;
    try {
      const free = await this.#options.wal.freeBytes();
      this.#freeBytes = free;
      this.#problem = '';
      const little = free < this.neededBytes;
      this.#set({ little, outage: this.#outage });
    } catch (error) {
      // An unknown free space is no reason to refuse anything: the writes themselves will tell.
      this.#set({ little: false, outage: this.#outage });
      const problem = String(error);
      if (problem !== this.#problem)
        this.#options.logger.warn(`the free space of the data directory can't be read: ${problem}`);
      this.#problem = problem;
    } finally {
      this.#looking = false;
    }
  }

  #set({ little, outage }: { little: boolean; outage: boolean }): void {
    const before = this.low;
    this.#little = little;
    this.#outage = outage;
    if (this.low !== before && !this.#stopped) this.#options.onChange();
  }

  /**
   * Makes the write, and repeats it while the log finds no room for it and has written nothing. `bytes`: the
   * approximate size of the write. A fast disk can fill up within a second.
   */
  async write(write: () => Promise<void>, bytes: number = 0): Promise<void> {
    const { logger } = this.#options;
    while (!this.#stopped) {
      try {
        await write();
        this.#unseenBytes += bytes;
        if (this.#unseenBytes >= this.#options.wal.segmentBytes) void this.#look();
        if (this.#outage) logger.info('the log has space again and continues');
        this.#set({ little: this.#little, outage: false });
        return;
      } catch (error) {
        if (!(error instanceof WalError) || !error.retryable) throw error;
        if (!this.#outage) logger.error(`the log waits for space on the disk: ${error.message}`);
        this.#set({ little: this.#little, outage: true });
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
