/** `--cutover --force`: ends an import without its source, whose last writes may be lost. */
import { randomUUID } from 'node:crypto';
import { CliError } from '../../common/cli-error.ts';
import {
  CONFIRMED_CUTOVER,
  LEFT_OUT,
  positionOf,
  statusOf,
  transferCall,
  type TransferStatus,
} from '../cluster/copier.ts';
import { failureOf } from '../redis/node.ts';
import { actionFor, phaseOf } from '../state-machine.ts';
import { awaitStatus } from './catch-up.ts';
import { type CutoverContext, FORCED } from './steps.ts';

export interface ForcedResult {
  /** The cluster has the writes of Redis up to about this time. */
  readonly upTo: string;
  readonly complete: boolean;
}

/** Returns null if the import had already finished. */
export async function forceCutover({ link, note }: CutoverContext): Promise<ForcedResult | null> {
  const status = await statusOf(link);
  if (actionFor('force', 'import', status) === 'none' || status === null) return null;
  if (status.behindMs === null)
    throw new CliError('the import has not copied all keys; run it again, or delete the copy with --abandon');
  const name = FORCED + randomUUID();
  await transferCall(link, 'CUTOVER', 'BEGIN', name);
  const isOver = (current: TransferStatus): boolean =>
    positionOf(current, CONFIRMED_CUTOVER) === name ||
    current.cutover !== name ||
    phaseOf('import', current) === 'diverged';
  await awaitStatus({ link, check() {} }, isOver).catch((error: unknown) =>
    note(`warning: finishing without the writes that only the import process had: ${failureOf(error)}`),
  );
  const last = (await statusOf(link)) ?? status;
  await transferCall(link, 'CUTOVER', 'FINISH', name);
  const upTo = new Date(last.reportedAt - (last.behindMs ?? 0)).toISOString();
  return { upTo, complete: positionOf(last, LEFT_OUT) === undefined };
}
