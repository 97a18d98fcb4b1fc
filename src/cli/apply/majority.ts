/** The order in which nodes are installed, and when one may stop. */
import type { ClusterView } from '../../server/engine/status-view.ts';
import { nodeNameOf } from '../../server/reports/node-name.ts';
import type { SurveyedNode } from './survey.ts';

/** Nodes that are down come first, because they add to the majority. New nodes need one to join. */
export const RANK = { down: 0, new: 1, follower: 2, leader: 3 } as const;

export function rankOf(node: SurveyedNode, view: ClusterView | null): number {
  const member = view?.members.find((each) => isMemberOf(node, each));
  if (member?.self) return RANK.leader;
  // A node that has lost its address may still report that it is serving.
  const isCutOff = member !== undefined && (!member.connected || member.url !== node.url);
  if (node.installed.isServing && !isCutOff) return RANK.follower;
  return node.installed.identity === null ? RANK.new : RANK.down;
}

/** Whether the cluster can still commit while a node is stopped, and `readyOthers` of its voters run. */
export function keepsMajority(voters: number, readyOthers: number): boolean {
  return 2 * readyOthers > voters;
}

/**
 * `ready`: the ids of the members that report that they are ready, and are not recovering. `committed`: a
 * recent entry, which a voter must have on its disk to count.
 */
export function obstacleToStop(
  node: SurveyedNode,
  view: ClusterView,
  ready: ReadonlySet<string>,
  committed: number,
): string | null {
  if (view.changing) return 'a change of the members is in progress';
  const voters = view.members.filter(({ role }) => role !== 'learner');
  const others = voters.filter((member) => !isMemberOf(node, member));
  const unfit = others.filter(
    ({ id, connected, match }) => !connected || (match ?? 0) < committed || !ready.has(id),
  );
  return keepsMajority(voters.length, others.length - unfit.length)
    ? null
    : describeMinority(unfit.map(({ id }) => id));
}

export function describeMinority(unfit: readonly string[]): string {
  return `the other voters are no majority${unfit.length === 0 ? '' : ` (not ready: ${unfit.map(nodeNameOf).join(', ')})`}`;
}

function isMemberOf(
  { url, installed }: SurveyedNode,
  member: { readonly id: string; readonly url: string },
): boolean {
  return installed.identity === null ? member.url === url : member.id === installed.identity.nodeId;
}
