/** `--undo`: gives the writes back to the source, after a cutover that no client has followed. */
import { CliError } from '../../common/cli-error.ts';
import { statusOf, type TransferStatus } from '../cluster/copier.ts';
import { observe, sourcesOf, whyUnrelated } from '../import/lineage.ts';
import { countersOf, Identity } from '../redis/counters.ts';
import { removeFenceAt } from '../redis/release.ts';
import { failureOf, labelOf, type RedisTarget } from '../redis/node.ts';
import { Redis } from '../redis/redis.ts';
import { actionFor, type Direction } from '../state-machine.ts';
import { cancelCutover, type CutoverContext, requireNoCutover, revertCutover } from './steps.ts';
import { changeSinceRecord } from '../export/write-audit.ts';

export async function undoCutover(
  direction: Direction,
  target: RedisTarget,
  context: CutoverContext,
): Promise<void> {
  const { link, note } = context;
  const found = await statusOf(link);
  const action = actionFor('undo', direction, found);
  const status = found as TransferStatus;
  // An unfinished cutover can be undone even if the primary is down.
  if (action === 'revert' || labelOf(target) !== status.peer) {
    const redis = await Redis.openWhenReady(target);
    try {
      const reason = direction === 'import' ? whyUnrelated(sourcesOf(status), await observe(redis)) : null;
      if (reason !== null) throw new CliError(`${reason}; nothing was changed`);
      if (action === 'revert') await revert(redis, status, context);
    } finally {
      redis.close();
    }
  }
  if (action === 'cancel') await cancelCutover(link, status.cutover);
  if (direction === 'export') return requireNoCutover(link);
  await removeFenceAt(target, note, () => requireNoCutover(link));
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
  const counters = await countersOf(redis);
  const isUnchanged = (await Identity.of(redis, clusterId, counters)).hasDataOf(
    new Identity(status.identity),
  );
  if (!isImport && (!isUnchanged || changeSinceRecord(status, counters) !== null))
    throw new CliError(`Redis has changed since the cutover, or is another one; ${remedy}`);
  await revertCutover(link, status.cutover).catch((error: unknown) => {
    throw new CliError(`${failureOf(error)}; ${remedy}`, { cause: error });
  });
}
