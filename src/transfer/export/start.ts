/**
 * Decides whether an export may write to a Redis, and whether it has to copy everything.
 *
 * It does not overwrite a primary if the URL names only its replica. It does not start while a client waits
 * at a paused Redis, because that client's write would run and be lost. An empty Redis needs no `--replace`.
 */
import { CliError } from '../../common/cli-error.ts';
import { nameOf } from '../../resp-client/address.ts';
import type { Attempt } from '../attempt.ts';
import { requireWritesAccepted, whyNoExport } from '../check/permissions.ts';
import { requireHarmlessSkew } from '../check/skew.ts';
import { DIVERGED } from '../../store/shard/transfer-phase.ts';
import { LEFT_OUT, positionOf, type TransferStatus } from '../cluster/copier.ts';
import { contentsAtRisk } from '../data/contents-at-risk.ts';
import { DataSet } from '../data/data-set.ts';
import { countersOf, Identity } from '../redis/counters.ts';
import { isPaused } from '../redis/fence.ts';
import { labelOf } from '../redis/node.ts';
import { Redis } from '../redis/redis.ts';
import { Diverged } from '../state-machine.ts';
import { applicationsAt, replaceEarlierExports } from './clients.ts';
import { changeSinceRecord, hasWriteRecord, OTHER_CLIENTS, WriteAudit } from './write-audit.ts';
import { removeFence } from '../redis/release.ts';

/** Starts the copier, and makes Redis writable. Throws before any change if Redis must not be overwritten. */
export async function startExport(attempt: Attempt): Promise<WriteAudit> {
  const { redis, before, clusterId, copier, reporter, mayReplace } = attempt;
  if (attempt.isFirst) await requireClocks(attempt);
  let counters = await countersOf(redis);
  const identity = await Identity.of(redis, clusterId, counters);
  const reason = before === null ? '' : await whyNotCurrent(attempt, before, identity);
  const kept = reason === null && !mayReplace ? before : null;
  if (kept === null) await requireReplaceable(attempt, reason ?? '');
  const mayBeFenced = kept === null || !hasWriteRecord(kept);
  if (mayBeFenced) await requireWritable(attempt);
  // The copier stays silent meanwhile, which raises the alarm.
  else if (!attempt.isFirst) await requireWritesAccepted(redis);

  const status = await attempt.start(kept?.identity ?? identity.text, kept === null);
  await replaceEarlierExports(redis);
  if (attempt.isResumed) counters = await countersOf(redis);
  const audit = new WriteAudit(attempt, counters);
  await audit.reject(changeSinceRecord(status, counters));
  if (kept !== null && (positionOf(kept, LEFT_OUT) !== undefined || positionOf(status, DIVERGED)))
    reporter.onLeftOut([]);
  if (positionOf(status, DIVERGED)) await copier.commit([], DIVERGED, '');
  if (mayBeFenced) {
    const { warnings, failures } = await removeFence(redis);
    for (const warning of [...warnings, ...failures]) reporter.warn(warning);
  }
  await audit.save();
  return audit;
}

async function requireClocks({ redis, link, flags, reporter }: Attempt): Promise<void> {
  const [source, target] = [DataSet.ofCluster(link), DataSet.ofRedis(redis)];
  await requireHarmlessSkew({ source, target, isByScan: false, isLossy: flags.lossy === true }, (warning) =>
    reporter.warn(warning),
  );
}

/** Returns why Redis may lack more than the changes that the cluster has tracked; null if it does not. */
async function whyNotCurrent(
  { redis, flags, isResumed }: Attempt,
  status: TransferStatus,
  current: Identity,
): Promise<string | null> {
  const recorded = new Identity(status.identity);
  const diverged = isResumed ? positionOf(status, DIVERGED) : '';
  if (diverged && !(flags.lossy === true && diverged.startsWith(OTHER_CLIENTS))) return diverged;
  if (status.identity === '') return 'the cutover was forced, so Redis may have later writes';
  if (!current.hasServersOf(recorded))
    return `Redis is not the one of the ${status.direction}, or it has restarted, failed over, moved slots or evicted keys`;
  if (hasWriteRecord(status) || (isResumed && !recorded.hasCounters)) return null;
  if (status.lastChange === null && positionOf(status, LEFT_OUT) !== undefined)
    return 'a full copy is needed, which would delete what the import has left out';
  const isUnchanged = recorded.hasCounters ? current.hasDataOf(recorded) : await isPaused(redis);
  return isUnchanged === true ? null : 'Redis has accepted writes that the cluster does not have';
}

async function requireReplaceable(attempt: Attempt, reason: string): Promise<void> {
  const { redis, link, mayReplace } = attempt;
  if (!(await isNamed(attempt)))
    throw new CliError(
      `${nameOf(redis.entry.address)} is a replica, and an export would overwrite ${redis.name}; name the primary if that is intended, or detach the replica and pass --replace`,
    );
  const [source, target] = [DataSet.ofCluster(link), DataSet.ofRedis(redis)];
  const contents = await contentsAtRisk(target, source);
  if (contents === null) return;
  const isSameExport = attempt.isResumed && attempt.before?.peer === labelOf(attempt.target);
  if (!isSameExport && (await source.size()) === 0 && (await target.size()) > 0)
    throw new CliError(
      `the cluster is empty, and an export would delete the ${contents} of Redis; did you mean kvorum import?`,
    );
  if (mayReplace) return;
  const remedy = `Redis holds ${contents} that may differ from the cluster's, at ${redis.name}; pass --replace to delete them and copy everything`;
  throw reason === '' ? new CliError(remedy) : new Diverged(reason, remedy);
}

/** Whether one of the operator's addresses is a primary of this Redis, or its Sentinel. */
async function isNamed({ redis, target, isFirst }: Attempt): Promise<boolean> {
  if (redis.entry.role !== 'replica' || (redis.isCluster && !isFirst)) return true;
  for (const address of target.addresses) {
    const other = await Redis.open({ ...target, addresses: [address] }).catch(() => null);
    const incarnation = await other?.incarnation().finally(() => other.close());
    if (other?.entry.role !== 'replica' && incarnation === (await redis.incarnation())) return true;
  }
  return false;
}

async function requireWritable({ redis, link }: Attempt): Promise<void> {
  const blocked = await applicationsAt(redis, 'blocked');
  if (blocked !== '')
    throw new CliError(
      `clients still wait at Redis, and their writes would run there and be lost: ${blocked}; move them to the cluster first`,
    );
  const problem = await whyNoExport(redis, [...(await DataSet.ofCluster(link).sizes()).keys()]);
  if (problem !== null) throw new CliError(`${problem}; nothing was exported`);
}
