/**
 * Waits for slot migrations, and shows their progress. The cluster runs them; this code only polls their
 * status.
 */
import { constants } from 'node:os';
import { clearLine, cursorTo } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { SHARDS_PATH } from '../../server/http/shard-routes.ts';
import { countOfSlots } from '../../server/shards/admin/status.ts';
import { ask, type ClusterTarget } from '../cluster.ts';
import { CliError } from '../../common/cli-error.ts';
import { note, visible } from '../visible.ts';
import type { MoveStatus, ShardsStatus } from '../../server/shards/admin/status-types.ts';
import { moveLine, type Planned, problemLines } from './text.ts';

const POLL_INTERVAL_MS = 200;
const POLL_TIMEOUT_MS = 10_000;
/** Polling stops if no node responds for this long. */
const UNREACHABLE_MS_MAX = 60_000;
/** Interval between progress lines when the output is a file or a pipe. */
const LINE_EVERY_MS = 5000;
const MIGRATIONS_CONTINUE =
  'the migrations continue: see kvorum shard status, or stop them with kvorum shard cancel';

export type QueuedMigration = Planned & Pick<MoveStatus, 'id'>;

/** Requests the status of the shards from one node after another, until one responds. */
export async function shardsOf(target: ClusterTarget): Promise<ShardsStatus> {
  const [first = '', ...others] = target.urls;
  try {
    return (await ask(target, 'GET', SHARDS_PATH, undefined, [first])) as ShardsStatus;
  } catch (error) {
    if (!(error instanceof CliError) || others.length === 0) throw error;
    return shardsOf({ ...target, urls: others });
  }
}

/**
 * Resolves to the migrations when all have ended. `onEnd` is called once for each. Exits on SIGINT or
 * SIGTERM.
 */
export async function follow(
  target: ClusterTarget,
  opened: readonly QueuedMigration[],
  onEnd: (move: MoveStatus) => void,
): Promise<MoveStatus[]> {
  const line = new ProgressLine();
  const leave = (signal: NodeJS.Signals): void => {
    line.clear();
    note(`kvorum: interrupted; ${MIGRATIONS_CONTINUE}`);
    process.exit(128 + constants.signals[signal]);
  };
  process.on('SIGINT', leave).on('SIGTERM', leave);
  const watcher = new StatusPoller(target);
  const ended = new Map<string, MoveStatus>();
  try {
    while (ended.size < opened.length) {
      await sleep(POLL_INTERVAL_MS);
      const status = await watcher.poll((problem) => line.show(problem));
      const moves = opened.filter(({ id }) => !ended.has(id)).flatMap((move) => find(move, status) ?? []);
      for (const move of moves.filter(({ endedAt }) => endedAt > 0)) {
        ended.set(move.id, move);
        line.clear();
        onEnd(move);
      }
      const open = moves.filter(({ endedAt }) => endedAt === 0);
      const shown = open.find(({ phase }) => phase !== 'queued') ?? open[0];
      const text =
        shown === undefined
          ? problemLines(status.shards.filter(({ state }) => state !== 'ok'))[0]
          : moveLine(shown);
      if (text !== undefined && ended.size < opened.length)
        line.show(`[${ended.size}/${opened.length}] ${text}`);
    }
    return opened.flatMap(({ id }) => ended.get(id) ?? []);
  } finally {
    line.clear();
    process.off('SIGINT', leave).off('SIGTERM', leave);
  }
}

/** Returns the status of a migration; null while the target shard, which has that status, is unreachable. */
export function find(move: QueuedMigration, { shards, moves }: ShardsStatus): MoveStatus | null {
  const known = moves.find(({ id }) => id === move.id);
  if (known !== undefined) return known;
  const owner = shards.find(({ name }) => name === move.to);
  if (owner?.state === 'unreachable') return null;
  // A shard keeps only its most recent migrations, and a recovery ends all of them. So infer the outcome from
  // which shard owns the slots.
  const isDone = countOfSlots(move.slots, owner?.slots) === 0;
  return {
    ...move,
    phase: isDone ? 'done' : 'failed',
    note: `${move.to} has no record of the migration`,
    keys: 0,
    bytes: 0,
    share: Number(isDone),
    retries: 0,
    pauseMs: null,
    createdAt: 0,
    startedAt: 0,
    endedAt: Date.now(),
  };
}

/** Polls the status. When a node fails, tries the other nodes that an earlier status has listed. */
class StatusPoller {
  readonly #secret: string | null;
  #urls: readonly string[];

  constructor({ urls, secret }: ClusterTarget) {
    this.#secret = secret;
    this.#urls = urls;
  }

  async poll(onProblem: (problem: string) => void): Promise<ShardsStatus> {
    for (const until = performance.now() + UNREACHABLE_MS_MAX; ; await sleep(POLL_INTERVAL_MS)) {
      const [url = '', ...others] = this.#urls;
      try {
        const status = await shardsOf({ urls: [url], secret: this.#secret, timeoutMs: POLL_TIMEOUT_MS });
        this.#urls = [...new Set([...this.#urls, ...status.shards.flatMap(({ urls }) => urls)])];
        return status;
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
        if (performance.now() > until) throw new CliError(`${error.message}; ${MIGRATIONS_CONTINUE}`);
        onProblem(`no status from ${url}`);
        this.#urls = [...others, url];
      }
    }
  }
}

/** On a terminal, one line that is overwritten. For other output, a new line at intervals. */
class ProgressLine {
  #shownAt: number = performance.now();

  show(text: string): void {
    const { stderr } = process;
    if (stderr.isTTY) {
      cursorTo(stderr, 0);
      stderr.write(visible(text).slice(0, (stderr.columns || 80) - 1));
      clearLine(stderr, 1);
    } else if (performance.now() - this.#shownAt >= LINE_EVERY_MS) {
      this.#shownAt = performance.now();
      note(text);
    }
  }

  clear(): void {
    if (process.stderr.isTTY) this.show('');
  }
}
