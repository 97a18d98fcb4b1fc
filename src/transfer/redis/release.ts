/** Removes the fence of `fence.ts`: unpauses the servers, and resumes the Sentinels. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CliError } from '../../common/cli-error.ts';
import { type Address, CONNECT_MS_MAX, ConnectionLost } from '../../resp-client/address.ts';
import type { Note } from '../reporter.ts';
import { isPaused, whyNoPause } from './fence.ts';
import { failureOf, loginOf, RedisNode, type RedisTarget } from './node.ts';
import { type Monitor, Redis } from './redis.ts';
import { Sentinel } from './sentinel.ts';
import { Service } from './service.ts';

/** A Sentinel whose subscription was silent during a pause renews it within this time. */
const RESUBSCRIBE_MS = 300;

/** The parts of a fence that may remain. */
interface Remains {
  /** About servers that can't be reached. Their pause ends when they restart. */
  readonly warnings: readonly string[];
  /** What stays until the operator acts. A suspension survives the restart of a Sentinel. */
  readonly failures: readonly string[];
}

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
 * Removes the fence of another process. `confirm`: called after each slow step, and throws if a new cutover
 * needs the fence.
 */
export async function removeFence(redis: Redis, confirm?: () => Promise<void>): Promise<Remains> {
  await confirm?.();
  // Sentinels announce themselves only to a primary that is not paused.
  await redis.each((node) => node.tryCall('CLIENT', 'UNPAUSE'));
  if ((await isPaused(redis, CONNECT_MS_MAX)) === true)
    throw new CliError(`${redis.name} stays paused; allow this user CLIENT UNPAUSE`);
  await sleep(RESUBSCRIBE_MS);
  return Service.with(redis, async (service) => {
    await confirm?.();
    const failures = await releaseService(service, service.replicas);
    return {
      warnings: service.missingReplicas.map(warningOf),
      failures: [...failures, ...service.missingSentinels].map(warningOf),
    };
  });
}

/** Like {@link removeFence}, but prints the warnings, and throws if there are failures. */
export async function removeFenceAt(
  target: RedisTarget,
  note: Note,
  confirm?: () => Promise<void>,
): Promise<void> {
  const { warnings, failures } = await openAndRemoveFence(target, confirm);
  for (const warning of warnings) note(`warning: ${warning}`);
  if (failures.length > 0)
    throw new CliError(
      `the writes are back at Redis, but the undo is incomplete, so it may not fail over: ${failures.join('; ')}; remove the cause, and run the undo again`,
    );
}

/** If the primary is down, lets the named Sentinels replace it. */
async function openAndRemoveFence(target: RedisTarget, confirm?: () => Promise<void>): Promise<Remains> {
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
    const unreached = await release(
      replicas.map((address) => ({ address })),
      [],
      target,
    );
    const failures = await release(
      [],
      [named, ...others].map((address) => ({ address, master })),
      target,
    );
    return {
      warnings: [
        `Redis accepts writes only when Sentinel has replaced its primary (${redis.message})`,
        ...unreached.map(warningOf),
      ],
      failures: failures.map(warningOf),
    };
  }
  throw redis;
}

function warningOf(reason: string): string {
  return `a replica may still be paused, or a Sentinel suspended (${reason})`;
}
