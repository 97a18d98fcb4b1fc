/** `kvorum import` and `kvorum export` with the URL of a running Redis, and `kvorum compare`. */
import { readFlag, size } from '../../server/config-values.ts';
import { ConnectionLost } from '../../resp-client/address.ts';
import { CommandError } from '../../common/command-error.ts';
import { splitUrls } from '../redact.ts';
import type { ClientTarget } from '../target/target.ts';
import { readUrls } from '../target/urls.ts';
import { note, print } from '../visible.ts';
import { abilitiesOf } from '../../transfer/cluster/abilities.ts';
import { ClusterLink } from '../../transfer/cluster/cluster-link.ts';
import type { CompareFlags, LiveFlags, RedisFlags } from './flags.ts';
import { compareAndReport } from './compare.ts';
import {
  requireTransfers,
  statusOf,
  transferCall,
  type TransferStatus,
} from '../../transfer/cluster/copier.ts';
import { cutOver, forceCutover } from '../../transfer/cutover/cutover.ts';
import { preflight } from '../../transfer/check/preflight.ts';
import { Redis, type RedisTarget } from '../../transfer/redis/redis.ts';
import { follow } from '../../transfer/follow.ts';

const SPOOL_DEFAULT = '4gb';

export async function transferLive(
  direction: 'import' | 'export',
  url: string | undefined,
  flags: LiveFlags,
  cluster: ClientTarget,
): Promise<void> {
  const spoolBytesMax = readFlag('--spool', flags.spool ?? SPOOL_DEFAULT, size(2 ** 20, 2 ** 50));
  await withLinks(cluster, async (open) => {
    const link = await open();
    const clusterId = await requireTransfers(link);
    if (flags.abandon === true) return abandon(direction, link, flags);
    if (flags.force === true) return forceCutover({ link, clusterId, note, print: print.bind(null, flags) });
    const target = await redisTargetOf(url ?? '', flags);
    if (flags.cutover === true)
      return withRedis(target, (redis) =>
        cutOver(direction, redis, { link, clusterId, note, print: print.bind(null, flags) }),
      ).catch((error: unknown) => {
        if (!(error instanceof ConnectionLost) || direction === 'export') throw error;
        throw new CommandError(`Redis: ${error.message}; if it is lost for good, add --force`, {
          cause: error,
        });
      });
    if (flags.check !== true) {
      const leftOut = await follow({
        direction,
        target,
        link,
        batchLink: await open(),
        clusterId,
        flags,
        spoolBytesMax,
        note,
      });
      return print(flags, { finished: true, leftOut }, [`the cutover has ended the ${direction}`]);
    }
    const found = await withRedis(target, async (redis) =>
      preflight(redis, link, await abilitiesOf(link), flags),
    );
    print(flags, found, [
      `source: ${found.source}`,
      ...found.errors.map((error) => `error: ${error}`),
      ...found.warnings.map((warning) => `warning: ${warning}`),
      found.errors.length === 0 ? 'the import can start' : "the import can't start",
    ]);
    if (found.errors.length > 0) process.exitCode = 1;
  });
}

async function abandon(direction: 'import' | 'export', link: ClusterLink, flags: LiveFlags): Promise<void> {
  const status = await statusOf(link);
  await transferCall(link, 'ABANDON', direction);
  print(flags, { abandoned: status !== null }, [describeAbandoned(status)]);
}

function describeAbandoned(status: TransferStatus | null): string {
  if (status === null) return 'there is nothing to abandon';
  if (status.direction === 'export')
    return status.isFinished
      ? 'the cluster accepts writes again, and so does Redis: make sure that your clients use only one of them'
      : 'the export was abandoned, and Redis is no longer kept current';
  return status.isFinished
    ? 'the data stays, because the import had finished. An export now needs a full copy. Redis stays paused until CLIENT UNPAUSE'
    : 'the import was abandoned: its copy is deleted, and the cluster accepts writes';
}

export async function compareLive(url: string, flags: CompareFlags, cluster: ClientTarget): Promise<void> {
  const target = await redisTargetOf(url, flags);
  await withLinks(cluster, async (open) => {
    const link = await open();
    await requireTransfers(link);
    await withRedis(target, (redis) => compareAndReport(redis, link, flags));
  });
}

async function withLinks(
  cluster: ClientTarget,
  use: (open: () => Promise<ClusterLink>) => Promise<void>,
): Promise<void> {
  if (cluster.database !== undefined) throw new CommandError(allDatabases(cluster.database));
  const links: ClusterLink[] = [];
  try {
    await use(async () => {
      const link = await ClusterLink.to(cluster.addresses[0], cluster);
      links.push(link);
      return link;
    });
  } catch (error) {
    throw error instanceof ConnectionLost
      ? new CommandError(`Redis: ${error.message}`, { cause: error })
      : error;
  } finally {
    for (const link of links) await link.close();
  }
}

async function withRedis<T>(target: RedisTarget, use: (redis: Redis) => Promise<T>): Promise<T> {
  const redis = await Redis.open(target);
  return use(redis).finally(() => redis.close());
}

function allDatabases(database: number): string {
  return `this command covers all databases; remove /${database} from the URL`;
}

async function redisTargetOf(url: string, flags: RedisFlags): Promise<RedisTarget> {
  if (!/^rediss?:\/\//i.test(url))
    throw new CommandError('name Redis by its URL: redis://<host>:<port>, or rediss:// for TLS');
  const { nodes, user, password, database } = readUrls('the URL of Redis', splitUrls(url));
  if (database !== undefined) throw new CommandError(allDatabases(database));
  const files = {
    tlsCa: flags.redisCa ?? null,
    tlsCert: flags.redisCert ?? null,
    tlsKey: flags.redisKey ?? null,
  };
  const isSecure = nodes.some((node) => node.isSecure) || Object.values(files).some((file) => file !== null);
  const tls = isSecure ? await import('../../server/tls/client.ts') : null;
  const secure = tls === null ? null : tls.handshakeWith(await tls.tlsOptionsOf(files, '--redis'));
  return {
    addresses: nodes.map(({ host, port }) => ({ host, port, secure })),
    user,
    password: password ?? (process.env['REDISCLI_AUTH'] || undefined),
    sentinelPassword: process.env['SENTINEL_AUTH'] || undefined,
    master: flags.master,
  };
}
