/**
 * `kvorum export redis://… --follow`: keeps Redis current by value. The cluster tracks the names of changed
 * keys, and this process copies their dumps. Commands can't be replayed instead: the log holds scripts,
 * relative TTLs and random choices, and not their effects.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isWrite } from '../../formats/replay/checks.ts';
import { ALL_DATABASES } from '../../store/shard/transfer.ts';
import { ConnectionLost } from '../../resp-client/address.ts';
import { CommandError } from '../../common/command-error.ts';
import type { ClusterLink } from '../cluster/cluster-link.ts';
import { infoOf, itemsOf } from '../../resp-client/replies.ts';
import { type Copier, LEFT_OUT, positionOf, statusOf, transferCall } from '../cluster/copier.ts';
import { DataSet } from '../data/data-set.ts';
import { loginOf, type Redis, RedisNode } from '../redis/redis.ts';
import type { Reporter } from '../reporter.ts';
import { RedisWriter } from './redis-writer.ts';

const CLIENT_NAME = 'kvorum-export';
const ROUND_MS = 10;
/** A Redis that has not run a write after this time is paused. */
const PROBE_MS = 500;
const CHECK_MS = 250;

/**
 * Changes if Redis may have lost keys, or the cluster has been restored. An export then needs a full copy.
 */
export async function identityOfExport(redis: Redis, clusterId: string): Promise<string> {
  return `${clusterId} ${await redis.incarnation()} ${(await countersOf(redis)).evicted}`;
}

/** Returns the numbers of keys that Redis has evicted, and of the writes that it has run. */
async function countersOf(redis: Redis): Promise<{ evicted: number; writes: number }> {
  const counters = { evicted: 0, writes: 0 };
  for (const info of await redis.each(async (node) =>
    infoOf(await node.call('INFO', 'stats', 'commandstats')),
  ))
    for (const [name, value] of info)
      if (name === 'evicted_keys') counters.evicted += Number(value);
      else if (name.startsWith('cmdstat_') && isWrite(name.slice('cmdstat_'.length).split('|')))
        counters.writes += Number(/^calls=(\d+)/.exec(value)?.[1]);
  return counters;
}

/** Throws unless the export may overwrite Redis. Returns whether it has to copy everything. */
export async function checkExport(
  redis: Redis,
  link: ClusterLink,
  identity: string,
  replaces: boolean,
): Promise<boolean> {
  const status = await statusOf(link);
  const isResumed = status?.direction === 'export' && status.identity === identity;
  const isRejectedByCluster =
    status !== null && (status.direction === 'export' ? status.isFinished : !status.isFinished);
  if (isResumed || isRejectedByCluster) return replaces;
  const blocked = (await clientsOf(redis)).filter((client) => client.get('flags')?.includes('b') === true);
  if (blocked.length > 0)
    throw new CommandError(
      `clients still wait at Redis, and their writes would run there and be lost: ${addressesOf(blocked)}; move them to the cluster first`,
    );
  const isKnown =
    status?.identity === identity &&
    (status.lastChange !== null || positionOf(status, LEFT_OUT) === undefined);
  const isUnchanged = isKnown && (await isPaused(redis));
  const size = await DataSet.ofRedis(redis).size();
  if (isUnchanged || size === 0) return replaces || !isUnchanged;
  if ((await DataSet.ofCluster(link).size()) === 0)
    throw new CommandError(
      `the cluster is empty, and an export would delete the ${size} keys of Redis; did you mean kvorum import?`,
    );
  if (replaces) return true;
  throw new CommandError(
    `Redis holds ${size} keys that may differ from the cluster's; pass --replace to delete them and copy everything`,
  );
}

function addressesOf(clients: readonly Map<string, string>[]): string {
  return clients
    .slice(0, 10)
    .map((client) => client.get('addr'))
    .join(', ');
}

async function isPaused(redis: Redis): Promise<boolean> {
  const paused = await redis.each(async ({ address }) => {
    const node = await RedisNode.open(address, loginOf(redis.target));
    try {
      await node.call('CLIENT', 'SETNAME', CLIENT_NAME);
      await node.ask([['PUBLISH', randomUUID(), '']], PROBE_MS);
      return false;
    } catch (error) {
      if (error instanceof ConnectionLost) return true;
      throw error;
    } finally {
      node.connection.close();
    }
  });
  return paused.every(Boolean);
}

/** Returns the fields of CLIENT LIST for the clients of applications, or with `own` for those of exports. */
async function clientsOf(redis: Pick<Redis, 'each'>, own = false): Promise<Map<string, string>[]> {
  const lists = await redis.each((node) => node.call('CLIENT', 'LIST', 'TYPE', 'normal'));
  return lists
    .flatMap((list) => (list as string).trim().split('\n'))
    .map((line) => new Map(line.split(' ').map((field) => field.split('=', 2) as [string, string])))
    .filter(
      (client) =>
        (client.get('name') === CLIENT_NAME) === own && !client.get('name')?.startsWith('sentinel-'),
    );
}

export interface ExportSession {
  readonly redis: Redis;
  readonly copier: Copier;
  readonly reporter: Reporter;
  readonly isLossy: boolean;
  /** For reads. */
  readonly link: ClusterLink;
  readonly signal: AbortSignal;
}

/** Runs until it fails, or the session ends. */
export async function followChanges(session: ExportSession): Promise<void> {
  const { redis, copier, link, signal } = session;
  await takeOver(redis);
  const expected = await countersOf(redis);
  const target = DataSet.ofRedis(redis, (node) => (commands) => {
    expected.writes += commands.filter((args) => isWrite(args)).length;
    return node.ask(commands);
  });
  const writer = await RedisWriter.open(DataSet.ofCluster(link), target, session.reporter);
  let [after, copiedUpTo, checkedAt] = [0, performance.now() as number | null, performance.now()];
  let acknowledged: Promise<unknown> | null = null;
  let reported = 0;
  const behindMs = (): number | null => (copiedUpTo === null ? null : performance.now() - copiedUpTo);
  for (;;) {
    const startedAt = performance.now();
    const [last, ...changes] = itemsOf(await transferCall(link, 'CHANGES', String(after)));
    const keys = new Map<number, string[]>();
    const copyKeys = async (): Promise<void> => {
      for (const [database, names] of keys) await writer.copy(database, names);
      keys.clear();
    };
    for (const [number, subject, name] of changes as [number, string, string][]) {
      if (subject === 'script') await writer.copyLibraries();
      else if (subject === 'database') {
        if (name === ALL_DATABASES) copier.behindMs = () => null;
        await copyKeys();
        await writer.copyDatabases(name === ALL_DATABASES ? null : Number(name));
      } else if (keys.get(Number(subject))?.push(name) === undefined) keys.set(Number(subject), [name]);
      after = number;
    }
    await copyKeys();
    if (changes.length > 0 || startedAt - checkedAt > CHECK_MS) {
      checkedAt = startedAt;
      await checkRedis(session, expected);
    }
    copier.behindMs = behindMs;
    // Not awaited, so that the copy continues while `kvorum compare` pauses the writes of the cluster.
    if (acknowledged === null && after > reported)
      acknowledged = copier.commit([], 'changes', String((reported = after))).then(
        () => (acknowledged = null),
        () => {},
      );
    if (changes.length > 0 && after !== last) continue;
    copiedUpTo = startedAt;
    // Large keys that change all the time then take at most half of the leader's time.
    const restMs = copier.cutover === '' ? Math.min(1000, performance.now() - startedAt) : 0;
    await sleep(Math.max(ROUND_MS, restMs), null, { signal });
  }
}

/** Disconnects earlier exports, whose delayed writes would be stale, and ends the pause of a cutover. */
async function takeOver(redis: Redis): Promise<void> {
  await redis.each(async (node) => {
    for (const client of await clientsOf({ each: async (use) => [await use(node)] }, true))
      await node.call('CLIENT', 'KILL', 'ID', client.get('id') ?? '');
    await node.call('CLIENT', 'SETNAME', CLIENT_NAME);
    await node.ask([['CLIENT', 'UNPAUSE']]);
  });
  await redis.tellReplicas('CLIENT', 'UNPAUSE');
}

/** Throws if Redis has evicted keys, or other clients have written to it. */
async function checkRedis(
  { redis, isLossy, reporter }: ExportSession,
  counters: { evicted: number; writes: number },
): Promise<void> {
  const [expected, found] = [{ ...counters }, await countersOf(redis)];
  Object.assign(counters, found);
  if (found.evicted > expected.evicted)
    throw new CommandError('Redis has evicted keys; raise its maxmemory, then export with --replace');
  if (found.writes <= expected.writes) return;
  const problem = 'other clients write to Redis, and the export overwrites what they write';
  if (isLossy) return reporter.warn(problem);
  throw new CommandError(
    `${problem}. Move them to the cluster (connected now: ${addressesOf(await clientsOf(redis)) || 'none'}), then export with --replace; or ignore them with --lossy`,
  );
}
