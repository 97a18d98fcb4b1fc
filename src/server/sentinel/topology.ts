/**
 * The members of a shard in Sentinel's terms: a primary, its replicas, and the other Sentinels.
 *
 * While the port is being added to a running cluster, the leader may not have it yet. Unless it is a proxy,
 * it would redirect its clients after the next election, so lookups return a follower that has the port
 * instead. Without a leader, the primary is `s_down`. A Sentinel's address is the host of `--announce` with
 * the number in `--sentinel-port`.
 */
import type { NodeId } from '../../raft/types.ts';
import type { ClientAddress } from '../../transport/identity.ts';
import { type NodeSettings, reportsAlwaysPrimary, reportsProxy } from '../health/shared-settings.ts';
import type { MemberStatus, NodeStatus } from '../reports/status.ts';

/** A member that serves all keys to a client that follows no redirects. */
export interface Instance
  extends Pick<MemberStatus, 'id' | 'self' | 'connected' | 'role' | 'silentMs' | 'match' | 'behindMs'> {
  readonly client: ClientAddress;
}

export interface Topology {
  /** The node that clients are sent to, or were last sent to. */
  readonly primary: Instance;
  /** Whether there is no leader, so that clients are sent nowhere. */
  readonly isDown: boolean;
  /** The other instances. Messages announce all of them, because node-redis notices a failover that way. */
  readonly others: readonly Instance[];
  /** Those of them that confirm their role. Clients check it, and some fail if a replica says "master". */
  readonly replicas: readonly Instance[];
  /** The other members that have a Sentinel port. */
  readonly sentinels: readonly Instance[];
  readonly term: number;
  /** The size of a majority, and how many voters this node reaches, including itself. */
  readonly quorum: number;
  readonly reachedVoters: number;
}

/** Whether clients may be sent to the instance. */
export function isServing({ connected, behindMs }: Instance): boolean {
  return connected && behindMs === undefined;
}

/** `fallback`: the primary to report as down if there is no leader. */
export function topologyOf(
  { members, leader, term }: Pick<NodeStatus, 'members' | 'leader' | 'term'>,
  settings: readonly NodeSettings[],
  fallback: Instance,
): Topology {
  const reports = (id: NodeId, setting: (node: NodeSettings) => boolean): boolean =>
    settings.some((node) => node.id === id && setting(node));
  const instances = members.flatMap(({ client, ...member }): Instance[] =>
    client !== null && (member.self || reports(member.id, reportsProxy)) ? [{ ...member, client }] : [],
  );
  const withSentinel = instances.filter(({ self, client }) => self || client.sentinelPort !== undefined);
  // A leader that does not forward would redirect its clients after the next election. That is the case while
  // Sentinel ports are being rolled out. All nodes then choose the same substitute.
  const substitutes = withSentinel.filter(isServing).sort((a, b) => (a.id < b.id ? -1 : 1));
  const named = leader === null ? undefined : (instances.find(({ id }) => id === leader) ?? substitutes[0]);
  const primary = named ?? fallback;
  const others = instances.filter(({ id }) => id !== primary.id);
  const voters = members.filter(({ role }) => role !== 'learner');
  return {
    primary,
    isDown: named === undefined,
    others,
    replicas: others.filter(({ id }) => !reports(id, reportsAlwaysPrimary)),
    sentinels: withSentinel.filter(({ self }) => !self),
    term,
    quorum: Math.floor(voters.length / 2) + 1,
    reachedVoters: voters.filter(({ connected }) => connected).length,
  };
}
