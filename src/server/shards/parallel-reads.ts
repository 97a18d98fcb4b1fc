/**
 * Runs consecutive reads of one connection in several shards concurrently, without reordering them.
 *
 * The versions of their keys are read before and after the reads, as WATCH does. A key that has kept its
 * version had the same value all the time in between. So all such replies were true at one point in time:
 * when the first round of versions was complete.
 */
import type { Watch } from '../../store/command.ts';
import type { ReplyEncoder } from '../../store/encoding/encoded-reply.ts';
import { hasKeys } from '../../store/key-specs.ts';
import { UNSETTLED } from '../../store/keyspace/keyspace.ts';
import { isWrite, keysRead, type Request } from '../engine/request.ts';
import { type Couriers, NODE_CLIENT } from './couriers.ts';

/** Round trips that {@link readInParallel} takes. */
export const PARALLEL_ROUND_TRIPS = 3;

/** Whether the request is a read whose reply changes only with the versions of the keys that it names. */
export function isVersionedRead(request: Request): boolean {
  if (request.kind !== 'command' || request.waits !== undefined || isWrite(request)) return false;
  const { command } = request;
  // Scripts and SORT read other keys, too. Consumer groups change without a new version.
  if (command.runsScripts === true || command.name === 'sort_ro' || command.group === 'stream') return false;
  return hasKeys(command);
}

/** Resolves to the replies of the first reads, up to one that has failed or whose key has changed. */
export async function readInParallel(
  couriers: Couriers,
  reads: readonly Request[],
  shardOf: (request: Request) => string,
): Promise<ReplyEncoder[]> {
  const before = await versionsOf(couriers, reads, shardOf);
  if (before.size < reads.length) return [];
  const replies = await Promise.all(reads.map((read) => couriers.fetch(read, () => shardOf(read))));
  if (!replies.every((reply) => reply !== null)) return [];
  const after = await versionsOf(couriers, reads, shardOf);
  const end = reads.findIndex((read) => !isUnchanged(before.get(read), after.get(read)));
  return end === -1 ? replies : replies.slice(0, end);
}

function isUnchanged(before: readonly Watch[] = [], after: readonly Watch[] = []): boolean {
  return before.every(({ version }, at) => version !== UNSETTLED && version === after[at]?.version);
}

/** Leaves out the reads of a shard that does not report all of its versions. */
async function versionsOf(
  couriers: Couriers,
  reads: readonly Request[],
  shardOf: (request: Request) => string,
): Promise<Map<Request, readonly Watch[]>> {
  const versions = new Map<Request, readonly Watch[]>();
  const query = async (group: readonly Request[]): Promise<void> => {
    const found: (readonly Watch[])[] = [];
    const client = { ...NODE_CLIENT, watched: (watches: readonly Watch[]) => void found.push(watches) };
    const requests = group.map(
      (read): Request => ({ kind: 'watch', client, database: read.database ?? 0, keys: keysRead(read) }),
    );
    await couriers.run(requests, () => shardOf(group[0] as Request));
    if (found.length === group.length) group.forEach((read, at) => versions.set(read, found[at] ?? []));
  };
  await Promise.all(Array.from(Map.groupBy(reads, shardOf).values(), query));
  return versions;
}
