/**
 * Runs consecutive reads of one connection concurrently in several shards, with no visible reordering.
 *
 * The versions of their keys are fetched before and after the reads, as with WATCH. A key whose version is
 * unchanged had the same value throughout. All such replies were therefore valid at one point in time: when
 * the first round of version queries completed.
 */
import type { Watch } from '../../store/command.ts';
import type { ReplyEncoder } from '../../store/encoding/encoded-reply.ts';
import { hasKeys } from '../../store/key-specs.ts';
import { UNSETTLED } from '../../store/keyspace/keyspace.ts';
import { isWrite, keysRead, type Request } from '../engine/request.ts';
import type { ShardClient } from './shard-client.ts';

/** Round trips that {@link readInParallel} takes. */
export const PARALLEL_ROUND_TRIPS = 3;

/** Whether the request is a read whose reply can only change if the version of one of its keys changes. */
export function isVersionedRead(request: Request): boolean {
  if (request.kind !== 'command' || request.waits !== undefined || isWrite(request)) return false;
  const { command } = request;
  // Scripts and SORT can read other keys too. A stream's consumer groups change without a new key version.
  if (command.runsScripts === true || command.name === 'sort_ro' || command.group === 'stream') return false;
  return hasKeys(command);
}

/**
 * Resolves to the replies of a prefix of `reads`, which ends before the first read whose key has changed. The
 * prefix is empty if a shard did not run one of the reads.
 */
export async function readInParallel(
  shardClient: ShardClient,
  reads: readonly Request[],
  shardOf: (request: Request) => string,
): Promise<ReplyEncoder[]> {
  const before = await versionsOf(shardClient, reads, shardOf);
  if (before.size < reads.length) return [];
  const replies = await Promise.all(reads.map((read) => shardClient.fetch(read, () => shardOf(read))));
  if (!replies.every((reply) => reply !== null)) return [];
  const after = await versionsOf(shardClient, reads, shardOf);
  const end = reads.findIndex((read) => !isUnchanged(before.get(read), after.get(read)));
  return end === -1 ? replies : replies.slice(0, end);
}

function isUnchanged(before: readonly Watch[] = [], after: readonly Watch[] = []): boolean {
  return before.every(({ version }, at) => version !== UNSETTLED && version === after[at]?.version);
}

/** Fetches the key versions of each read. Omits all reads of a shard whose response is incomplete. */
async function versionsOf(
  shardClient: ShardClient,
  reads: readonly Request[],
  shardOf: (request: Request) => string,
): Promise<Map<Request, readonly Watch[]>> {
  const versions = new Map<Request, readonly Watch[]>();
  const query = async ([shard, group]: readonly [string, readonly Request[]]): Promise<void> => {
    const keys = group.map((read) => ({ database: read.database ?? 0, keys: keysRead(read) }));
    const found = await shardClient.versions(shard, keys);
    if (found !== null) group.forEach((read, at) => versions.set(read, found[at] ?? []));
  };
  await Promise.all(Array.from(Map.groupBy(reads, shardOf), query));
  return versions;
}
