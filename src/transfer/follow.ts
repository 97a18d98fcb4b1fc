/** Runs the copier of a live import or export, and starts it again after each interruption. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConnectionLost } from '../resp-client/address.ts';
import { CommandError } from '../common/command-error.ts';
import { abilitiesOf } from './cluster/abilities.ts';
import type { ClusterLink } from './cluster/cluster-link.ts';
import type { LeftOut } from '../files/load.ts';
import { Batches } from './import/batches.ts';
import { identityOfImport } from './cutover/catch-up.ts';
import { Copier, ENDED, LEFT_OUT, statusOf, TransferEnded } from './cluster/copier.ts';
import { DataSet } from './data/data-set.ts';
import { checkExport, followChanges, identityOfExport } from './export/export.ts';
import { COPYING, followReplication } from './import/replication.ts';
import { preflight } from './check/preflight.ts';
import { labelOf, Redis, type RedisTarget } from './redis/redis.ts';
import { Interrupted } from './redis/replica.ts';
import { formatCount, type Note, Reporter } from './reporter.ts';
import { followNotifications, SCAN_SOURCE } from './import/notifications.ts';

const RETRY_MS = 500;

export interface Job {
  readonly direction: 'import' | 'export';
  readonly target: RedisTarget;
  /** One link for reads, and one for the copier's batches. */
  readonly link: ClusterLink;
  readonly batchLink: ClusterLink;
  readonly clusterId: string;
  readonly flags: { readonly scan?: true; readonly replace?: true; readonly lossy?: true };
  readonly note: Note;
  readonly spoolBytesMax: number;
}

interface Attempt extends Job {
  readonly redis: Redis;
  readonly reporter: Reporter;
  readonly signal: AbortSignal;
  /** Whether no earlier attempt of this process has started the transfer. */
  readonly isFirst: boolean;
  start(identity: string, replaces: boolean): ReturnType<typeof Copier.start>;
}

/** Resolves after the cutover. */
export async function follow(job: Job): Promise<LeftOut> {
  const { direction, link, batchLink, flags, note } = job;
  const reporter = new Reporter(direction, flags.lossy === true, note);
  let { target } = job;
  let lastCopier: string | null = null;
  const unfinished = `the ${direction} is unfinished${direction === 'import' ? ', and the cluster read-only' : ''}: run this command again, or end it with kvorum ${direction} --abandon`;
  process.once('SIGINT', () => {
    if (lastCopier !== null) note(unfinished);
    process.kill(process.pid, 'SIGINT');
  });
  for (; ; await sleep(RETRY_MS)) {
    const end = new AbortController();
    const { signal } = end;
    const { promise: failure, reject } = Promise.withResolvers<never>();
    let stop = async (): Promise<void> => {};
    const start: Attempt['start'] = async (identity, replaces) => {
      const [copier, status] = await Copier.start(
        batchLink,
        { direction, peer: labelOf(job.target), identity },
        replaces,
      );
      lastCopier = status.copier;
      stop = () => copier.stop();
      copier.failure.catch(reject);
      reporter.onLeftOut = () => {
        reporter.onLeftOut = () => {};
        void copier.commit([], LEFT_OUT, '').catch(() => {});
      };
      reporter.watch(() => copier.behindMs?.() ?? null, signal);
      return [copier, status];
    };
    let attempt: Promise<void> = Promise.resolve();
    let error: unknown = null;
    try {
      const status = await statusOf(link);
      // A transfer that was abandoned during an interruption must not start again.
      if (lastCopier !== null && (status?.copier !== lastCopier || status.isFinished))
        throw new TransferEnded(ENDED);
      const redis = await Redis.open(target);
      signal.addEventListener('abort', () => redis.close());
      // An export must not overwrite a former replica that the user has not named.
      if (direction === 'import' || redis.isCluster) ({ target } = redis);
      const run = direction === 'import' ? runImport : runExport;
      attempt = run({ ...job, redis, reporter, signal, isFirst: lastCopier === null, start });
      await Promise.race([attempt, failure]);
    } catch (thrown) {
      error = thrown;
    }
    failure.catch(() => {});
    end.abort();
    await stop();
    await attempt.catch(() => {});
    if (lastCopier !== null && (error instanceof ConnectionLost || error instanceof Interrupted)) {
      reporter.warn(`${error.message}; retrying`);
      continue;
    }
    if (lastCopier !== null && error instanceof CommandError && !(error instanceof TransferEnded))
      throw new CommandError(`${error.message}\nkvorum: ${unfinished}`, { cause: error });
    const status = error instanceof TransferEnded ? await statusOf(link) : null;
    if (status?.direction !== direction || !status.isFinished) throw error;
    return reporter.leftOut;
  }
}

async function runImport(attempt: Attempt): Promise<void> {
  const { redis, link, reporter, flags, isFirst } = attempt;
  const abilities = await abilitiesOf(link);
  const [source, cluster] = [DataSet.ofRedis(redis), DataSet.ofCluster(link)];
  const before = await statusOf(link);
  const isResumed = before?.direction === 'import';
  if (isFirst && !isResumed) {
    const found = await preflight(redis, link, abilities, flags);
    reporter.note(`source: ${found.source}`);
    for (const warning of found.warnings) reporter.warn(warning);
    if (found.errors.length > 0)
      throw new CommandError(`${found.errors.join('\nkvorum: ')}; nothing was imported`);
  }
  const mayReplace = isFirst && flags.replace === true;
  /** A Redis that has restarted without its data must not cost the only other copy. */
  const protectCopy = async (): Promise<void> => {
    const [theirs, ours] = [await source.size(), await cluster.size()];
    if (mayReplace || 2 * theirs >= ours) return;
    throw new CommandError(
      `a new copy is needed, but Redis has only ${formatCount(theirs)} keys and the cluster ${formatCount(ours)}; pass --replace to delete those, or keep them with --cutover --force`,
    );
  };
  const identity = await identityOfImport(redis, flags.scan === true);
  const hasChanged = isResumed && !before.isFinished && before.identity !== identity;
  if (hasChanged) await protectCopy();
  const [copier, { positions }] = await attempt.start(identity, hasChanged || (mayReplace && !isResumed));
  const session = {
    ...attempt,
    copier,
    abilities,
    async startFullCopy(arrival?: Promise<unknown>): Promise<void> {
      if (!positions.some(([, position]) => position === COPYING.textAfter(0))) await protectCopy();
      reporter.startFullCopy();
      await arrival;
      copier.behindMs = () => null;
      const sources = flags.scan === true ? [SCAN_SOURCE] : redis.primaries.map(({ name }) => name);
      for (const name of sources) await copier.commit([], name, COPYING.textAfter(0));
      const batches = new Batches(session, sources[0] ?? '', COPYING);
      batches.add(['FLUSHALL'], 0);
      batches.add(['FUNCTION', 'FLUSH'], 0);
      await batches.finish(COPYING);
    },
  };
  return flags.scan === true
    ? followNotifications(session, cluster)
    : followReplication(session, new Map(positions));
}

async function runExport(attempt: Attempt): Promise<void> {
  const { redis, link, flags, clusterId, isFirst } = attempt;
  const identity = await identityOfExport(redis, clusterId);
  const replaces = await checkExport(redis, link, identity, isFirst && flags.replace === true);
  const [copier] = await attempt.start(identity, replaces);
  return followChanges({ ...attempt, copier, isLossy: flags.lossy === true });
}
