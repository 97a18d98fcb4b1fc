/** The parts of a cutover that differ between an import and an export. */
import { CliError } from '../../common/cli-error.ts';
import {
  CONFIRMED_CUTOVER,
  LEFT_OUT,
  positionOf,
  statusOf,
  transferCall,
  type TransferStatus,
} from '../cluster/copier.ts';
import { changeSinceRecord, OTHER_CLIENTS } from '../export/write-audit.ts';
import { identityOfImport, isByScan, observe, sourcesOf, whyUnrelated } from '../import/lineage.ts';
import { RESHARDED } from '../import/replication.ts';
import { countersOf, Identity } from '../redis/counters.ts';
import { Fence, isPaused } from '../redis/fence.ts';
import type { Redis } from '../redis/redis.ts';
import type { Service } from '../redis/service.ts';
import { awaitStatus, catchUp } from './catch-up.ts';
import { type CutoverContext, preparing } from './steps.ts';
import { releaseService } from '../redis/release.ts';
import { requireWritesAccepted } from '../check/permissions.ts';

const REPLICAS_MS_MAX = 5000;
/** Outlasts the short pauses that other tools make. */
const PAUSED_MS = 3000;

export interface Procedure {
  readonly warnings: readonly string[];
  /** Stops the writes at the source, and waits until the target has them all. `check` throws to give up. */
  drain(name: string, check: () => void): Promise<void>;
  /** The last step before the target becomes writable. Returns the state of Redis. */
  seal(): Promise<Identity>;
  /** Throws if Redis has lost or accepted writes since, or may do so. */
  verify(sealed: Identity): Promise<void>;
  /** Undoes what was done at Redis. Returns the failures. */
  release(): Promise<string[]>;
}

/** Throws unless this is the Redis that the copier works with. Returns the state of the transfer. */
export async function requireSameRedis(
  redis: Redis,
  { link, clusterId }: CutoverContext,
): Promise<TransferStatus> {
  const status = await statusOf(link);
  if (status === null || status.isFinished) throw new CliError('the transfer has ended meanwhile');
  const { direction, identity, peer } = status;
  if (status.copier === '') throw new CliError(`kvorum ${direction} --follow is not running; start it again`);
  if (await redis.isResharding()) throw new CliError(RESHARDED);
  const isSame =
    direction === 'export'
      ? (await Identity.of(redis, clusterId)).hasServersOf(new Identity(identity))
      : identity === (await identityOfImport(redis, isByScan(status))) &&
        whyUnrelated(sourcesOf(status), await observe(redis)) === null;
  if (isSame) return status;
  throw new CliError(
    `this Redis is not the one of the ${direction} (${peer}), or it has restarted, failed over, moved slots or evicted keys; see the output of --follow`,
  );
}

export async function importProcedure(
  service: Service,
  context: CutoverContext,
  { byScan, allowsGaps }: { readonly byScan: boolean; readonly allowsGaps: boolean },
): Promise<Procedure> {
  const { redis } = service;
  const { link, clusterId } = context;
  const fence = await Fence.plan(service, allowsGaps);
  let fenced: Identity;
  const seal = async (): Promise<Identity> => {
    await fence.makeFinal();
    const current = await Identity.of(redis, clusterId);
    if (!current.hasDataOf(fenced)) throw new CliError('Redis has accepted writes in spite of its pause');
    return current;
  };
  return {
    warnings: fence.gaps,
    async drain(name, giveUp) {
      const check = async ({ cutover }: TransferStatus): Promise<void> => {
        giveUp();
        if (cutover !== name) throw new CliError('this cutover was undone, or another has replaced it');
        await fence.renew();
      };
      // Recorded first, so that the copier can remove the fence if this process dies.
      await transferCall(link, 'CUTOVER', 'BEGIN', preparing(name));
      await fence.raise();
      fenced = await Identity.of(redis, clusterId);
      await transferCall(link, 'CUTOVER', 'BEGIN', name);
      if (!byScan) return catchUp({ link, redis, check });
      await awaitStatus({ link, check }, (status) => positionOf(status, CONFIRMED_CUTOVER) === name);
    },
    seal,
    async verify() {
      if ((await isPaused(redis)) === false) throw new CliError('Redis is no longer paused');
      await seal();
    },
    release: () => releaseService(service),
  };
}

export function exportProcedure(service: Service, context: CutoverContext): Procedure {
  const { redis } = service;
  const { link, clusterId } = context;
  return {
    warnings: [
      ...service.missingReplicas.map((reason) => `a replica of Redis may lack the last writes (${reason})`),
      ...service.missingSentinels.map(
        (reason) => `a Sentinel can't be asked, and stays suspended if an import has left it so (${reason})`,
      ),
    ],
    async drain(name, check) {
      if ((await isPaused(redis, PAUSED_MS)) === true)
        throw new CliError('Redis is paused, and would accept no writes');
      await requireWritesAccepted(redis);
      // The start of the export may not have reached them all.
      for (const sentinel of service.sentinels) if (await sentinel.isSuspended()) await sentinel.resume();
      await transferCall(link, 'CUTOVER', 'BEGIN', name);
      await awaitStatus({ link, check }, ({ firstChange }) => firstChange === null);
      // Otherwise a failover of Redis would lose writes that the cluster has acknowledged.
      const lagging = await service.awaitReplicas(REPLICAS_MS_MAX);
      if (lagging !== undefined)
        throw new CliError(
          `the replica ${lagging.name} is not in sync with its primary; run the cutover again when it is, or stop it`,
        );
    },
    async seal() {
      const [status, counters] = [await requireSameRedis(redis, context), await countersOf(redis)];
      const change = changeSinceRecord(status, counters);
      if (
        change !== null &&
        !(change.startsWith(OTHER_CLIENTS) && positionOf(status, LEFT_OUT) !== undefined)
      )
        throw new CliError(`${change}; see the output of --follow`);
      await service.requireNoFailover();
      return Identity.of(redis, clusterId, counters);
    },
    async verify(sealed) {
      await service.requireNoFailover();
      const status = await statusOf(link);
      if (status !== null && positionOf(status, LEFT_OUT) !== undefined) return;
      if (!(await Identity.of(redis, clusterId)).hasDataOf(sealed))
        throw new CliError('another client has changed Redis during the cutover');
    },
    release: async () => [],
  };
}
