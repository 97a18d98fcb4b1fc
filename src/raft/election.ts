/**
 * Elections: pre-vote (thesis 9.6), check-quorum and leader stickiness (thesis 6.2 and 4.2.3), always
 * together. A partial set is known to deadlock: without pre-vote a returning node disturbs the cluster,
 * without check-quorum a half-cut leader holds its followers for ever, without stickiness either can be
 * defeated.
 */
import { isVoter, quorumValue, tally } from './configuration.ts';
import { isUpToDate } from './log.ts';
import { becomeLeader, isUnfit, stepDown } from './leadership.ts';
import {
  BYTES_PER_MS_MIN,
  type Leader,
  type Node,
  type Resignation,
  resetElectionDeadline,
  send,
  sendWhenDurable,
  setHardState,
} from './state.ts';
import {
  asTerm,
  type NodeId,
  type PreVoteReply,
  type PreVoteRequest,
  type VoteReply,
  type VoteRequest,
} from './types.ts';

/** Election timeouts without a leader after which an unfit node campaigns although a fit one could. */
const UNFIT_PATIENCE_ELECTIONS = 5;
/** Election timeouts after which a leader steps down whose entries nobody acknowledges. */
export const STALLED_ELECTIONS: number = 5;

/** Asks whether an election could be won, without disturbing anyone. */
export function startPreVote(node: Node): void {
  resetElectionDeadline(node);
  node.leader = null;
  if (!mayCampaign(node)) return;
  const leaderlessMs = node.now - node.leaderContact;
  if (leavesToOthers(node) && leaderlessMs < UNFIT_PATIENCE_ELECTIONS * node.options.electionMs) return;
  // This node's vote for itself would not reach the disk, and its rising term would spoil the others'
  // elections.
  if (isDiskStuck(node)) return;
  node.role = { name: 'preCandidate', votes: new Map([[node.id, true]]) };
  if (tally(node.log.configuration, node.role.votes) === 'won') {
    campaign(node, false);
    return;
  }
  const { lastIndex, lastTerm } = node.log;
  forEachOtherVoter(node, (to) => {
    send(node, to, { type: 'preVoteRequest', term: asTerm(node.term + 1), lastIndex, lastTerm });
  });
}

/**
 * Whether this node is unfit to lead and another voter is fit. The last leader does not count, because it is
 * silent.
 */
function leavesToOthers(node: Node): boolean {
  if (!isUnfit(node, node.id)) return false;
  let left = false;
  forEachOtherVoter(node, (id) => {
    if (id !== node.lastLeader && !isUnfit(node, id)) left = true;
  });
  return left;
}

/**
 * Starts an election. The vote requests leave with the write that makes this node's own vote durable:
 * otherwise a crash could remove a log tail that voters had already compared with their logs.
 */
export function campaign(node: Node, transfer: boolean): void {
  if (!mayCampaign(node)) return;
  node.leader = null;
  setHardState(node, asTerm(node.term + 1), node.id);
  node.role = { name: 'candidate', votes: new Map() };
  beginElection(node);
  const { lastIndex, lastTerm } = node.log;
  forEachOtherVoter(node, (to) => {
    sendWhenDurable(node, to, { type: 'voteRequest', term: node.term, lastIndex, lastTerm, transfer });
  });
}

/** Gives disks and links a whole timeout for an election in which this node campaigns or has voted. */
function beginElection(node: Node): void {
  node.leaderGone = false;
  node.elections += 1;
  resetElectionDeadline(node);
}

/**
 * Whether this node may campaign. A voter may. So may a voter that the latest configuration leaves out, until
 * that configuration is known to be committed: if nobody else has its entry, the others can't be elected
 * against this node's longer log (thesis 4.2.2). The node's own vote does not count then. A recovering node
 * may not campaign, because it can't know what its log lacks.
 *
 * A learner may if it had to refuse a node with an older log. That node holds a promotion of this learner
 * that a later leader has replaced, and may need this vote, while the other voters need that node's. The
 * learner ends the deadlock: as the leader it replaces the promotion there, too, and hands over.
 */
function mayCampaign({ log, id, commitIndex, recovering, term, refusedOlderIn }: Node): boolean {
  if (recovering) return false;
  if (refusedOlderIn === term && log.configuration.learners.some((learner) => learner.id === id)) return true;
  return log.configurationsFrom(commitIndex).some(({ configuration }) => isVoter(configuration, id));
}

/** Counts the candidate's own vote once the vote is on disk. */
export function onHardStateDurable(node: Node): void {
  const { durableHardState, role } = node;
  if (role.name !== 'candidate' || durableHardState.term !== node.term) return;
  if (durableHardState.vote === node.id) countVote(node, node.id, true);
}

export function onPreVoteRequest(node: Node, from: NodeId, request: PreVoteRequest): void {
  const free = request.term > node.term && !node.recovering && !hearsFromLeader(node);
  const granted = free && isUpToDate(node.log, request.lastTerm, request.lastIndex);
  if (free && !granted) node.refusedOlderIn = node.term;
  send(node, from, { type: 'preVoteReply', term: node.term, granted, campaignTerm: request.term });
  if (granted && givesWay(node, from, request)) {
    node.role = { name: 'follower' };
    node.leaderGone = false;
    resetElectionDeadline(node);
  }
}

/**
 * Whether this node lets a rival campaign first after their pre-vote requests crossed. Otherwise both would
 * win their pre-votes and split the votes, on slow links nearly always. With equal logs the lower id goes
 * first.
 */
function givesWay({ role, log, id }: Node, rival: NodeId, request: PreVoteRequest): boolean {
  if (role.name !== 'preCandidate') return false;
  return request.lastIndex !== log.lastIndex || request.lastTerm !== log.lastTerm || rival < id;
}

export function onPreVoteReply(node: Node, from: NodeId, reply: PreVoteReply): void {
  const { role } = node;
  if (role.name !== 'preCandidate' || reply.campaignTerm !== node.term + 1) return;
  role.votes.set(from, reply.granted);
  switch (tally(node.log.configuration, role.votes)) {
    case 'won':
      campaign(node, false);
      break;
    case 'lost':
      node.role = { name: 'follower' };
      break;
    case 'open':
      break;
  }
}

/** Whether to ignore a vote request: there is a leader, and the leader did not ask for the election. */
export function disregardsVoteRequest(node: Node, request: VoteRequest): boolean {
  return request.term > node.term && !request.transfer && hearsFromLeader(node);
}

export function onVoteRequest(node: Node, from: NodeId, request: VoteRequest): void {
  const free = node.vote === null || node.vote === from;
  const granted =
    request.term === node.term &&
    free &&
    !node.recovering &&
    node.role.name === 'follower' &&
    isUpToDate(node.log, request.lastTerm, request.lastIndex);
  if (granted && node.vote === null) {
    setHardState(node, node.term, from);
    beginElection(node);
  }
  sendWhenDurable(node, from, { type: 'voteReply', term: node.term, granted });
}

export function onVoteReply(node: Node, from: NodeId, reply: VoteReply): void {
  countVote(node, from, reply.granted);
}

function countVote(node: Node, from: NodeId, granted: boolean): void {
  const { role } = node;
  if (role.name !== 'candidate') return;
  role.votes.set(from, granted);
  switch (tally(node.log.configuration, role.votes)) {
    case 'won':
      becomeLeader(node);
      break;
    case 'lost':
      stepDown(node, node.term, null);
      break;
    case 'open':
      break;
  }
}

/**
 * Whether a leader was heard from within an election timeout. A leader hears itself until check-quorum makes
 * it step down.
 */
function hearsFromLeader(node: Node): boolean {
  if (node.role.name === 'leader') return true;
  return node.leader !== null && node.now - node.leaderContact < node.options.electionMs;
}

/**
 * Makes a leader step down that can't commit: a quorum has not answered for an election timeout (thesis 6.2),
 * its disk is stuck, or its entries do not arrive.
 */
export function checkQuorum(node: Node): void {
  const { role, options, now } = node;
  if (role.name !== 'leader') return;
  const contact = quorumValue(node.log.configuration, (id) =>
    id === node.id ? now : (role.progress.get(id)?.lastContact ?? Number.NEGATIVE_INFINITY),
  );
  // A leader with a stuck disk must not hold up the cluster while others can lead. A lone voter has no
  // successor.
  const alone = node.log.configuration.voters.length === 1 && node.log.configuration.outgoing.length === 0;
  let reason: Resignation | null = null;
  if (now - Math.max(contact, role.since) >= options.electionMs) reason = 'silence';
  else if (!alone && isDiskStuck(node)) reason = 'disk';
  else if (!alone && isStalled(node, role)) reason = 'stalled';
  if (reason === null) return;
  node.resignation = reason;
  stepDown(node, node.term, null);
}

/**
 * Whether the voters answer this leader but its entries do not arrive: some links lose only large packets.
 * Unfit voters are not taken for stalled, because they would acknowledge nothing to another leader either.
 */
function isStalled(node: Node, role: Leader): boolean {
  const { log, options, unfit, now } = node;
  const since = quorumValue(log.configuration, (id) =>
    unfit.has(id) ? now : (role.progress.get(id)?.waitsSince ?? now),
  );
  return now - since >= STALLED_ELECTIONS * options.electionMs + role.uncommittedBytes / BYTES_PER_MS_MIN;
}

/**
 * Whether the disk write in flight takes too long. A large entry gets more time: it would take as long on the
 * next leader's disk, and stepping down would only make its outcome unknown.
 */
export function isDiskStuck({ persist: { inFlight }, options, now }: Node): boolean {
  if (inFlight === null) return false;
  return now - inFlight.since >= options.electionMs + inFlight.bytes / BYTES_PER_MS_MIN;
}

function forEachOtherVoter(node: Node, visit: (id: NodeId) => void): void {
  const { voters, outgoing } = node.log.configuration;
  for (const { id } of voters) if (id !== node.id) visit(id);
  for (const { id } of outgoing) {
    if (id !== node.id && !voters.some((voter) => voter.id === id)) visit(id);
  }
}
