/**
 * The internal commands of a deletion by prefix: see the server's `api/delete-prefix.ts`. Clients and scripts
 * cannot call them. Only the first argument is declared as a key, so it alone decides which shard runs them.
 *
 * ```
 * kvorum.delete key createVersion [key createVersion …]    deletes keys of any slots
 * kvorum.deleted prefix [count]                            the result of an idempotent deletion
 * ```
 */
import type { Call, DataCommand } from '../command.ts';
import { removeKey } from '../context.ts';
import { FORMAT_OF } from '../entry-format.ts';
import { keySlot } from '../slots/slot.ts';
import { ONE_KEY } from './positions.ts';
import { internalCommand } from './rows.ts';

const shared = {
  write: true,
  clusterVersion: FORMAT_OF.prefixDeletion,
  // MONITOR omits commands with the `admin` flag.
  flags: ['write', 'admin'],
  direct: 'bounded',
  keys: ONE_KEY,
  keyUse: 'RM delete',
  isPreparable: false,
} as const;

/**
 * Keeps a key that has been created again since it was listed. Replies with the number of deleted keys,
 * followed by the indexes of the keys whose slots are locked, or not owned by this shard.
 */
export const deleteListedCommand: DataCommand = internalCommand({
  ...shared,
  name: 'kvorum.delete',
  onFullDisk: 'accepted',
  lockedKeys: listedKeysOf,
  arity: -3,
  run(context, args, reply) {
    const { shard } = context;
    const elsewhere: number[] = [];
    let deleted = 0;
    for (const [at, key] of listedKeysOf(args).entries()) {
      const slot = keySlot(key);
      if (!shard.owns(slot) || shard.transactions.lockOf(slot) !== undefined) elsewhere.push(at);
      else if (context.keyspace.getForWrite(key, context.now)?.createVersion === Number(args[2 * at + 2])) {
        removeKey(context, key);
        deleted++;
      }
    }
    reply.array(1 + elsewhere.length);
    for (const number of [deleted, ...elsewhere]) reply.integer(number);
  },
});

/**
 * Replies with the count, which is thereby stored under the request's idempotency key. Without a count it
 * counts as rejected, so it finds a stored reply without storing one.
 */
export const deletionResultCommand: DataCommand = internalCommand({
  ...shared,
  name: 'kvorum.deleted',
  onFullDisk: 'accepted',
  arity: -2,
  run(context, [, , count], reply) {
    if (count !== undefined) return reply.integer(Number(count));
    context.rejections += 1;
    reply.bulk(null);
  },
});

export const prefixDeletionCalls: ReadonlyMap<string, DataCommand> = new Map(
  [deleteListedCommand, deletionResultCommand].map((command) => [command.name, command]),
);

/** Returns the keys of a `kvorum.delete`. */
export function listedKeysOf(args: Call['args']): string[] {
  return args.filter((_arg, at) => at % 2 === 1);
}
