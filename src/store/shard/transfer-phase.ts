/** Interprets the state of a live transfer, for both the nodes and the command line. */
import type { TransferState } from './transfer.ts';

export type TransferPhase = 'copying' | 'following' | 'cutover' | 'finished';

/** The position that says why Redis no longer holds the data set of the transfer; empty if it does again. */
export const DIVERGED = 'diverged';

/** A cutover outranks a full copy that starts during it, because writes stay paused until it has ended. */
export function transferPhaseOf({ isFinished, cutover, behindMs }: TransferState): TransferPhase {
  if (isFinished) return 'finished';
  if (cutover !== '') return 'cutover';
  return behindMs === null ? 'copying' : 'following';
}
