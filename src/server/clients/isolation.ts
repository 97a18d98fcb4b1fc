/**
 * Detects that this node no longer receives the cluster's changes. Subscribers, blocked clients and tracking
 * clients would wait for them forever while PING still works, so the client port disconnects them. HTTP
 * watchers detect this by themselves: see `watch/streams.ts`.
 */
import type { NodeStatus } from '../status.ts';
import type { Connection } from './connection.ts';

/**
 * How long the no-leader alarm may last before clients are disconnected. The alarm itself waits for two
 * election timeouts.
 */
export const LEADERLESS_MS_MAX = 10_000;

export class Isolation {
  /** The result of {@link isCutOff} at the last check. */
  wasCutOff = false;
  #leaderlessSince: number | null = null;

  /**
   * Call regularly. Returns the reason why no changes arrive, or null if they do or soon may. `now`:
   * monotonic time in ms.
   */
  check(status: NodeStatus, now: number): string | null {
    const { state, stuck } = status;
    const isLeaderless = lacksLeader(status);
    this.wasCutOff = isCutOff(status);
    this.#leaderlessSince = isLeaderless ? (this.#leaderlessSince ?? now) : null;
    if (state === 'removed') return 'was removed from the cluster';
    if (stuck !== undefined) return 'is stuck at an entry';
    return now - (this.#leaderlessSince ?? now) >= LEADERLESS_MS_MAX ? 'has no leader' : null;
  }
}

/** Whether this node can't serve requests, for a reason other than an ordinary election. */
export function isCutOff(status: NodeStatus): boolean {
  return status.state === 'removed' || status.stuck !== undefined || lacksLeader(status);
}

function lacksLeader({ alarms }: NodeStatus): boolean {
  return alarms.some(({ name }) => name === 'no-leader' || name === 'no-data-yet');
}

export function awaitsChanges({ listens, tracker, keyWait, closing }: Connection): boolean {
  return !closing && (listens || tracker !== null || keyWait.waiter !== null);
}
