/**
 * Decides whose memory limits the data. A *capacity* is a node's limit for live objects, in bytes.
 *
 * The data grows under the *agreed* capacity, which is normally that of the smallest voter. It falls to that
 * of a smaller voter only if the data fits there. The size of the data alone could not tell such a voter from
 * one that has always been the smallest, because a full node holds somewhat more than its limit.
 *
 * A voter that has restarted with too little memory leads only if no other node can. The capacity does not
 * rise while a voter is down, because it may return unchanged.
 */
import { quorumValue } from '../../raft/configuration.ts';
import type { Configuration, NodeId } from '../../raft/types.ts';

/** Machines of the same nominal size differ by up to this fraction. */
const TOLERANCE_SHARE = 0.05;

export interface CapacityFacts {
  readonly self: NodeId;
  readonly configuration: Configuration;
  /** The agreed capacity so far; 0 if there is none. */
  readonly agreed: number;
  /** Whether this node leads, and has applied the entries of earlier leaders. */
  readonly decides: boolean;
  /** Returns `Infinity` for a member that has not reported its capacity. */
  readonly capacityOf: (id: NodeId) => number;
  readonly isConnected: (id: NodeId) => boolean;
  /** Returns the bytes by which the data exceeds the limit of a node with this capacity. */
  readonly excessAt: (capacity: number) => number;
}

export interface CapacityPlan {
  readonly agreed: number;
  /** The capacity that limits growth. If it {@link isBelow} the agreed one, it must cause no eviction. */
  readonly enforced: number;
}

export function isBelow(capacity: number, agreed: number): boolean {
  return capacity < agreed * (1 - TOLERANCE_SHARE);
}

export function planCapacity(facts: CapacityFacts): CapacityPlan {
  const { self, configuration, capacityOf, isConnected } = facts;
  const voters = [...configuration.voters, ...configuration.outgoing].map(({ id }) => id);
  if (voters.length === 0) return { agreed: facts.agreed, enforced: capacityOf(self) };
  const agreed = facts.decides ? nextAgreed(facts, voters) : facts.agreed;
  const capacities = voters.map(capacityOf);
  const sufficient = capacities.filter((capacity) => !isBelow(capacity, agreed));
  // The data may outgrow a voter only while a majority runs without it.
  const least = Math.min(...capacities);
  const ofMajority = quorumValue(configuration, (id) => (isConnected(id) ? capacityOf(id) : least));
  const ofUnreported = agreed > 0 && capacities.includes(Infinity) ? agreed : Infinity;
  return { agreed, enforced: Math.min(capacityOf(self), ofMajority, ofUnreported, ...sufficient) };
}

function nextAgreed(facts: CapacityFacts, voters: readonly NodeId[]): number {
  const { agreed, capacityOf, isConnected, excessAt } = facts;
  const capacities = voters.map(capacityOf);
  // An operator who gives every voter less memory has asked for a lower limit.
  if (capacities.every((capacity) => isBelow(capacity, agreed))) return Math.min(...capacities);
  const accepted = voters.filter(
    (id) => !isBelow(capacityOf(id), agreed) || (isConnected(id) && excessAt(capacityOf(id)) <= 0),
  );
  const least = Math.min(...accepted.map(capacityOf));
  // A voter that has not reported may return unchanged.
  return capacities.includes(Infinity) ? Math.min(agreed, least) : least;
}
