/**
 * Measures the progress of the members. A member's lag is the age of the oldest entry that another member has
 * applied and it has not, whatever the cause: a log replay, a snapshot, too little CPU or a hung disk.
 *
 * The lag is relative to the connected members, so the most advanced of them has none, and members that are
 * equally slow have none either. It is derived from the applied indexes in the health reports.
 */
import type { Node } from '../../raft/node.ts';
import type { NodeId } from '../../raft/types.ts';
import type { AgedIndex, HealthReport } from '../health/health-report.ts';
import { EntryAges } from './entry-ages.ts';

/**
 * A member with a lag of this many heartbeats leads only if no other can. A current follower learns of a
 * commit up to one heartbeat late.
 */
const OVERDUE_HEARTBEATS = 3;
/** An ordinary election takes at most this many election timeouts. The next two limits are added to that. */
const GRACE_ELECTIONS = 2;
const BEHIND_MS = 1000;
const ISOLATED_MS = 10_000;

/**
 * - `behind`: new clients should go elsewhere. The node is not ready, and Sentinel reports it as down.
 * - `isolated`: it also disconnects the clients that wait for changes.
 */
export type Freshness = 'current' | 'behind' | 'isolated';

export function freshnessOf(behindMs: number, electionMs: number): Freshness {
  const excessMs = behindMs - GRACE_ELECTIONS * electionMs;
  if (excessMs < BEHIND_MS) return 'current';
  return excessMs < ISOLATED_MS ? 'behind' : 'isolated';
}

interface Position {
  readonly applied: number;
  readonly overdue: readonly AgedIndex[];
  readonly receivedAt: number;
}

export class ApplyLag {
  /**
   * The indexes below which a member should not lead, and below which it is behind. They are reported, so
   * that a node that has just started or resumed knows immediately that it lags.
   */
  overdue: readonly AgedIndex[] = [];
  readonly #node: Node;
  readonly #isConnected: (member: NodeId) => boolean;
  readonly #overdueMs: number;
  readonly #positions = new Map<NodeId, Position>();
  readonly #ages = new EntryAges();
  /** The highest applied index that was ever seen, and the highest among the connected members. */
  #highest = 0;
  #highestConnected = 0;
  #reportedOverdue: AgedIndex[] = [];

  constructor(node: Node, isConnected: (member: NodeId) => boolean) {
    this.#node = node;
    this.#isConnected = isConnected;
    this.#overdueMs = OVERDUE_HEARTBEATS * node.options.heartbeatMs;
  }

  onReport(
    from: NodeId,
    { apply, overdue = [] }: Pick<HealthReport, 'apply' | 'overdue'>,
    now: number,
  ): void {
    if (apply !== undefined) this.#positions.set(from, { applied: apply.applied, overdue, receivedAt: now });
  }

  /** Call once per heartbeat. */
  update(now: number): void {
    const indexes: number[] = [this.#node.appliedIndex];
    this.#reportedOverdue = [];
    for (const [id, { applied, overdue }] of this.#positions) {
      if (!this.#isConnected(id)) continue;
      indexes.push(applied);
      this.#reportedOverdue.push(...overdue);
    }
    this.#highestConnected = Math.max(...indexes);
    this.#highest = Math.max(this.#highest, this.#highestConnected, this.#leaderApplied);
    const agesMs = [this.#overdueMs, GRACE_ELECTIONS * this.#node.options.electionMs + BEHIND_MS];
    this.overdue = agesMs.map((ms) => [this.#ages.indexAt(now - ms), ms]);
    this.#ages.note(this.#highest, [...indexes, ...this.overdue.map(([index]) => index - 1)], now);
  }

  /** Returns the lag of this node, or that of another member at its last report; 0 if it is unknown. */
  msOf(member: NodeId): number {
    const { id, role, appliedIndex, now } = this.#node;
    if (member !== id) {
      const position = this.#positions.get(member);
      if (position === undefined || position.applied >= this.#highestConnected) return 0;
      return Math.max(0, this.#ages.ageMs(position.applied, position.receivedAt));
    }
    // A leader that serves requests sets the pace: no write is acknowledged before it has applied it.
    const isServing = role.name === 'leader' && appliedIndex >= role.noopIndex;
    if (isServing || appliedIndex >= this.#highestConnected) return 0;
    const reportedMs = this.#reportedOverdue.map(([index, ms]) => (appliedIndex < index ? ms : 0));
    return Math.max(...reportedMs, this.#ages.ageMs(appliedIndex, now));
  }

  /**
   * This node's lag behind its leader, which is not connected if its heartbeats arrive without its entries.
   */
  get behindLeaderMs(): number {
    const { appliedIndex, now } = this.#node;
    return appliedIndex < this.#leaderApplied ? this.#ages.ageMs(appliedIndex, now) : 0;
  }

  get #leaderApplied(): number {
    const { leader } = this.#node;
    return leader === null ? 0 : (this.#positions.get(leader)?.applied ?? 0);
  }

  /** Returns the members that could not serve requests soon after an election. */
  lagging(): NodeId[] {
    const { id: self } = this.#node;
    return [self, ...this.#positions.keys()].filter(
      (id) => this.msOf(id) >= this.#overdueMs || (id !== self && !this.#isConnected(id)),
    );
  }
}
