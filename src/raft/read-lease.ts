/**
 * Reads without a round, for clusters that accept an assumption about clocks (thesis 6.4.1).
 *
 * 1. A confirmed ReadIndex round gives the leader a lease, counted from when the round was sent.
 * 2. While the lease lasts, a read runs at the current commit index.
 * 3. A new leader commits nothing until a lease and a margin have passed since it won.
 *
 * Some member confirmed the old leader's last round, and voted for the new leader afterwards. So that round
 * was sent before the election was won, and its lease has ended before anything new is visible. Followers
 * promise nothing, so this holds through their restarts, through transfers, and for a single voter, which
 * may just have replaced another. A forced recovery or a restore starts a new cluster, whose predecessor the
 * operator has to stop.
 *
 * The length of the lease is part of the configuration, so a new leader knows it without applying anything.
 * A leader uses the shortest length from its committed configuration on. Its successor's latest configuration
 * is one of those, or is from a leader that has already waited.
 */
import type { Leader, Node } from './state.ts';

/**
 * The clock of one member may run this much faster than that of another. By default, chrony corrects a clock
 * at up to a twelfth of its speed, the monotonic one included, so two may differ by 18 %.
 */
export const CLOCK_DRIFT_MAX: number = 0.2;
/** A read starts a round when this fraction of the lease has passed. */
const RENEWAL_SHARE = 1 / 2;

export type LeaseState = 'none' | 'valid' | 'expiring';

/**
 * Read both clocks after the request has arrived. `wall` ends the lease in a machine that was suspended,
 * where the monotonic clock stands still.
 */
export function leaseStateOf({ role, log, commitIndex }: Node, now: number, wall: number): LeaseState {
  if (role.name !== 'leader' || role.reads.confirmed === null) return 'none';
  let leaseMs = log.configuration.readLeaseMs ?? 0;
  if (log.configurationIndex > commitIndex)
    for (const { configuration } of log.configurationsFrom(commitIndex))
      leaseMs = Math.min(leaseMs, configuration.readLeaseMs ?? 0);
  const { startedAt, startedAtWall } = role.reads.confirmed;
  const ageMs = Math.max(now - startedAt, Math.abs(wall - startedAtWall));
  if (ageMs >= leaseMs) return 'none';
  return ageMs < leaseMs * RENEWAL_SHARE ? 'valid' : 'expiring';
}

/** How long a new leader commits nothing. */
export function leaseWaitMs({ log }: Node): number {
  return (log.configuration.readLeaseMs ?? 0) * (1 + CLOCK_DRIFT_MAX);
}

/** Call when the node has won. Returns when all leases of earlier leaders have ended; `null` without any. */
export function endOfEarlierLeases(node: Node): number | null {
  const waitMs = leaseWaitMs(node);
  return waitMs === 0 ? null : node.now + waitMs;
}

/** Returns true once: when the leader may begin to commit. */
export function endsLeaseWait({ now }: Node, role: Leader): boolean {
  if (role.leaseWaitEnd === null || now < role.leaseWaitEnd) return false;
  role.leaseWaitEnd = null;
  return true;
}
