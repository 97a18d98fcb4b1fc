/**
 * `--cutover`: stops the writes at the source, waits until the target has them all, and ends the transfer.
 * At no time do both sides accept the writes of applications.
 */
import { randomUUID } from 'node:crypto';
import { CommandError } from '../../common/command-error.ts';
import type { Note } from '../reporter.ts';
import type { ClusterLink } from '../cluster/cluster-link.ts';
import { awaitStatus, catchUp, identityOfImport, isByScan, type Wait } from './catch-up.ts';
import {
  CONFIRMED_CUTOVER,
  LEFT_OUT,
  positionOf,
  statusOf,
  transferCall,
  type TransferStatus,
} from '../cluster/copier.ts';
import { identityOfExport } from '../export/export.ts';
import { RESHARDED } from '../import/replication.ts';
import type { Redis } from '../redis/redis.ts';

/** Writes are stopped only once the target is at most this far behind. */
const LAG_MS_MAX = 500;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
const CATCH_UP_MS_MAX = 120_000;
/**
 * The cutover is cancelled if writes have been stopped for this long, except for the comparison of --scan.
 */
const STOP_MS_MAX = 10_000;
/** Redis resumes this long after this process has died. */
const SHORT_PAUSE_MS = 15_000;
/** Writes that a pause holds back run when it ends, so the final one must outlast every client. */
const FINAL_PAUSE_MS: number = 365 * 24 * 3600 * 1000;

export interface CutoverOptions {
  readonly link: ClusterLink;
  readonly clusterId: string;
  readonly note: Note;
  readonly print: (result: object, lines: readonly string[]) => void;
}

/** Returns null if the transfer has already finished. */
async function statusFor(direction: string, { link, print }: CutoverOptions): Promise<TransferStatus | null> {
  const status = await statusOf(link);
  if (status?.direction !== direction)
    throw new CommandError(
      `no ${direction} is in progress; start it with kvorum ${direction} redis://… --follow`,
    );
  if (!status.isFinished) return status;
  print({ finished: true }, [`the cutover of the ${direction} has already finished`]);
  return null;
}

/** Ends an import without its source, whose last writes may be lost. */
export async function forceCutover(options: CutoverOptions): Promise<void> {
  const { link, note, print } = options;
  const status = await statusFor('import', options);
  if (status === null) return;
  const name = randomUUID();
  if (status.behindMs === null)
    throw new CommandError(
      'the import has not copied all keys; run it again, or delete the copy with --abandon',
    );
  await transferCall(link, 'CUTOVER', 'BEGIN', name);
  await awaitConfirmation({ link, check() {} }, name).catch((error: unknown) => {
    if (!(error instanceof CommandError)) throw error;
    note(`warning: finishing without the writes that only the import process had: ${error.message}`);
  });
  const { reportedAt, behindMs } = (await statusOf(link)) ?? status;
  await transferCall(link, 'CUTOVER', 'FINISH', name);
  const upTo = new Date(reportedAt - (behindMs ?? 0)).toISOString();
  warnOfLeftOut(status, note);
  print({ finished: true, upTo }, [
    `the cluster accepts writes. It has those of Redis up to about ${upTo}; Redis was not paused, and later writes there are lost`,
  ]);
}

function warnOfLeftOut(status: TransferStatus, note: Note): void {
  if (positionOf(status, LEFT_OUT) !== undefined)
    note(
      'warning: --lossy has left out some items, so the target does not have everything; see kvorum compare',
    );
}

function awaitConfirmation(wait: Omit<Wait, 'redis'>, name: string): Promise<void> {
  return awaitStatus(wait, (status) => positionOf(status, CONFIRMED_CUTOVER) === name);
}

export async function cutOver(
  direction: 'import' | 'export',
  redis: Redis,
  options: CutoverOptions,
): Promise<void> {
  const { link, note, print, clusterId } = options;
  const status = await statusFor(direction, options);
  if (status === null) return;
  const isImport = direction === 'import';
  const requireSameRedis = async (): Promise<void> => {
    if (isImport && (await redis.isResharding())) throw new CommandError(RESHARDED);
    const current = await (isImport
      ? identityOfImport(redis, isByScan(status))
      : identityOfExport(redis, clusterId));
    if ((await statusOf(link))?.identity !== current)
      throw new CommandError(
        `this Redis is not the one of the ${direction} (${status.peer}), or it has restarted, moved slots or evicted keys; see the output of --follow`,
      );
  };
  await requireSameRedis();
  await approach(link, redis);

  const name = randomUUID();
  const startedAt = performance.now();
  const interruption = new AbortController();
  const interrupt = (): void => interruption.abort(new CommandError('interrupted'));
  for (const signal of SIGNALS) process.once(signal, interrupt);
  const pause = new Pause(redis);
  const check = async (): Promise<void> => {
    interruption.signal.throwIfAborted();
    if (!isByScan(status) && performance.now() - startedAt > STOP_MS_MAX)
      throw new CommandError(`the last writes were not copied within ${STOP_MS_MAX / 1000} s`);
    if (isImport) await pause.renew();
  };
  let identity: string;
  try {
    await check();
    await transferCall(link, 'CUTOVER', 'BEGIN', name);
    if (isByScan(status)) await awaitConfirmation({ link, check }, name);
    else if (isImport) await catchUp({ link, redis, check });
    else await awaitStatus({ link, check }, ({ firstChange }) => firstChange === null);
    await requireSameRedis();
    identity = await identityOfExport(redis, clusterId);
    await check();
    if (isImport) await pause.makeFinal();
    // Someone may have unpaused Redis in between.
    if (isImport && !isByScan(status)) await catchUp({ link, redis, check });
  } catch (error) {
    const isResumed = await cancel(link, name, pause).catch(() => false);
    const state = isResumed ? 'the source accepts writes again' : 'the source may still reject writes';
    throw new CommandError(`${(error as Error).message}; the cutover was cancelled, and ${state}`, {
      cause: error,
    });
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupt);
  }
  // Its outcome may be unknown, so nothing is undone from here on.
  await transferCall(link, 'CUTOVER', 'FINISH', name, identity).catch((error: unknown) => {
    throw new CommandError(`${(error as Error).message}; writes are still stopped: run the cutover again`);
  });
  const seconds = (performance.now() - startedAt) / 1000;
  const errors = isImport ? await redis.tellReplicas('CLIENT', 'PAUSE', String(FINAL_PAUSE_MS), 'WRITE') : [];
  warnOfLeftOut(status, note);
  for (const error of errors)
    note(
      `warning: a replica of Redis was not paused, and would accept writes after a failover; stop it (${error})`,
    );
  print({ finished: true, seconds }, [
    isImport
      ? `writes at the source are paused; the cluster has all of them and accepts writes (${seconds.toFixed(1)} s). Move your clients now`
      : `the cluster is read-only; Redis has all its writes (${seconds.toFixed(1)} s). Move your clients now`,
  ]);
}

/** Returns false, and leaves Redis paused, if another cutover is in progress or has finished. */
async function cancel(link: ClusterLink, name: string, pause: Pause): Promise<boolean> {
  await link.ask([['KVORUM.TRANSFER', 'CUTOVER', 'CANCEL', name]]);
  if (((await statusOf(link))?.cutover ?? '') !== '') return false;
  await pause.end();
  return true;
}

/** Waits until the lag is short, before any write is stopped. */
async function approach(link: ClusterLink, redis: Redis): Promise<void> {
  const deadline = performance.now() + CATCH_UP_MS_MAX;
  const check = ({ behindMs }: TransferStatus): void => {
    if (performance.now() < deadline) return;
    const state =
      behindMs === null ? 'has not copied all keys' : `is still ${(behindMs / 1000).toFixed(1)} s behind`;
    throw new CommandError(
      `the transfer ${state}, so nothing was changed; wait, or reduce the writes at the source`,
    );
  };
  for (let ms = Infinity; ms > LAG_MS_MAX; ) {
    const startedAt = performance.now();
    if (startedAt > deadline) check((await statusOf(link)) as TransferStatus);
    await catchUp({ link, redis, check });
    ms = performance.now() - startedAt;
  }
}

/** CLIENT PAUSE at all primaries. */
class Pause {
  readonly #redis: Redis;
  #renewedAt: number | null = null;

  constructor(redis: Redis) {
    this.#redis = redis;
  }

  async renew(): Promise<void> {
    if (this.#renewedAt === null || performance.now() - this.#renewedAt > SHORT_PAUSE_MS / 10)
      await this.#extend(SHORT_PAUSE_MS);
  }

  async makeFinal(): Promise<void> {
    await this.#extend(FINAL_PAUSE_MS);
    const roles = await this.#redis.each(async (node) => (await node.info('replication')).get('role'));
    if (roles.some((role) => role !== 'master')) throw new CommandError('Redis has failed over');
  }

  async end(): Promise<void> {
    if (this.#renewedAt !== null) await this.#redis.each((node) => node.call('CLIENT', 'UNPAUSE'));
  }

  async #extend(ms: number): Promise<void> {
    const [previous, now] = [this.#renewedAt, performance.now()];
    this.#renewedAt = now;
    await this.#redis
      .each((node) => node.call('CLIENT', 'PAUSE', String(ms), 'WRITE'))
      .catch((error: unknown) => {
        if (!(error instanceof CommandError)) throw error;
        throw new CommandError(`${error.message}; stop all clients of Redis yourself, then pass --force`);
      });
    if (previous !== null && performance.now() - previous > SHORT_PAUSE_MS)
      throw new CommandError('this process was suspended, and the pause of Redis has ended meanwhile');
  }
}
