/**
 * Logs and counts the requests that block this node for a long time.
 *
 * The warning has the command, its duration and its client; followers log the entry's index instead. On
 * Linux, it names the cause if the process was paused or short of CPU. A second warning follows if a full
 * garbage collection ran at the same time.
 */
import type { Logger } from 'pino';
import { nameText } from '../logging/name-text.ts';
import { type CpuClock, CpuMonitor } from './cpu-monitor.ts';

/** A request or entry that runs for this long is a stall. */
export const STALL_MS: number = 500;
/** After a stall of this length, `kvorum lock` may give up a lock with the default TTL. */
export const LOCK_STALL_MS: number = 3700;
const SCRIPT_COMMAND = /\b(?:EVAL|FCALL)/i;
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
  /** The last script that stalled this node for {@link LOCK_STALL_MS}. `at`: on the monotonic clock. */
  #longScript: { readonly ms: number; readonly at: number } | null = null;
  readonly cpu: CpuMonitor;
  readonly #clock: CpuClock;
  readonly #logger: Pick<Logger, 'info' | 'warn'> | null;
  #lastStallAt = Number.NEGATIVE_INFINITY;

  constructor(clock: CpuClock, logger: Pick<Logger, 'info' | 'warn'> | null) {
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

  /** Records a request if it stalled this node. `command` has no arguments, because they are users' data. */
  addRequest(command: string, caller: Caller, ms: number): void {
    if (ms < STALL_MS) return;
    this.#count(ms);
    if (ms >= LOCK_STALL_MS && SCRIPT_COMMAND.test(command)) this.#longScript = { ms, at: this.#lastStallAt };
    const { remoteAddress: address = '', name, userName } = caller;
    this.#logger?.warn(
      {
        topic: 'stall',
        command,
        address,
        name: nameText(name),
        user: nameText(userName),
        ms: Math.round(ms),
      },
      this.#describe(command, ms, 'SLOWLOG GET shows the arguments'),
    );
  }

  /** Returns the duration of the last script that endangered locks, if that was within `recentMs`. */
  longScriptMs(recentMs: number): number | null {
    const script = this.#longScript;
    return script !== null && this.#clock.monotonic() - script.at < recentMs ? script.ms : null;
  }

  /** Records a slow entry, unless one of its requests was recorded. Only the leader knows their clients. */
  addEntry(index: number, ms: number): void {
    if (!this.#isNewStall(ms)) return;
    this.#count(ms);
    this.#logger?.warn(
      { topic: 'stall', entry: index, ms: Math.round(ms) },
      this.#describe(`entry ${index}`, ms, 'the SLOWLOG of the leader that wrote it shows the requests'),
    );
  }

  /** Logs a time in which this node did not run, unless a recorded request or entry explains it. */
  addPause(ms: number): void {
    if (this.#isNewStall(ms))
      this.#logger?.info({ topic: 'stall' }, `this node was paused or blocked for ${Math.round(ms)} ms`);
  }

  /** Whether the last `ms` are long enough for a stall, and none was recorded in them. */
  #isNewStall(ms: number): boolean {
    return ms >= STALL_MS && this.#clock.monotonic() - this.#lastStallAt >= ms;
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
