/**
 * Kinds of data loss that go beyond a crash, and the guarantees that still hold.
 *
 * - **The end of the log is lost, and the log detects it** ({@link loseTail}): the node restarts in the
 *   recovering state. No acknowledged write is lost, regardless of which nodes are affected and how often:
 *   every copy of an entry that a commit relied on still exists, or its node does not vote until it has
 *   received the entry again. In leader elections, recovering nodes count as absent.
 * - **The data directory is lost** ({@link wipe}): the node that starts under the same id has a different
 *   incarnation. All nodes that know the member reject it. It counts as a member that is permanently down,
 *   and must be replaced.
 * - **An old copy of the data directory is restored** ({@link putBack}): the node cannot know that it has
 *   lost entries, votes and terms. This is therefore only safe if the cluster does not depend on the lost
 *   state. No write is lost and no invalid leader is elected under these conditions:
 *   - The voters are the same as when the copy was made. With an older set of voters, the node could be
 *     elected by removed nodes, or by its own vote alone.
 *   - When the copy is restored, there is a leader, all other voters are in its term, and there is no
 *     competing candidate.
 *   - A majority that excludes this node has everything that the node ever acknowledged.
 *   - No messages of the node's previous process are in flight, because that process and its connections
 *     have ended.
 *
 *   After that, any other fault may happen. The leader's next heartbeat puts the node into the recovering
 *   state. In any other situation an old copy must not be restored: remove the node and add it under a new
 *   id.
 */
import { asIndex, type Member } from '../../src/raft/types.ts';
import type { Cluster, Host } from './cluster.ts';
import { Disk } from './disk.ts';

/**
 * Drops the end of the log of a node that is down. Does nothing if too many other nodes have already lost
 * data.
 */
export function loseTail(cluster: Cluster, host: Host): void {
  if (host.isUp || host.isImpostor || !canSpare(cluster, host)) return;
  const count = host.disk.loseTail(host.random);
  cluster.coverage.count('ends of logs lost');
  cluster.trace.note(cluster.now, host.id, `loses ${count} entries at the end of its log`);
}

/**
 * Empties the data directory of a node that is down. Does nothing if too many other nodes have already lost
 * data.
 */
export function wipe(cluster: Cluster, host: Host): void {
  if (host.isUp || host.isImpostor || !canSpare(cluster, host)) return;
  host.empty(new Disk(null, cluster.options.mutation));
  cluster.checks.forgot(host);
  cluster.coverage.count('directories emptied');
  cluster.trace.note(cluster.now, host.id, 'loses its directory');
}

/**
 * Replaces the data directory of a node that is down with its old copy, if the conditions at the top of this
 * file hold.
 */
export function putBack(cluster: Cluster, host: Host): void {
  const { copy } = host;
  if (copy === null || host.isUp || host.isImpostor || !mayPutBack(cluster, host)) return;
  host.copy = null;
  host.disk = copy;
  cluster.checks.forgot(host);
  cluster.network.forget(host.id);
  cluster.coverage.count('old copies put back');
  cluster.trace.note(cluster.now, host.id, `has its old directory again, log up to ${copy.lastIndex}`);
}

/**
 * Returns the voter sets of the committed configuration and of those that may still be committed. A joint
 * configuration contributes two sets.
 */
function activeVoterSets({ checks }: Cluster): (readonly Member[])[] {
  const found = [checks.configuration, ...checks.openConfigurations()];
  return found.flatMap(({ voters, outgoing }) => (outgoing.length === 0 ? [voters] : [voters, outgoing]));
}

/** Whether the nodes that satisfy `counts` form a majority in every voter set that may be needed. */
function hasMajorities(cluster: Cluster, counts: (host: Host) => boolean): boolean {
  const able = new Set(cluster.hosts.filter((host) => !host.isImpostor && counts(host)).map(({ id }) => id));
  return activeVoterSets(cluster).every((voters) => {
    return voters.filter(({ id }) => able.has(id)).length * 2 > voters.length;
  });
}

/** Whether enough voters are up and not recovering. While this holds, the cluster must serve requests. */
export function isWithinBound(cluster: Cluster): boolean {
  return hasMajorities(cluster, ({ node }) => node !== null && !node.recovering);
}

/**
 * Whether the cluster can lose this node permanently, and no leader still considers it alive. Such a leader
 * might start a change of the voters that could never complete.
 */
function canSpare(cluster: Cluster, host: Host): boolean {
  const believed = cluster.hosts.some((other) => {
    const role = other.node?.role;
    if (role?.name !== 'leader') return false;
    // A busy leader is about to read the replies that have arrived in the meantime.
    if (other.running !== null) return true;
    const contact = role.progress.get(host.id)?.lastContact ?? Number.NEGATIVE_INFINITY;
    return cluster.clock(other) - contact < cluster.options.electionMs;
  });
  return !believed && hasMajorities(cluster, (other) => other !== host && !other.disk.hardState.recovering);
}

function mayPutBack(cluster: Cluster, host: Host): boolean {
  if (!knowsVoters(cluster, host)) return false;
  const leader = cluster.leader();
  const node = leader?.node ?? null;
  if (leader === null || node === null || leader === host || node.role.name !== 'leader') return false;
  // A busy or paused leader has not read the node's last acknowledgements yet.
  if (leader.pausedUntil > cluster.now) return false;
  const { term, log, commitIndex } = node;
  if (host.disk.hardState.term > term) return false;
  const quiet = cluster.hosts.every((other) => {
    if (other === host || other === leader || other.isImpostor) return true;
    const { hardState } = other.disk;
    return hardState.term === term && hardState.vote !== other.id && (other.node?.term ?? term) === term;
  });
  const match = node.role.progress.get(host.id)?.match ?? 0;
  if (!quiet || match > commitIndex || commitIndex < cluster.checks.committedIndex) return false;
  const index = asIndex(cluster.checks.committedIndex);
  const entryTerm = log.termAt(index);
  return (
    entryTerm !== null &&
    hasMajorities(
      cluster,
      (other) => other !== host && !other.disk.hardState.recovering && other.disk.holds(index, entryTerm),
    )
  );
}

/** Whether the copy was made with the current voters, and no change of the voters is in progress. */
function knowsVoters(cluster: Cluster, { copy }: Host): boolean {
  const names = (voters: readonly Member[]): string =>
    voters
      .map(({ id }) => id)
      .toSorted()
      .join(' ');
  const known = copy?.configurations().at(-1)?.configuration;
  if (known === undefined || known.outgoing.length > 0) return false;
  return activeVoterSets(cluster).every((voters) => names(voters) === names(known.voters));
}
