/** Removes the fence of `fence.ts`: unpauses the servers, and resumes the Sentinels. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CommandError } from '../../common/command-error.ts';
import { type Address, CONNECT_MS_MAX, ConnectionLost } from '../../resp-client/address.ts';
import { isPaused, whyNoPause } from './fence.ts';
import { failureOf, loginOf, RedisNode, type RedisTarget } from './node.ts';
import { type Monitor, Redis } from './redis.ts';
import { Sentinel } from './sentinel.ts';
import { Service } from './service.ts';

/** A Sentinel whose subscription was silent during a pause renews it within this time. */
const RESUBSCRIBE_MS = 300;

/** Returns the failures. Prefers open connections, because waiting clients may have used up `maxclients`. */
async function release(
  servers: readonly (RedisNode | { readonly address: Address })[],
  monitors: readonly Monitor[],
  target: RedisTarget,
): Promise<string[]> {
  const unpaused = await Promise.allSettled(
    servers.map(async (known) => {
      const isOpen = known instanceof RedisNode && !known.connection.closed;
      const node = isOpen ? known : await RedisNode.open(known.address, loginOf(target));
      try {
        if ((await whyNoPause(node)) === null) await node.call('CLIENT', 'UNPAUSE');
      } finally {
        if (!isOpen) node.close();
      }
    }),
  );
  const resumed = await Promise.allSettled(
    monitors.map(async (monitor) => {
      const sentinel = await Sentinel.open(monitor, target);
      await sentinel.resume().finally(() => sentinel.node.close());
    }),
  );
  return [...unpaused, ...resumed].flatMap((result) =>
    result.status === 'rejected' ? failureOf(result.reason) : [],
  );
}

/** Returns the failures. */
export function releaseService(
  service: Service,
  servers: readonly RedisNode[] = service.servers,
): Promise<string[]> {
  const monitors = service.sentinels.map(({ node: { address }, master }) => ({ address, master }));
  return release(servers, monitors, service.redis.target);
}

/**
 * Removes the fence of another process. Returns a warning for each part that may remain. `confirm`: called
 * after each slow step, and throws if a new cutover needs the fence.
 */
export async function removeFence(redis: Redis, confirm?: () => Promise<void>): Promise<string[]> {
  await confirm?.();
  // Sentinels announce themselves only to a primary that is not paused.
  await redis.each((node) => node.tryCall('CLIENT', 'UNPAUSE'));
  if ((await isPaused(redis, CONNECT_MS_MAX)) === true)
    throw new CommandError(`${redis.name} stays paused; allow this user CLIENT UNPAUSE`);
  await sleep(RESUBSCRIBE_MS);
  return Service.with(redis, async (service) => {
    await confirm?.();
    const failures = await releaseService(service, service.replicas);
    return [...failures, ...service.missingReplicas, ...service.missingSentinels].map(warningOf);
  });
}

/** Like {@link removeFence}. If the primary is down, lets the named Sentinels replace it. */
export async function removeFenceAt(target: RedisTarget, confirm?: () => Promise<void>): Promise<string[]> {
  const redis = await Redis.openWhenReady(target).catch((error: unknown) => {
    if (error instanceof ConnectionLost) return error;
    throw error;
  });
  if (redis instanceof Redis) return removeFence(redis, confirm).finally(() => redis.close());
  for (const named of target.addresses) {
    const sentinel = await Sentinel.open({ address: named }, target).catch(() => null);
    if (sentinel === null) continue;
    const { master, node } = sentinel;
    const [replicas, others] = await Promise.all([
      sentinel.addressesOf('REPLICAS'),
      sentinel.addressesOf('SENTINELS'),
    ]).finally(() => node.close());
    await confirm?.();
    const failures = await release(
      replicas.map((address) => ({ address })),
      [named, ...others].map((address) => ({ address, master })),
      target,
    );
    return [
      `Redis accepts writes only when Sentinel has replaced its primary (${redis.message})`,
      ...failures.map(warningOf),
    ];
  }
  throw redis;
}

function warningOf(reason: string): string {
  return `a replica may still be paused, or a Sentinel suspended (${reason})`;
}
