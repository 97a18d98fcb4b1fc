/**
 * Rates and latencies of the last minutes, so that a page that was just opened shows what came before. A
 * timer reads the counters that the node keeps anyway; commands do no work for it.
 */
import type { Activity } from '../activity/activity.ts';
import type { Distribution } from '../activity/durations.ts';
import type { Clock } from '../clock.ts';
import { commandTable } from '../commands/table.ts';
import type { Timeline } from './timeline.ts';
import type { Sample, Usage } from './views.ts';

export const SAMPLE_MS = 2000;
export const SAMPLES_MAX = 150;
/** Shortest time between two events about rejections for the same reason. */
const REJECTIONS_EVERY_MS = 30_000;

/**
 * The rejection reasons (see `../errors.ts`) that appear as events in the console's timeline.
 * Limits and permission denials are left out because they are logged already.
 */
const REASONS: Readonly<Record<string, string>> = {
  no_leader: 'there was no leader',
  not_ready: 'this node was not ready',
};

type Timed = Pick<Distribution, 'buckets' | 'count'>;
type Counters = Record<'at' | 'reads' | 'writes' | 'refused', number> &
  Record<'commit' | 'readRound' | 'fsync', Timed>;

export class History {
  readonly #activity: Activity;
  readonly #timeline: Timeline;
  readonly #clock: Pick<Clock, 'monotonic' | 'wall'>;
  readonly #samples: (Sample & { readonly at: number })[] = [];
  /** The count of each reason at its last event. */
  readonly #reported = new Map<string, { readonly count: number; readonly at: number }>();
  #last: Counters;

  constructor(activity: Activity, timeline: Timeline, clock: Pick<Clock, 'monotonic' | 'wall'>) {
    this.#activity = activity;
    this.#timeline = timeline;
    this.#clock = clock;
    this.#last = this.#counters();
  }

  get samples(): Usage['samples'] {
    const now = this.#clock.monotonic();
    return this.#samples.map(({ at, ...sample }) => ({ ...sample, ageMs: Math.round(now - at) }));
  }

  get last(): Sample | undefined {
    return this.#samples.at(-1);
  }

  /** Call every {@link SAMPLE_MS}. */
  sample(): void {
    const [before, now] = [this.#last, this.#counters()];
    this.#last = now;
    // CONFIG RESETSTAT resets the counters.
    const rate = (name: 'reads' | 'writes' | 'refused'): number =>
      rounded((1000 * Math.max(0, now[name] - before[name])) / (now.at - before.at));
    this.#samples.push({
      at: now.at,
      reads: rate('reads'),
      writes: rate('writes'),
      refused: rate('refused'),
      commitMs: percentile99Ms(before.commit, now.commit),
      readRoundMs: percentile99Ms(before.readRound, now.readRound),
      fsyncMs: percentile99Ms(before.fsync, now.fsync),
    });
    if (this.#samples.length > SAMPLES_MAX) this.#samples.shift();
    this.#reportRejections(now.at);
  }

  #reportRejections(at: number): void {
    for (const [reason, why] of Object.entries(REASONS)) {
      const count = this.#activity.rejections.byReason.get(reason) ?? 0;
      const last = this.#reported.get(reason) ?? { count: 0, at: -Infinity };
      const more = count - last.count;
      if (more === 0 || at - last.at < REJECTIONS_EVERY_MS) continue;
      this.#reported.set(reason, { count, at });
      const message = `${more} ${more === 1 ? 'request' : 'requests'} rejected: ${why}`;
      this.#timeline.add({ at: this.#clock.wall(), kind: 'refusal', level: 'warning', message, details: '' });
    }
  }

  #counters(): Counters {
    const { commands, rejections, durations } = this.#activity;
    const counts = { reads: 0, writes: 0, refused: 0 };
    for (const [name, { calls }] of commands) {
      const command = commandTable.get(name);
      if (command?.kind === 'data') counts[command.write ? 'writes' : 'reads'] += calls;
    }
    for (const [reason, count] of rejections.byReason) if (reason !== 'redirected') counts.refused += count;
    const copy = ({ buckets, count }: Distribution): Timed => ({ buckets, count });
    const { commit, readRound, fsync } = durations;
    const at = this.#clock.monotonic();
    return { at, ...counts, commit: copy(commit), readRound: copy(readRound), fsync: copy(fsync) };
  }
}

/**
 * Estimates the percentile of the durations between two readings, by linear interpolation within its bucket.
 */
function percentile99Ms(before: Timed, now: Timed): number | null {
  const rank = 0.99 * (now.count - before.count);
  if (rank === 0) return null;
  let [lower, below] = [0, 0];
  for (const [at, [upper, total]] of now.buckets.entries()) {
    const count = total - (before.buckets[at]?.[1] ?? 0);
    if (count >= rank) return rounded(1000 * (lower + ((upper - lower) * (rank - below)) / (count - below)));
    [lower, below] = [upper, count];
  }
  return 1000 * lower;
}

function rounded(value: number): number {
  return Number(value.toPrecision(3));
}
