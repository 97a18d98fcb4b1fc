/**
 * Under load, a leader sends most entries and ReadIndex rounds only to the fastest quorum. The other members
 * get them in batches, which saves them most of their disk writes, and the leader half of its messages.
 *
 * Time is divided into periods of `limits.deferMs`. The first entry of a period goes to all members, as a
 * *race*. The members that have not acknowledged it when a quorum has are *deferred*: further entries are
 * withheld from them until the next period. ReadIndex rounds have their own race, because they need no disk.
 *
 * ```
 *   entry      1  2  3  4  5 │ 6    7  8  9
 *   member a   1  2  3  4  5 │ 6    7  8  9
 *   member b   1             │ 2-6            timer: 7-9
 * ```
 *
 * A member that becomes slow therefore delays requests at most until the timer, and loses the next race.
 * Nothing is withheld if requests or replies take longer than a period. Safety is not affected, because any
 * message may be delayed.
 *
 * A new commit index is deferred too, because under load the next append carries it for free. If none does,
 * the same timer sends it, so that subscribers and blocked clients of other members need no heartbeat.
 */
import { quorumValue } from './configuration.ts';
import { broadcastCommit, lacksOnlyCommit, sendAppends, sendHeartbeat } from './replication.ts';
import type { Leader, Node, Progress, Traffic } from './state.ts';
import type { NodeId } from './types.ts';

/**
 * The timer expires this many periods after the start of a period. Under steady load, the next period starts
 * first, so that the withheld entries and the new race share one append.
 */
const TIMER_PERIODS = 1.5;
/** How long a new commit index waits for an append to carry it, if nothing is withheld. */
export const COMMIT_WAIT_MS: number = 2;
const DECIDED = Number.POSITIVE_INFINITY;

/** Sends the newest entry or ReadIndex round to the members that are not deferred. */
export function broadcastOrDefer(node: Node, role: Leader, traffic: Traffic): void {
  const { deferral } = role;
  const { deferMs } = node.limits;
  if (node.now >= deferral.since + deferMs) {
    // What was withheld of this traffic is sent below.
    for (const { deferred } of role.progress.values()) deferred[traffic] = 'no';
    endDeferral(node, role);
    deferral.since = node.now;
  }
  deferral.races[traffic] ??= traffic === 'entries' ? node.log.lastIndex : role.reads.round;
  let withholds = false;
  for (const [id, progress] of role.progress) {
    if (progress.deferred[traffic] === 'no') {
      if (traffic === 'entries') sendAppends(node, id, progress);
      else sendHeartbeat(node, role, id, progress);
    } else {
      progress.deferred[traffic] = 'withheld';
      withholds = true;
    }
  }
  if (traffic === 'entries' && deferral.timer === 'commit') deferral.timer = 'none';
  if (!withholds || deferral.timer === 'withheld') return;
  deferral.timer = 'withheld';
  node.effects.push({ type: 'deferralTimer', ms: deferral.since + TIMER_PERIODS * deferMs - node.now });
}

/** Call after every event. Starts the timer if a member lacks the commit index. */
export function deferCommit(node: Node, { deferral, progress: members }: Leader): void {
  if (deferral.timer !== 'none' || node.limits.deferMs === 0) return;
  for (const progress of members.values()) {
    if (!lacksOnlyCommit(node, progress)) continue;
    deferral.timer = 'commit';
    node.effects.push({ type: 'deferralTimer', ms: COMMIT_WAIT_MS });
    return;
  }
}

/** Timers are not cancelled, so one may expire when nothing waits for it any more. */
export function onDeferralExpired(node: Node, role: Leader): void {
  if (role.deferral.timer !== 'none') announceCommit(node, role);
}

/** Leader only. Sends all members what they need to apply the committed entries. */
export function announceCommit(node: Node, role: Leader): void {
  endDeferral(node, role);
  broadcastCommit(node, role);
}

/** Call after a reply. Once a quorum has won the race, defers the other members. */
export function decideRace(node: Node, role: Leader, traffic: Traffic): void {
  const { races } = role.deferral;
  const goal = races[traffic];
  if (goal === null || goal === DECIDED) return;
  const reached = (progress?: Progress): number =>
    (traffic === 'entries' ? progress?.match : progress?.round) ?? 0;
  const { configuration, lastIndex } = node.log;
  const byQuorum = quorumValue(configuration, (id) =>
    id === node.id ? goal : reached(role.progress.get(id)),
  );
  if (byQuorum < goal) return;
  races[traffic] = DECIDED;
  for (const progress of role.progress.values()) {
    // A member that is catching up must not be slowed down.
    const isCurrent = traffic === 'rounds' || progress.next > lastIndex;
    if (reached(progress) < goal && isCurrent && node.now >= progress.exemptUntil)
      progress.deferred[traffic] = 'yes';
  }
}

/** Ends the period, and sends everything that was withheld. */
export function endDeferral(node: Node, role: Leader): void {
  const { deferral } = role;
  deferral.since = Number.NEGATIVE_INFINITY;
  deferral.timer = 'none';
  deferral.races.entries = deferral.races.rounds = null;
  for (const [id, progress] of role.progress) release(node, role, id, progress);
}

/** Stops deferring a member for an election timeout, because clients wait for it. `null`: all members. */
export function exemptFromDeferral(node: Node, role: Leader, member: NodeId | null): void {
  for (const [id, progress] of role.progress) {
    if (member !== null && id !== member) continue;
    progress.exemptUntil = node.now + node.options.electionMs;
    release(node, role, id, progress);
  }
}

function release(node: Node, role: Leader, id: NodeId, progress: Progress): void {
  const { deferred } = progress;
  const { entries, rounds } = deferred;
  deferred.entries = deferred.rounds = 'no';
  if (entries === 'withheld') sendAppends(node, id, progress);
  if (rounds === 'withheld') sendHeartbeat(node, role, id, progress);
}
