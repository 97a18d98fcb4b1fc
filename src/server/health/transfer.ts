/** Describes a live import or export for the status and its alarm. */
import type { Transfer } from '../../store/shard/transfer.ts';
import { DIVERGED, transferPhaseOf } from '../../store/shard/transfer-phase.ts';
import type { TransferStatus } from '../reports/status.ts';

/** A running copier reports several times per second, and an election takes less than this. */
const SILENT_MS_MAX = 10_000;
const BEHIND_MS_MAX = 60_000;
const CUTOVER_MS_MAX = 120_000;
/** A large Redis needs minutes to save its snapshot, and may send nothing until then. */
const STALLED_MS_MAX = 300_000;

type Problem = NonNullable<TransferStatus['problem']>;

/** When each problem is reported, and what to do, for the reference. */
export const TRANSFER_PROBLEMS: Readonly<Record<Problem, readonly [when: string, remedy: string]>> = {
  silent: ['the command has not reported for 10 s', 'run `--follow` again'],
  behind: [
    'the target is more than a minute behind, for example because Redis is unreachable',
    'read the output of the command',
  ],
  stalled: ['the full copy of an import has added no data for 5 minutes', 'read the output of the command'],
  cutover: ['a cutover has been open for 2 minutes', 'run `--cutover` again, or `--undo`'],
  diverged: [
    'the target is no longer a copy of the source',
    "run `--follow --replace`, which deletes the target's data",
  ],
  moved: [
    'the cluster is read-only after the cutover of an export',
    'shut it down, or run `kvorum export --abandon`',
  ],
};

export class TransferHealth {
  /** The size of the data during the full copy of an import, and since when it has had that size. */
  #copied: { readonly bytes: number; readonly since: number } | null = null;

  /** Must be called regularly, to notice a full copy that has stalled. `now`: ms since 1970. */
  status(
    { state, isReadOnly }: Transfer,
    data: { readonly keys: number; readonly bytes: number },
    now: number,
  ): TransferStatus | null {
    if (state?.direction !== 'import' || state.behindMs !== null) this.#copied = null;
    else if (this.#copied?.bytes !== data.bytes) this.#copied = { bytes: data.bytes, since: now };
    if (state === null || (state.isFinished && !isReadOnly)) return null;
    const { direction, peer, cutover } = state;
    const phase = transferPhaseOf(state);
    if (phase === 'finished') {
      const summary = `the data has moved to Redis at ${peer}, and the cluster is read-only`;
      return { direction, peer, phase, behindMs: 0, silentMs: 0, problem: 'moved', summary };
    }
    const silentMs = Math.max(0, now - state.reportedAt);
    const behindMs = state.behindMs === null ? null : state.behindMs + silentMs;
    const what = direction === 'import' ? `the import from ${peer}` : `the export to ${peer}`;
    const report = (problem: Problem | null, text: string): TransferStatus => {
      const summary = `${what} ${text}${isReadOnly ? ', and the cluster is read-only' : ''}`;
      return { direction, peer, phase, behindMs, silentMs, problem, summary };
    };
    const reason = new Map(state.positions).get(DIVERGED) ?? '';
    const cutoverMs = cutover === '' ? 0 : now - state.cutoverAt;
    const stalledMs = now - (this.#copied?.since ?? now);
    if (reason !== '') return report('diverged', `can't continue (${reason})`);
    if (cutoverMs > CUTOVER_MS_MAX)
      return report('cutover', `has been in its cutover for ${seconds(cutoverMs)}`);
    if (silentMs > SILENT_MS_MAX) return report('silent', `has made no progress for ${seconds(silentMs)}`);
    if (stalledMs > STALLED_MS_MAX) return report('stalled', `has copied nothing for ${seconds(stalledMs)}`);
    if (behindMs === null)
      return report(null, `is copying all keys${direction === 'import' ? ` (${data.keys} so far)` : ''}`);
    return report(behindMs > BEHIND_MS_MAX ? 'behind' : null, `is ${seconds(behindMs, 1)} behind`);
  }
}

export function transferRemedy({ direction, peer, problem }: TransferStatus): string {
  const command = `kvorum ${direction} redis://${peer}`;
  const guide =
    direction === 'import'
      ? 'docs/guides/replace-redis.md#move-in'
      : 'docs/guides/replace-redis.md#move-back';
  const orEnd = `or end it with kvorum ${direction} --abandon (${guide})`;
  switch (problem) {
    case null:
      return '';
    case 'moved':
      return 'shut the cluster down, or make it writable with kvorum export --abandon';
    case 'diverged':
      return `replace the data of ${direction === 'import' ? 'the cluster' : 'Redis'} with ${command} --follow --replace, ${orEnd}`;
    case 'cutover':
      return `run ${command} --cutover again, or go back with ${command} --undo (${guide})`;
    case 'silent':
      return `run ${command} --follow again, ${orEnd}`;
    case 'stalled':
    case 'behind':
      return `check the output of kvorum ${direction} --follow, that it reaches Redis, and the load of both sides; ${orEnd}`;
  }
}

function seconds(ms: number, digits = 0): string {
  return `${(ms / 1000).toFixed(digits)} s`;
}
