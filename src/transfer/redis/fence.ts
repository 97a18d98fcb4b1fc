/**
 * Keeps a whole Redis service from accepting writes. Every server is paused, so that a failover changes
 * nothing. A pause also holds back the PINGs of Sentinels, which would then promote any replica that is not
 * paused, such as one that was away. So their failovers are suspended first.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { CommandError } from '../../common/command-error.ts';
import { CONNECT_MS_MAX, ConnectionLost } from '../../resp-client/address.ts';
import { ReplyError } from '../../resp-client/replies.ts';
import { failureOf, loginOf, RedisNode } from './node.ts';
import type { Redis } from './redis.ts';
import { Sentinel } from './sentinel.ts';
import { Service } from './service.ts';

/** Redis resumes this long after this process has died. */
export const SHORT_PAUSE_MS = 15_000;
/** Writes that a pause holds back run when it ends, so the final one must outlast every client. */
const FINAL_PAUSE_MS: number = 365 * 24 * 3600 * 1000;
/** A server is paused if a write takes this much longer than a login. */
const PROBE_MS = 100;
/** A Sentinel whose subscription was silent during a pause renews it within this time. */
const RESUBSCRIBE_MS = 300;
const USE_FORCE = 'stop all clients of Redis yourself, then pass --force';

export class Fence {
  /** What the fence can't cover, and no automatic failover can make use of. */
  readonly gaps: readonly string[];
  readonly #service: Service;
  readonly #sentinels: readonly Sentinel[];
  /** The replicas that forbid CLIENT PAUSE. */
  readonly #excluded: readonly RedisNode[];
  #pausedAt: number | null = null;

  private constructor(
    service: Service,
    sentinels: readonly Sentinel[],
    excluded: readonly RedisNode[],
    gaps: readonly string[],
  ) {
    this.#service = service;
    this.#sentinels = sentinels;
    this.#excluded = excluded;
    this.gaps = gaps;
  }

  /** Changes nothing. Throws if the fence would not hold. */
  static async plan(service: Service): Promise<Fence> {
    const { redis } = service;
    const [forbidden] = (await redis.each(whyNoPause)).filter((reason) => reason !== null);
    if (forbidden !== undefined) throw new CommandError(`${forbidden}; ${USE_FORCE}`);
    const reasons = await Promise.all(service.replicas.map(whyNoPause));
    const unpaused = [...service.missingReplicas, ...reasons.filter((reason) => reason !== null)];
    const [sentinels, unsuspended]: [Sentinel[], string[]] = [[], [...service.missingSentinels]];
    for (const sentinel of service.sentinels)
      if (await sentinel.canSuspend()) sentinels.push(sentinel);
      else unsuspended.push(`${sentinel.node.name} forbids SENTINEL SET`);
    if (service.sentinels.length === 0 && unsuspended.length > 0)
      throw new CommandError(
        `Redis has Sentinels, and none can be asked (${unsuspended[0]}); name them in the URL instead of the primary, or ${USE_FORCE}`,
      );
    const quorums = await Promise.all(service.sentinels.map((sentinel) => sentinel.quorum()));
    const canFailOver = unsuspended.length >= Math.min(...quorums);
    if (unpaused.length > 0 && (redis.isCluster || canFailOver))
      throw new CommandError(
        `a replica of Redis can't be paused, and a failover could promote it (${[...unpaused, ...unsuspended].join('; ')}); ` +
          `start it or remove it with ${redis.isCluster ? 'CLUSTER FORGET' : 'SENTINEL RESET'}, and run the cutover again; or ${USE_FORCE}`,
      );
    const excluded = service.replicas.filter((_, at) => reasons[at] !== null);
    return new Fence(service, sentinels, excluded, [
      ...unpaused.map(
        (reason) =>
          `a replica of Redis can't be paused, and would accept writes if it were promoted; stop it (${reason})`,
      ),
      ...(canFailOver ? unsuspended : []).map(
        (reason) =>
          `a Sentinel can't be suspended, and would promote a replica that restarts; stop it (${reason})`,
      ),
    ]);
  }

  /** Stops writes for a short time. */
  async raise(): Promise<void> {
    for (const node of this.#service.servers) node.timeoutMs = CONNECT_MS_MAX;
    await all(this.#sentinels.map((sentinel) => sentinel.suspend()));
    await this.#pause(SHORT_PAUSE_MS);
  }

  async renew(): Promise<void> {
    if (performance.now() - (this.#pausedAt ?? 0) > SHORT_PAUSE_MS / 10) await this.#pause(SHORT_PAUSE_MS);
  }

  /** Stops writes for good, also at replicas that have appeared. Throws if Redis has failed over. */
  async makeFinal(): Promise<void> {
    await this.#service.findReplicas();
    await this.#pause(FINAL_PAUSE_MS);
    this.#pausedAt = null;
    await this.#service.requireNoFailover();
  }

  async #pause(ms: number): Promise<void> {
    const { redis, replicas } = this.#service;
    const previous = this.#pausedAt ?? Infinity;
    this.#pausedAt = performance.now();
    // A paused replica does not apply the last writes of its primary, so it comes second.
    for (const nodes of [
      redis.primaries.map(({ node }) => node),
      replicas.filter((node) => !this.#excluded.includes(node)),
    ])
      await all(nodes.map((node) => node.call('CLIENT', 'PAUSE', String(ms), 'WRITE')));
    if (performance.now() - previous > SHORT_PAUSE_MS)
      throw new CommandError('the cutover was delayed, and the pause of Redis has ended meanwhile');
  }
}

/** Like `Promise.all`, but leaves no request running that could overtake the removal of the fence. */
async function all(requests: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(requests);
  await Promise.all(requests);
}

/** Tries the command with an invalid timeout. */
async function whyNoPause(node: RedisNode): Promise<string | null> {
  const [reply] = await node.ask([['CLIENT', 'PAUSE', 'never', 'WRITE']]);
  const isForbidden = reply instanceof ReplyError && !/not an integer/.test(reply.text);
  return isForbidden ? `${node.name} rejects CLIENT PAUSE (${reply.text})` : null;
}

/** Unpauses the servers and resumes the Sentinels, on new connections if needed. Returns the failures. */
export async function lowerFence({ servers, sentinels, redis: { target } }: Service): Promise<string[]> {
  const unpause = async (known: RedisNode): Promise<void> => {
    const node = known.connection.closed ? await RedisNode.open(known.address, loginOf(target)) : known;
    try {
      if ((await whyNoPause(node)) === null) await node.call('CLIENT', 'UNPAUSE');
    } finally {
      if (node !== known) node.close();
    }
  };
  const resume = async ({ node: { address }, master }: Sentinel): Promise<void> => {
    const sentinel = await Sentinel.open({ address, master }, target);
    await sentinel.resume().finally(() => sentinel.node.close());
  };
  const results = [
    ...(await Promise.allSettled(servers.map(unpause))),
    ...(await Promise.allSettled(sentinels.map(resume))),
  ];
  return results.flatMap((result) => (result.status === 'rejected' ? failureOf(result.reason) : []));
}

/** Lowers the fence that another process has raised. Returns a warning for each part that may remain. */
export async function removeFence(redis: Redis): Promise<string[]> {
  // Sentinels announce themselves only to a primary that is not paused.
  await redis.each((node) => node.tryCall('CLIENT', 'UNPAUSE'));
  if ((await isPaused(redis, CONNECT_MS_MAX)) === true)
    throw new CommandError(`${redis.name} stays paused; allow this user CLIENT UNPAUSE`);
  await sleep(RESUBSCRIBE_MS);
  return Service.with(redis, async (service) =>
    [...(await lowerFence(service)), ...service.missingReplicas, ...service.missingSentinels].map(
      (reason) => `a replica may still be paused, or a Sentinel suspended (${reason})`,
    ),
  );
}

/** Whether all primaries hold back a message, as they do a write. Null if that can't be tried. */
export async function isPaused(redis: Redis, waitMs: number = PROBE_MS): Promise<boolean | null> {
  const results = await redis.each(async ({ address }) => {
    const startedAt = performance.now();
    const node = await RedisNode.open(address, loginOf(redis.target)).catch(() => null);
    if (node === null) return null;
    try {
      node.timeoutMs = Math.ceil(waitMs + performance.now() - startedAt);
      return (await node.tryCall('PUBLISH', randomUUID(), '')) === undefined ? null : false;
    } catch (error) {
      return error instanceof ConnectionLost && error.message.startsWith('no reply') ? true : null;
    } finally {
      node.close();
    }
  });
  return results.includes(false) ? false : results.includes(null) ? null : true;
}
