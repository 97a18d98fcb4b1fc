/** `--undo`: gives the writes back to the source, after a cutover that no client has followed. */
import { CommandError } from '../../common/command-error.ts';
import { statusOf, type TransferStatus } from '../cluster/copier.ts';
import { observe, sourcesOf, whyUnrelated } from '../import/lineage.ts';
import { Identity } from '../redis/counters.ts';
import { removeFence } from '../redis/fence.ts';
import { failureOf } from '../redis/node.ts';
import type { Redis } from '../redis/redis.ts';
import { actionFor, type Direction } from '../state-machine.ts';
import { cancelCutover, type CutoverContext, revertCutover } from './steps.ts';

/** `label`: the operator's name for Redis. */
export async function undoCutover(
  direction: Direction,
  redis: Redis,
  label: string,
  context: CutoverContext,
): Promise<void> {
  const { link, note } = context;
  const found = await statusOf(link);
  const action = actionFor('undo', direction, found);
  const status = found as TransferStatus;
  if (direction === 'import' && (action === 'revert' || label !== status.peer)) {
    const reason = whyUnrelated(sourcesOf(status), await observe(redis));
    if (reason !== null) throw new CommandError(`${reason}; nothing was changed`);
  }
  if (action === 'revert') await revert(redis, status, context);
  else if (action === 'cancel' && (await cancelCutover(link, status.cutover)) !== 'cancelled')
    throw new CommandError('the cutover is still running; run this command again when it has ended');
  if (direction === 'import') for (const warning of await removeFence(redis)) note(`warning: ${warning}`);
}

async function revert(
  redis: Redis,
  status: TransferStatus,
  { link, clusterId }: CutoverContext,
): Promise<void> {
  const isImport = status.direction === 'import';
  const remedy = isImport
    ? 'go back with kvorum export redis://… --follow, which keeps the writes of the cluster'
    : 'go back with kvorum import redis://… --follow --replace, or drop the writes of Redis with kvorum export --abandon';
  if (!isImport && !(await Identity.of(redis, clusterId)).hasDataOf(new Identity(status.identity)))
    throw new CommandError(`Redis has changed since the cutover, or is another one; ${remedy}`);
  await revertCutover(link, status.cutover).catch((error: unknown) => {
    throw new CommandError(`${failureOf(error)}; ${remedy}`, { cause: error });
  });
}
