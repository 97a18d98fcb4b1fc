/** Tells the operator about the progress and the problems of a live import or export. */
import { type LeftOut, recordLeftOut } from '../files/load.ts';
import { inflected } from '../files/plurals.ts';
import { CliError } from '../common/cli-error.ts';
import type { Subject } from './cluster/left-out.ts';

/** Shows a line to the operator. */
export type Note = (text: string) => void;

const TICK_MS = 250;
/** Progress is printed this often, and six times less often while the lag is short. */
const PRINT_MS = 10_000;
const SHORT_LAG_MS = 1000;
/** The lag is reported as growing after this many prints in a row. */
const GROWING_PRINTS = 3;
/** Different warnings that are printed. */
const WARNINGS_MAX = 100;

/** Each full copy is a burden on the source. */
const FULL_COPIES_MAX = 3;
const COPY_REMEDIES = {
  import: 'check the log of Redis, which may need a larger repl-backlog-size or client-output-buffer-limit',
  export: 'check the log of Redis, or write fewer different keys: the cluster tracks 64 MiB of their names',
};

export function formatCount(count: number): string {
  return count.toLocaleString('en-US');
}

export function formatCounted(count: number, singular: string, plural?: string): string {
  return `${formatCount(count)} ${inflected(count, singular, plural)}`;
}

function formatLag(ms: number): string {
  return ms < SHORT_LAG_MS ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

export class Reporter {
  readonly note: Note;
  /** Keys of the current full copy. */
  keys = 0;
  readonly leftOut: LeftOut = { named: [], count: 0 };
  /** Called for each item that is left out. */
  onLeftOut: (subjects: readonly Subject[]) => void = () => {};
  /** Full copies since the lag was last short. */
  #fullCopies = 0;
  readonly #direction: 'import' | 'export';
  readonly #isLossy: boolean;
  readonly #warnings = new Set<string>();
  #copyStartedAt: number | null = null;

  constructor(direction: 'import' | 'export', isLossy: boolean, note: Note) {
    this.note = note;
    this.#direction = direction;
    this.#isLossy = isLossy;
  }

  /** Prints each warning once. */
  warn(warning: string): void {
    if (this.#warnings.has(warning) || this.#warnings.size === WARNINGS_MAX) return;
    this.#warnings.add(warning);
    this.note(`warning: ${warning}`);
  }

  /** Throws unless --lossy was passed. `subjects`: what may differ from now on. */
  leaveOut(what: string, subjects: readonly Subject[]): void {
    if (!this.#isLossy)
      throw new CliError(
        `the ${this.#direction} stopped at ${what}; run this command again with --lossy to skip such items`,
      );
    recordLeftOut(this.leftOut, what);
    this.onLeftOut(subjects);
    const { count, named } = this.leftOut;
    if (count === named.length) this.note(`left out: ${what}`);
  }

  /** Throws if too many were needed. */
  startFullCopy(): void {
    if (this.#fullCopies === FULL_COPIES_MAX)
      throw new CliError(
        `${FULL_COPIES_MAX} full copies in a row did not catch up; ${COPY_REMEDIES[this.#direction]}`,
      );
    this.keys = 0;
    this.#copyStartedAt = performance.now();
    if (++this.#fullCopies > 1) this.note('copying all keys again');
  }

  /** Prints the progress until the signal is aborted. */
  watch(behindMs: () => number | null, signal: AbortSignal): void {
    let [printedAt, lastLag, rises] = [performance.now(), Infinity, 0];
    const timer = setInterval(() => {
      const [lag, now] = [behindMs(), performance.now()];
      const isClose = lag !== null && lag < SHORT_LAG_MS;
      const copiedSince = lag === null ? null : this.#copyStartedAt;
      if (isClose) this.#fullCopies = 0;
      const isNew = lag !== null && (copiedSince !== null || lastLag === Infinity);
      if (!isNew && now - printedAt < (isClose ? 6 : 1) * PRINT_MS) return;
      printedAt = now;
      if (lag === null) return this.note(`copying: ${formatCounted(this.keys, 'key')} so far`);
      const leftOut =
        this.leftOut.count > 0
          ? `; ${formatCounted(this.leftOut.count, 'item was', 'items were')} left out`
          : '';
      const following = `following, ${formatLag(lag)} behind${leftOut}`;
      if (copiedSince === null) this.note(following);
      else {
        const hint = this.#direction === 'import' ? '. The cluster is read-only until the cutover' : '';
        this.note(
          `copied ${formatCounted(this.keys, 'key')} in ${formatLag(now - copiedSince)}; ${following}${hint}`,
        );
      }
      this.#copyStartedAt = null;
      rises = !isClose && lag > lastLag ? rises + 1 : 0;
      lastLag = lag;
      if (rises === GROWING_PRINTS)
        this.note(
          'warning: the lag keeps growing, so a cutover is not possible; check both sides, reduce the writes at the source, or give this process and the nodes cores of their own',
        );
    }, TICK_MS);
    signal.addEventListener('abort', () => clearInterval(timer));
  }
}
