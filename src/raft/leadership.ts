/** Becoming leader, stepping down, and leadership transfer (thesis 3.10). */
import { membersOf } from './configuration.ts';
import { endDeferral } from './deferral.ts';
import { endOfEarlierLeases } from './read-lease.ts';
import { failReads } from './reads.ts';
import { appendOwn, broadcastAppends, broadcastHeartbeats } from './replication.ts';
import { ROUND_GAP_MS, RoundPacer } from './round-pacer.ts';
import {
  type Leader,
  type Node,
  type Progress,
  resetElectionDeadline,
  send,
  setHardState,
  type TransferReason,
} from './state.ts';
import { asIndex, EntryType, type NodeId, type Term } from './types.ts';

const EMPTY = new Uint8Array(0);

/** See {@link penaltyOf}. An unhealthy leader serves badly, but a lagging one does not serve at all. */
const UNHEALTHY_PENALTY = 1;
const LAGGING_PENALTY = 2;
/** Number of election timeouts after which an unhealthy leader retries a failed leadership transfer. */
const TRANSFER_RETRY_ELECTIONS = 10;

/**
 * Becomes a follower of `leader` (`null`: not known yet) in `term`. A leader's reads fail, and its transfer
 * ends.
 */
export function stepDown(node: Node, term: Term, leader: NodeId | null): void {
  const { role } = node;
  const superseded = term > node.term;
  if (superseded) setHardState(node, term, null);
  if (role.name === 'leader') {
    node.leaderContact = node.now;
    failReads(node, role);
    // Without a later term, no other node took over: this leader lost its quorum or its disk is stuck.
    if (role.transfer !== null) endTransfer(node, role, superseded);
    if (role.membershipRequest !== null) {
      node.effects.push({
        type: 'membershipRejected',
        id: role.membershipRequest,
        reason: 'unknown',
        message:
          `${node.id} lost its leadership while the change was in progress; the next leader either finishes it or never ` +
          'received it. Check the members, and retry if they have not changed',
      });
    }
  }
  if (role.name !== 'follower') {
    node.role = { name: 'follower' };
    resetElectionDeadline(node);
  }
  node.leader = leader;
}

/**
 * Becomes leader after winning an election. The first entry of the new term makes all earlier entries
 * committable (thesis 3.6.2, 6.4).
 */
export function becomeLeader(node: Node): void {
  const noopIndex = asIndex(node.log.lastIndex + 1);
  const progress = new Map<NodeId, Progress>();
  for (const { id } of membersOf(node.log.configuration)) {
    if (id !== node.id) progress.set(id, freshProgress(node));
  }
  const role: Leader = {
    name: 'leader',
    progress,
    noopIndex,
    uncommittedBytes: 0,
    heartbeatAt: 0,
    since: node.now,
    // Above `BUSY_ROUND`.
    reads: { round: 1, inFlight: [], pacer: new RoundPacer(ROUND_GAP_MS), waiting: [], confirmed: null },
    leaseWaitEnd: endOfEarlierLeases(node),
    deferral: { since: Number.NEGATIVE_INFINITY, timer: 'none', races: { entries: null, rounds: null } },
    transfer: null,
    nextTransferAt: node.now,
    membershipRequest: null,
    lastIndexSamples: { at: node.now, earlier: noopIndex, latest: noopIndex },
    slowEntries: [],
  };
  node.role = role;
  node.leader = node.id;
  node.leaderGone = false;
  node.elections = 0;
  appendOwn(node, EntryType.noop, EMPTY);
  broadcastHeartbeats(node, role);
  broadcastAppends(node, role);
}

/** Returns the initial progress for a member whose log is still unknown. */
export function freshProgress(node: Node): Progress {
  return {
    match: asIndex(0),
    next: asIndex(node.log.lastIndex + 1),
    since: node.now,
    lastContact: Number.NEGATIVE_INFINITY,
    acknowledgedAt: Number.NEGATIVE_INFINITY,
    movedAt: node.now,
    waitsSince: null,
    sentCommit: 0,
    round: 0,
    reading: null,
    recovering: false,
    state: { name: 'probe', waiting: false, retryAt: 0 },
    deferred: { entries: 'no', rounds: 'no' },
    exemptUntil: Number.NEGATIVE_INFINITY,
    lagAtSnapshot: Infinity,
    isFallingBehind: false,
  };
}

/** Starts a leadership transfer to `to`, or to the best successor. Proposals are rejected until it ends. */
export function startTransfer(node: Node, to: NodeId | null, leaving: boolean): void {
  const { role } = node;
  const target = role.name === 'leader' ? (to ?? bestSuccessor(node, role)) : null;
  // An operator's request must not replace a healthy leader with an unhealthy one.
  const worse = !leaving && target !== null && isUnhealthy(node, target) && !isUnhealthy(node, node.id);
  if (
    role.name !== 'leader' ||
    target === null ||
    target === node.id ||
    !remainsVoter(node, target) ||
    worse
  ) {
    node.effects.push({ type: 'transferEnded', ok: false });
    return;
  }
  if (role.transfer !== null) endTransfer(node, role, false);
  beginTransfer(node, role, target, 'requested');
}

/** Leader only. If this leader is unhealthy or lagging, transfers leadership to a fitter member. */
export function transferIfUnfit(node: Node, role: Leader): void {
  const penalty = penaltyOf(node, node.id);
  if (penalty === 0 || role.transfer !== null || node.now < role.nextTransferAt) return;
  // A new leader that can serve requests first waits for current health reports.
  if (penalty < LAGGING_PENALTY && node.now < role.since + node.options.electionMs) return;
  const target = bestSuccessor(node, role);
  if (target === null || penaltyOf(node, target) >= penalty) return;
  role.nextTransferAt = node.now + TRANSFER_RETRY_ELECTIONS * node.options.electionMs;
  beginTransfer(node, role, target, 'unfit');
}

/**
 * Leader only, after a committed configuration has removed it from the voters. Announces the end of the
 * change, transfers leadership to the best follower and steps down.
 */
export function leave(node: Node, role: Leader): void {
  if (role.transfer !== null) return;
  broadcastHeartbeats(node, role);
  const target = bestSuccessor(node, role);
  if (target === null) stepDown(node, node.term, null);
  else beginTransfer(node, role, target, 'removed');
}

function beginTransfer(node: Node, role: Leader, to: NodeId, reason: TransferReason): void {
  role.transfer = { to, deadline: node.now + node.options.electionMs, reason, sent: false };
  endDeferral(node, role);
  continueTransfer(node, role);
}

/**
 * Sends `timeoutNow` as soon as the successor has every entry. Unless this leader is unfit, it also waits,
 * for up to half of its timeout, until it has applied them all, because a deposed leader can't report the
 * results to its clients.
 */
export function continueTransfer(node: Node, role: Leader): void {
  const { transfer } = role;
  if (transfer === null || transfer.sent) return;
  if ((role.progress.get(transfer.to)?.match ?? 0) < node.log.lastIndex) return;
  const waitsForApply =
    transfer.reason !== 'unfit' && node.now < transfer.deadline - node.options.electionMs / 2;
  if (waitsForApply && node.appliedIndex < node.log.lastIndex) return;
  transfer.sent = true;
  send(node, transfer.to, { type: 'timeoutNow', term: node.term });
  // A removed leader steps down immediately. It would never learn of the next term, because no candidate
  // requests its vote.
  if (transfer.reason === 'removed') stepDown(node, node.term, null);
}

/**
 * Aborts a transfer that has taken an election timeout, and accepts proposals again. A removed leader steps
 * down.
 */
export function checkTransfer(node: Node, role: Leader): void {
  const { transfer } = role;
  if (transfer === null || node.now < transfer.deadline) return;
  endTransfer(node, role, false);
  if (transfer.reason === 'removed') stepDown(node, node.term, null);
}

function endTransfer(node: Node, role: Leader, ok: boolean): void {
  if (role.transfer?.reason === 'requested') node.effects.push({ type: 'transferEnded', ok });
  role.transfer = null;
}

/** Whether the member has replied within an election timeout and is not known to be recovering. */
export function isResponsive(node: Node, role: Leader, id: NodeId): boolean {
  if (id === node.id) return true;
  const progress = role.progress.get(id);
  if (progress === undefined || progress.recovering) return false;
  return node.now - progress.lastContact < node.options.electionMs;
}

/** Whether the member is a voter, and remains one after the change in progress. */
function remainsVoter(node: Node, id: NodeId): boolean {
  return node.log.configuration.voters.some((voter) => voter.id === id);
}

/** Whether the member is unhealthy, which means that it should not lead while another member can. */
function isUnhealthy({ unhealthy }: Node, id: NodeId): boolean {
  return unhealthy.has(id);
}

/** Returns how unfit the member is to lead; 0 if it is healthy and current. */
export function penaltyOf(node: Node, id: NodeId): number {
  // A node without a backlog may only have missed the last commit index of a leader that has failed.
  const isLagging = node.lagging.has(id) && (id !== node.id || node.appliedIndex < node.commitIndex);
  return (isLagging ? LAGGING_PENALTY : 0) + (isUnhealthy(node, id) ? UNHEALTHY_PENALTY : 0);
}

/** Returns the responsive voter with the lowest penalty, and among equals the highest match index. */
function bestSuccessor(node: Node, role: Leader): NodeId | null {
  let best: NodeId | null = null;
  let bestPenalty = Infinity;
  let bestMatch = 0;
  for (const [id, { match }] of role.progress) {
    if (!remainsVoter(node, id) || !isResponsive(node, role, id)) continue;
    const penalty = penaltyOf(node, id);
    if (penalty < bestPenalty || (penalty === bestPenalty && match > bestMatch)) {
      best = id;
      bestPenalty = penalty;
      bestMatch = match;
    }
  }
  return best;
}
