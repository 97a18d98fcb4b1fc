/** The argument that names a lease. The leader appends the user to it: see `on-behalf.ts`. */
import { clampInteger, parseInteger } from '../base/integer.ts';
import type { Call } from '../command.ts';
import { type Context, inputOf } from '../context.ts';
import { rejectWith } from '../errors.ts';
import { keyCountOf } from '../lease-effects.ts';
import type { Lease } from '../replicated/leases.ts';
import { userIn, withoutUser } from './on-behalf.ts';
import { LIMIT_ERRORS, limitText } from '../limit-errors.ts';

/** All keys of a lease are deleted in one entry, which blocks each node meanwhile. */
export const LEASE_KEYS_MAX = 50_000;

export function noLease(id: number): string {
  return `NOLEASE lease ${id} has ended, does not exist or belongs to another user; grant a new one`;
}

export function tooManyKeys(id: number): string {
  return limitText(LIMIT_ERRORS.leaseKeys, id, LEASE_KEYS_MAX);
}

export function parseLeaseId(text = ''): number {
  return idIn(text) ?? rejectWith('ERR the lease ID is not an integer');
}

function idIn(text: string): number | undefined {
  const id = parseInteger(withoutUser(text));
  return id === undefined ? undefined : clampInteger(id);
}

/** The lease that a call names, or 0 if it names none or is malformed. */
export function leaseOf({ command, args }: Call): number {
  const at = command.grantsLease === true ? 0 : (command.userAt?.(args) ?? 0);
  return at === 0 ? 0 : Math.max(0, idIn(args[at] ?? '') ?? 0);
}

/**
 * The user who sent the argument. Null for the library, a node, or a script of a user with all permissions.
 */
export function senderOf(context: Context, text = ''): string | null {
  return context.user ?? userIn(text);
}

export function mayUse(context: Context, { owner }: Lease, text: string | undefined): boolean {
  return (senderOf(context, text) ?? owner) === owner;
}

/** Returns the ID of the lease that the argument names. Rejects with NOLEASE unless the sender may use it. */
export function leaseArgument(context: Context, text: string | undefined): number {
  const id = parseLeaseId(text);
  const { shard, leases } = context;
  const lease = leases.live(id);
  if (inputOf(context, lease !== undefined && mayUse(context, lease, text))) {
    shard.transactions.usesLease(id);
    return id;
  }
  if (inputOf(context, lease !== undefined || shard.isFirst || id <= shard.leasesReceived))
    rejectWith(noLease(id));
  context.rejections += 1;
  rejectWith(`TRYAGAIN the shard ${shard.name} has not received lease ${id} yet, or there is no such lease`);
}

/** Rejects the command if the lease can't take `count` more keys. */
export function requireRoomForKeys(context: Context, id: number, count: number): void {
  if (count > 0 && inputOf(context, keyCountOf(context.databases, id) + count > LEASE_KEYS_MAX))
    rejectWith(tooManyKeys(id));
}
