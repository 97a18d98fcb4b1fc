/**
 * The phases of a live import or export, and what each request of the operator does in each. The phase is
 * derived from the replicated state (`store/shard/transfer.ts`), so it survives every restart.
 *
 * ```
 *        follow            all keys             cutover            verified
 *   idle ──────▶ copying ──────────▶ following ────────▶ cutover ──────────▶ finished
 *                 ▲   │                │   ▲                │ any error         │
 *       --replace │   ▼  Redis changed │   └────────────────┴───────────────────┘
 *                diverged ◀────────────┘                   undo
 * ```
 *
 * `--abandon` leads from any phase to `idle`.
 */
import { CliError } from '../common/cli-error.ts';
import { DIVERGED, type TransferPhase, transferPhaseOf } from '../store/shard/transfer-phase.ts';
import { positionOf, type TransferStatus } from './cluster/copier.ts';

export type Direction = TransferStatus['direction'];
type Phase = TransferPhase | 'idle' | 'diverged';

interface Actions {
  follow: 'start' | 'resume';
  cutover: 'cutOver' | 'verify';
  force: 'finish' | 'none';
  undo: 'release' | 'cancel' | 'revert';
}

/** Returns why a request is rejected. */
type Objection = (direction: Direction, status: TransferStatus | null) => string;

/** The copier has to start again from the position that the cluster has committed. */
export class Interrupted extends Error {}

/** Redis no longer holds the data set of the transfer, and the operator has to choose which side counts. */
export class Diverged extends CliError {
  readonly reason: string;

  constructor(reason: string, remedy: string) {
    super(`${reason}; ${remedy}`);
    this.reason = reason;
  }
}

const notStarted: Objection = (direction) =>
  `no ${direction} is in progress; start it with kvorum ${direction} redis://… --follow`;
const nothingToUndo: Objection = (direction) =>
  `the cluster has no ${direction}${direction === 'import' ? '; to resume a Redis that an abandoned one has paused, add --force' : ''}`;
const isLive: Objection = (direction, status) =>
  `${describe(status)} has finished with a cutover, and another would overwrite live data; if that is intended, run kvorum ${direction} --abandon first`;
const hasDiverged: Objection = (direction, status) =>
  `${describe(status)} has stopped: ${status && positionOf(status, DIVERGED)}; kvorum ${direction} --follow shows how to continue`;

const TABLE: { readonly [Request in keyof Actions]: Record<Phase, Actions[Request] | Objection> } = {
  follow: {
    idle: 'start',
    copying: 'resume',
    following: 'resume',
    diverged: 'resume',
    cutover: 'resume',
    finished: isLive,
  },
  cutover: {
    idle: notStarted,
    copying: 'cutOver',
    following: 'cutOver',
    diverged: hasDiverged,
    cutover: 'cutOver',
    finished: 'verify',
  },
  force: {
    idle: notStarted,
    copying: 'finish',
    following: 'finish',
    diverged: 'finish',
    cutover: 'finish',
    finished: 'none',
  },
  undo: {
    idle: nothingToUndo,
    copying: 'release',
    following: 'release',
    diverged: 'cancel',
    cutover: 'cancel',
    finished: 'revert',
  },
};

export function phaseOf(direction: Direction, status: TransferStatus | null): Phase {
  if (status?.direction !== direction) return 'idle';
  return !status.isFinished && positionOf(status, DIVERGED) ? 'diverged' : transferPhaseOf(status);
}

/** Throws if the current phase does not allow the request. */
export function actionFor<Request extends keyof Actions>(
  request: Request,
  direction: Direction,
  status: TransferStatus | null,
): Actions[Request] {
  if (status?.isFinished === false && status.direction !== direction)
    throw new CliError(
      `${describe(status)} is in progress; end it with kvorum ${status.direction} --cutover or --abandon`,
    );
  const action: Actions[Request] | Objection = TABLE[request][phaseOf(direction, status)];
  if (typeof action === 'function') throw new CliError(action(direction, status));
  return action;
}

function describe(status: TransferStatus | null): string {
  return `the ${status?.direction === 'import' ? 'import from' : 'export to'} ${status?.peer}`;
}
