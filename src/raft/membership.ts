/**
 * Membership changes (thesis 4). Only one change is in progress at a time. Each is a configuration entry,
 * which takes effect as soon as it is appended. Adding or removing a learner, or changing a URL, takes one
 * entry. Every change of the voters, even of a single one, goes through joint consensus (thesis 4.3):
 *
 * ```
 *   voters a b c ──▶ voters a b d, outgoing a b c ──▶ voters a b d, removed + c
 *                    both majorities decide           appended when the joint entry is committed
 * ```
 *
 * The log alone shows whether a change is in progress: there is an uncommitted configuration, or one with
 * `outgoing` voters. So a new leader finishes a change that its predecessor started. Only the id of the
 * pending request is local to the leader.
 *
 * - A joining node is a learner first. With `promote` the leader makes the learner a voter once it has caught
 *   up.
 * - A removed leader keeps leading, without counting itself, until the last entry of the change is committed.
 *   Then it transfers leadership.
 * - A removed follower is not sent the last entry. Until that entry is committed, the follower may be needed
 *   as an outgoing voter, and is more useful in that role without the entry. Afterwards every member's
 *   transport notifies the follower that it was removed.
 */
import { encodeConfiguration, isValidId, membersOf, has } from './configuration.ts';
import { freshProgress, isResponsive, leave } from './leadership.ts';
import { entryBytes } from './log.ts';
import { appendOwn, broadcastAppends } from './replication.ts';
import type { Leader, Node } from './state.ts';
import {
  type Configuration,
  EntryType,
  type Learner,
  type Member,
  type MembershipChange,
  type MembershipRejection,
  type NodeId,
} from './types.ts';

/** More voters slow down every write and add little safety: five survive two failures, nine survive four. */
export const VOTERS_MAX = 9;
/** Maximum number of learners. Each one takes as much of the leader's bandwidth as a voter. */
export const LEARNERS_MAX = 9;
/**
 * Limit on current and former members combined. Every configuration entry and snapshot lists them all, at 64
 * bytes each.
 */
export const IDS_MAX = 4096;
/** Maximum length of a member's URL, in characters. */
export const URL_MAX = 256;

/** Printable ASCII only, because the URL is sent in an HTTP header. */
const URL_SHAPE = /^https?:\/\/[\x21-\x2e\x30-\x7e]+\/?$/;
const INCARNATION_SHAPE = /^[0-9A-Za-z]{1,64}$/;

/** The configuration to append, or why nothing is appended. */
type Plan =
  | { readonly type: 'append'; readonly configuration: Configuration }
  /** The configuration already is as requested. */
  | { readonly type: 'unchanged' }
  | { readonly type: 'reject'; readonly reason: MembershipRejection; readonly message: string };

const UNCHANGED: Plan = { type: 'unchanged' };

// --- Requests ----------------------------------------------------------------------------------------------

export function onChangeMembership(node: Node, id: number, change: MembershipChange): void {
  const { role } = node;
  const plan =
    role.name === 'leader' ? (rejectIfBusy(node, role) ?? planOf(node, role, change)) : notLeading(node);
  switch (plan.type) {
    case 'reject':
      node.effects.push({ type: 'membershipRejected', id, reason: plan.reason, message: plan.message });
      break;
    case 'unchanged':
      node.effects.push({ type: 'membershipChanged', id, configuration: node.log.configuration });
      break;
    case 'append':
      if (role.name !== 'leader') break;
      role.membershipRequest = id;
      append(node, role, plan.configuration);
      break;
  }
}

function notLeading({ id, leader }: Node): Plan {
  const where = leader === null ? 'there is no leader at the moment; retry' : `send the request to ${leader}`;
  return reject('notLeader', `${id} is not the leader: ${where}`);
}

/** Returns a rejection if the membership can't change right now, or `null`. */
function rejectIfBusy(node: Node, role: Leader): Plan | null {
  const { log, commitIndex } = node;
  // Unlike single-server changes, joint consensus does not need this check for safety, because every change
  // needs a majority of the old voters. But a leader that has committed nothing may be unable to commit, and
  // a change can't be undone.
  if (commitIndex < role.noopIndex)
    return reject('notReady', `${node.id} has just been elected and has committed nothing yet; retry`);
  if (log.configurationIndex > commitIndex) {
    return reject(
      'pending',
      `another change is in progress (entry ${log.configurationIndex}); retry when it is done`,
    );
  }
  if (role.transfer !== null)
    return reject(
      'pending',
      `${node.id} is transferring leadership to ${role.transfer.to}; retry on the new leader`,
    );
  return null;
}

function planOf(node: Node, role: Leader, change: MembershipChange): Plan {
  const { configuration } = node.log;
  switch (change.type) {
    case 'addLearner':
      return planLearner(configuration, change.learner);
    case 'promote':
      return planPromotion(node, role, change.id, change.replaces);
    case 'remove':
      return planRemoval(node, role, change.id);
    case 'setUrl':
      return planUrl(configuration, change.id, change.url);
  }
}

function planLearner(configuration: Configuration, learner: Learner): Plan {
  const { id, incarnation, promote, replaces } = learner;
  const { voters, learners, removed } = configuration;
  const known = memberOf(configuration, id);
  if (known !== undefined) {
    if (known.incarnation === incarnation) return UNCHANGED;
    return reject(
      'invalid',
      `${id} is a member with another data directory (${known.incarnation}, this one is ${incarnation}); if the old ` +
        `directory is lost, start this node under a new id with --replace ${id}`,
    );
  }
  if (removed.includes(id))
    return reject(
      'invalid',
      `${id} was removed from this cluster, and an id is never reused; choose another`,
    );
  if (!isValidId(id))
    return reject(
      'invalid',
      `"${id}" is not a valid node id; use 1 to 64 letters, digits, dots, dashes or underscores`,
    );
  if (!INCARNATION_SHAPE.test(incarnation))
    return reject(
      'invalid',
      `"${incarnation}" is not a valid data directory incarnation; join with kvorum serve --join`,
    );
  if (learners.length >= LEARNERS_MAX)
    return reject(
      'invalid',
      `there are ${learners.length} learners, which is the maximum; promote or remove one first`,
    );
  if (membersOf(configuration).length + removed.length >= IDS_MAX)
    return reject(
      'invalid',
      `${IDS_MAX} ids have been used, which is the maximum; move the data into a new cluster`,
    );
  const rejection = checkUrl(configuration, learner) ?? checkReplaced(configuration, id, replaces);
  if (rejection !== null) return rejection;
  if (replaces !== null && !promote)
    return reject('invalid', `${id} can replace ${replaces} only as a voter; request its promotion too`);
  const rival = learners.find((other) => other.replaces !== null && other.replaces === replaces);
  if (rival !== undefined)
    return reject('invalid', `${rival.id} is already replacing ${rival.replaces}; remove ${rival.id} first`);
  const voting = voters.length + learners.filter((other) => other.promote && other.replaces === null).length;
  if (promote && replaces === null && voting >= VOTERS_MAX) return tooManyVoters(id);
  return appending({ ...configuration, learners: [...learners, learner] });
}

function planPromotion(node: Node, role: Leader, id: NodeId, replaces: NodeId | null): Plan {
  const { configuration } = node.log;
  const { voters, learners } = configuration;
  if (has(voters, id)) return UNCHANGED;
  const learner = learners.find((one) => one.id === id);
  if (learner === undefined) return unknownMember(configuration, id, 'learner');
  const rejection = checkReplaced(configuration, id, replaces);
  if (rejection !== null) return rejection;
  const member: Member = { id, url: learner.url, incarnation: learner.incarnation };
  const next = [...voters.filter((voter) => voter.id !== replaces), member];
  if (next.length > VOTERS_MAX) return tooManyVoters(id);
  if (node.undersized.has(id))
    return reject('notReady', `${id} has less memory, and has not shown that the data fits; retry later`);
  if (!hasCaughtUp(node, role, id)) {
    const match = role.progress.get(id)?.match ?? 0;
    return reject(
      'notReady',
      `${id} has not caught up: it has the log up to ${match} of ${node.log.lastIndex}; retry later`,
    );
  }
  return checkVoters(node, role, next) ?? appending(jointConfiguration(configuration, next));
}

function planRemoval(node: Node, role: Leader, id: NodeId): Plan {
  const { configuration } = node.log;
  const { voters, learners, removed } = configuration;
  if (removed.includes(id)) return UNCHANGED;
  if (has(learners, id)) {
    const rest = learners.filter((learner) => learner.id !== id);
    return appending({ ...configuration, learners: rest, removed: [...removed, id] });
  }
  if (!has(voters, id)) return unknownMember(configuration, id, 'member');
  const next = voters.filter((voter) => voter.id !== id);
  if (next.length === 0)
    return reject(
      'invalid',
      `${id} is the last voter, and a cluster needs at least one; promote another node first`,
    );
  return checkVoters(node, role, next) ?? appending(jointConfiguration(configuration, next));
}

function planUrl(configuration: Configuration, id: NodeId, url: string): Plan {
  const member = memberOf(configuration, id);
  if (member === undefined) return unknownMember(configuration, id, 'member');
  if (member.url === url) return UNCHANGED;
  const replaces = configuration.learners.find((learner) => learner.id === id)?.replaces ?? null;
  const rejection = checkUrl(configuration, { id, url, replaces });
  if (rejection !== null) return rejection;
  const moved = <T extends Member>(one: T): T => (one.id === id ? { ...one, url } : one);
  const { voters, learners } = configuration;
  return appending({ ...configuration, voters: voters.map(moved), learners: learners.map(moved) });
}

// --- Checks ------------------------------------------------------------------------------------------------

/**
 * Validates a member's URL. The URL of the voter being replaced may be reused, because the new node often
 * runs on the same machine.
 */
function checkUrl(
  configuration: Configuration,
  { id, url, replaces }: Pick<Learner, 'id' | 'url' | 'replaces'>,
): Plan | null {
  if (url.length > URL_MAX || !URL_SHAPE.test(url) || !URL.canParse(url))
    return reject(
      'invalid',
      `"${url.slice(0, URL_MAX)}" is not a valid node URL; specify one like http://10.0.0.4:7001`,
    );
  const other = membersOf(configuration).find(
    (member) => member.url === url && member.id !== id && member.id !== replaces,
  );
  if (other === undefined) return null;
  return reject(
    'invalid',
    `${url} is the address of ${other.id}; give ${id} its own, or change that of ${other.id} first`,
  );
}

function checkReplaced(configuration: Configuration, id: NodeId, replaces: NodeId | null): Plan | null {
  if (replaces === null || has(configuration.voters, replaces)) return null;
  const voters = configuration.voters.map((voter) => voter.id).join(', ');
  return reject('invalid', `${id} can't replace ${replaces}, which is not a voter; the voters are ${voters}`);
}

/**
 * Requires that a majority of the new voters is responsive, because a change can't be undone once it has
 * started.
 */
function checkVoters(node: Node, role: Leader, voters: readonly Member[]): Plan | null {
  const silent = voters.filter(({ id }) => !isResponsive(node, role, id)).map(({ id }) => id);
  if ((voters.length - silent.length) * 2 > voters.length) return null;
  return reject(
    'unsafe',
    `of the ${voters.length} voters after the change, ${silent.join(', ')} can't vote or did not respond within ` +
      `${node.options.electionMs} ms, which leaves no majority; bring them back, or remove them first`,
  );
}

function tooManyVoters(id: NodeId): Plan {
  return reject(
    'invalid',
    `${id} would be voter ${VOTERS_MAX + 1}, but the maximum is ${VOTERS_MAX}; let it replace a voter, or remove one first`,
  );
}

function unknownMember(configuration: Configuration, id: NodeId, what: 'member' | 'learner'): Plan {
  const all = what === 'member' ? membersOf(configuration) : configuration.learners;
  const names = all.map((member) => member.id).join(', ');
  return reject(
    'invalid',
    `${id} is not a ${what}; ${names === '' ? 'there are none' : `the ${what}s are ${names}`}`,
  );
}

// --- Executing a change ------------------------------------------------------------------------------------

/** Leader only, after every event. Takes the next step of a change that the commit index allows. */
export function advanceMembership(node: Node, role: Leader): void {
  const { log, commitIndex } = node;
  if (log.configurationIndex > commitIndex) return;
  const { configuration } = log;
  if (configuration.outgoing.length > 0) {
    append(node, role, finalConfiguration(configuration));
    return;
  }
  if (role.membershipRequest !== null) {
    node.effects.push({ type: 'membershipChanged', id: role.membershipRequest, configuration });
    role.membershipRequest = null;
  }
  // A leader that is not a voter gives up leadership. If it is a learner that was elected to break a deadlock
  // (see `mayCampaign`), it first keeps leading until a majority has its log.
  if (!has(configuration.voters, node.id) && commitIndex >= role.noopIndex) leave(node, role);
}

/**
 * Leader only, on every tick. Samples the last log index, and promotes a learner with `promote` that has
 * caught up.
 */
export function promoteLearners(node: Node, role: Leader): void {
  const { lastIndexSamples, noopIndex } = role;
  if (node.now - lastIndexSamples.at >= node.options.electionMs / 2) {
    lastIndexSamples.earlier = lastIndexSamples.latest;
    lastIndexSamples.latest = node.log.lastIndex;
    lastIndexSamples.at = node.now;
  }
  const waiting = node.log.configuration.learners.filter(({ promote }) => promote);
  if (waiting.length === 0 || node.commitIndex < noopIndex || rejectIfBusy(node, role) !== null) return;
  for (const { id, replaces } of waiting) {
    // The voter to be replaced may have been removed meanwhile.
    const voter = replaces !== null && has(node.log.configuration.voters, replaces) ? replaces : null;
    const plan = planPromotion(node, role, id, voter);
    if (plan.type !== 'append') continue;
    append(node, role, plan.configuration);
    return;
  }
}

/**
 * Whether a learner has caught up: it is responsive, and has every entry that was in the log between half an
 * election timeout and a whole one ago. So if it is needed for a quorum immediately, the wait is short
 * (thesis 4.2.1). The threshold trails the end of the log, so that steady load does not exclude a learner
 * that keeps up.
 */
function hasCaughtUp(node: Node, role: Leader, id: NodeId): boolean {
  return isResponsive(node, role, id) && (role.progress.get(id)?.match ?? 0) >= role.lastIndexSamples.earlier;
}

/** Leader only, on every tick. The setting is current only once the entries of earlier terms are applied. */
export function configureReadLease(node: Node, role: Leader, readLeaseMs: number): void {
  const { configuration } = node.log;
  if (readLeaseMs === (configuration.readLeaseMs ?? 0) || node.appliedIndex < role.noopIndex) return;
  if (rejectIfBusy(node, role) === null) append(node, role, { ...configuration, readLeaseMs });
}

function append(node: Node, role: Leader, configuration: Configuration): void {
  const entry = appendOwn(node, EntryType.configuration, encodeConfiguration(configuration));
  role.uncommittedBytes += entryBytes(entry);
  const members = new Set(membersOf(configuration).map(({ id }) => id));
  for (const id of role.progress.keys()) if (!members.has(id)) role.progress.delete(id);
  for (const id of members) {
    if (id !== node.id && !role.progress.has(id)) role.progress.set(id, freshProgress(node));
  }
  broadcastAppends(node, role);
}

/**
 * Returns the joint configuration between the current voters and `next`, which requires a majority of both.
 */
function jointConfiguration(
  { voters, learners, ...rest }: Configuration,
  next: readonly Member[],
): Configuration {
  return {
    ...rest,
    voters: next,
    outgoing: voters,
    learners: learners.filter(({ id }) => !has(next, id)),
  };
}

/** Returns the final configuration that follows a joint one. */
function finalConfiguration({ voters, outgoing, learners, removed, ...rest }: Configuration): Configuration {
  const left = outgoing.filter(({ id }) => !has(voters, id)).map(({ id }) => id);
  return {
    ...rest,
    voters,
    outgoing: [],
    // If the voter that a learner was to replace has left, the learner no longer replaces any voter.
    learners: learners.map((one) =>
      left.some((id) => id === one.replaces) ? { ...one, replaces: null } : one,
    ),
    removed: [...removed, ...left],
  };
}

function appending(configuration: Configuration): Plan {
  return { type: 'append', configuration };
}

function reject(reason: MembershipRejection, message: string): Plan {
  return { type: 'reject', reason, message };
}

function memberOf(configuration: Configuration, id: NodeId): Member | undefined {
  return membersOf(configuration).find((member) => member.id === id);
}
