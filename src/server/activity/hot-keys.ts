/** One session of HOTKEYS: the time and the bytes of commands, divided evenly among their keys. */
import type { CommandSpec } from '../../store/command.ts';
import { contains, type Ranges } from '../../store/slots/ranges.ts';
import { keySlot } from '../../store/slots/slot.ts';
import type { Clock } from '../clock.ts';
import { Ranking } from '../reports/ranking.ts';
import { keptName, requestBytes, sampledKeys } from './sampled-call.ts';

export interface HotKeyOptions {
  readonly cpu: boolean;
  readonly net: boolean;
  /** The number of keys to report. */
  readonly count: number;
  readonly durationMs: number;
  /** One in this many commands is sampled. */
  readonly ratio: number;
  /** Null for all slots. */
  readonly slots: Ranges | null;
}

class Cost {
  microseconds = 0;
  bytes = 0;

  add(microseconds: number, bytes: number): void {
    this.microseconds += microseconds;
    this.bytes += bytes;
  }
}

interface Elapsed extends NodeJS.CpuUsage {
  readonly ms: number;
}

export class HotKeys {
  readonly options: HotKeyOptions;
  /** In ms since 1970. */
  readonly startTime: number;
  /** All commands with keys, those in the selected slots, and the sample of the latter. */
  readonly all: Cost = new Cost();
  readonly selected: Cost = new Cost();
  readonly sampled: Cost = new Cost();
  /** Counts microseconds. */
  readonly byTime: Ranking<null> = new Ranking('count');
  readonly byBytes: Ranking<null> = new Ranking('bytes');
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #startedAt: number;
  readonly #startUsage = process.cpuUsage();
  readonly #timer: NodeJS.Timeout | undefined;
  readonly #onStop: () => void;
  #total: Elapsed | null = null;

  constructor(options: HotKeyOptions, clock: Pick<Clock, 'monotonic' | 'wall'>, onStop: () => void) {
    this.options = options;
    this.startTime = clock.wall();
    this.#clock = clock;
    this.#startedAt = clock.monotonic();
    this.#onStop = onStop;
    if (options.durationMs !== Infinity)
      this.#timer = setTimeout(() => this.stop(), options.durationMs).unref();
  }

  get isActive(): boolean {
    return this.#total === null;
  }

  get elapsed(): Elapsed {
    return (
      this.#total ?? { ms: this.#clock.monotonic() - this.#startedAt, ...process.cpuUsage(this.#startUsage) }
    );
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#total = this.elapsed;
    this.#onStop();
  }

  /** `measured`: in µs. A command that was not timed has 0, and counts as 1. */
  add(command: CommandSpec, args: readonly string[], measured: number, replyBytes: number): void {
    const keys = sampledKeys(command, args);
    if (keys.length === 0) return;
    const { cpu, net, ratio, slots } = this.options;
    const microseconds = measured || 1;
    const bytes = requestBytes(args) + replyBytes;
    this.all.add(microseconds, bytes);
    const selected = slots === null ? keys : keys.filter((key) => contains(slots, keySlot(key)));
    if (selected.length === 0) return;
    this.selected.add(microseconds, bytes);
    if (Math.random() * ratio >= 1) return;
    this.sampled.add(microseconds, bytes);
    for (const key of selected) {
      const name = keptName(key);
      if (cpu) this.byTime.add(name, null, microseconds / keys.length, 0);
      if (net) this.byBytes.add(name, null, 0, bytes / keys.length);
    }
  }
}
