/** Logs and counts the requests that block this node for a long time, or are stopped at a step limit. */
import type { Logger } from 'pino';
import { startOf } from '../resp/start-of.ts';
import { type CpuClock, CpuMonitor } from './cpu-monitor.ts';

/** A request or entry that runs for this long is a stall. */
export const STALL_MS: number = 500;
/** With a low limit, requests can be stopped thousands of times a second. */
const STOPPED_LOG_MS = 1000;
const NAME_BYTES_MAX = 128;
/** V8 reports a collection only after its end, which may come this long after the stall that it caused. */
const COLLECTION_REPORT_MS = 2000;

const CAUSES = {
  pause: 'this process was paused or swapped out',
  cpu: 'this process is short of CPU',
} as const;

/** A client, for SLOWLOG and the log. */
export interface Caller {
  readonly remoteAddress?: string;
  readonly name?: string;
  readonly userName?: string | undefined;
  /** The size of its replies so far, for HOTKEYS. */
  readonly replyBytes?: number;
  /** Called for each of its commands that is timed on its own. */
  onTimed?(microseconds: number): void;
}

export class Stalls {
  /** Number and total duration of the stalls. */
  count = 0;
  seconds = 0;
  stoppedRequests = 0;
  readonly cpu: CpuMonitor;
  readonly #clock: CpuClock;
  readonly #logger: Pick<Logger, 'warn'> | null;
  #stoppedLoggedAt = Number.NEGATIVE_INFINITY;
  /** Stopped requests since the last one that was logged. */
  #unlogged = 0;
  #lastStallAt = Number.NEGATIVE_INFINITY;

  constructor(clock: CpuClock, logger: Pick<Logger, 'warn'> | null) {
    this.#clock = clock;
    this.#logger = logger;
    this.cpu = new CpuMonitor(clock);
  }

  /** Call about once a second. */
  update(): void {
    const before = this.cpu.fullCollections;
    this.cpu.update();
    if (
      this.cpu.fullCollections > before &&
      this.#clock.monotonic() - this.#lastStallAt < COLLECTION_REPORT_MS
    )
      this.#logger?.warn(
        { topic: 'gc' },
        'a full garbage collection coincided with the last stall, and may have caused it',
      );
  }

  /**
   * Records a request that stalled this node or was stopped. `command` has no arguments, because they are
   * users' data. `error`: the reply if the request was stopped.
   */
  addRequest(command: string, caller: Caller, ms: number, error: string | null): void {
    const now = this.#clock.monotonic();
    if (error !== null) this.stoppedRequests += 1;
    if (ms >= STALL_MS) this.#count(ms);
    else if (now - this.#stoppedLoggedAt < STOPPED_LOG_MS) return void (this.#unlogged += 1);
    else this.#stoppedLoggedAt = now;
    const { remoteAddress: address = '', name = '', userName: user = '' } = caller;
    const others =
      error === null || this.#unlogged === 0 ? '' : ` (and ${this.#unlogged} more since the last message)`;
    if (error !== null) this.#unlogged = 0;
    this.#logger?.warn(
      { topic: 'stall', command, address, name: startOf(name, NAME_BYTES_MAX), user, ms: Math.round(ms) },
      error === null
        ? this.#describe(command, ms, 'SLOWLOG GET shows the arguments')
        : `${command} was stopped after ${Math.round(ms)} ms${others}: ${error}`,
    );
  }

  /** Records a slow entry, unless one of its requests was recorded. Only the leader knows their clients. */
  addEntry(index: number, ms: number): void {
    if (ms < STALL_MS || this.#clock.monotonic() - this.#lastStallAt < ms) return;
    this.#count(ms);
    this.#logger?.warn(
      { topic: 'stall', entry: index, ms: Math.round(ms) },
      this.#describe(`entry ${index}`, ms, 'the SLOWLOG of the leader that wrote it shows the requests'),
    );
  }

  #describe(work: string, ms: number, advice: string): string {
    const cause = this.cpu.causeOfStall(ms);
    return cause === null
      ? `${work} blocked this node for ${Math.round(ms)} ms; ${advice}`
      : `${CAUSES[cause]}, so ${work} took ${Math.round(ms)} ms`;
  }

  #count(ms: number): void {
    this.count += 1;
    this.seconds += ms / 1000;
    this.#lastStallAt = this.#clock.monotonic();
  }
}
