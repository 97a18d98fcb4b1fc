/**
 * Snapshots in the core (thesis 5). A node's own snapshot lets the log be compacted; a leader's snapshot
 * replaces log and state machine. The driver fetches the file, chunk by chunk. The core decides only whether
 * the file is wanted and when it takes effect:
 *
 *   installSnapshot ─▶ fetchSnapshot ─▶ snapshotFetched ─▶ persist(snapshot)
 *                   ─▶ restoreSnapshot ─▶ snapshotRestored
 */
import { acknowledge, becomeProbe, commitTo, sendAppends } from './replication.ts';
import { type Leader, type Node, type Progress, send, sendWhenDurable } from './state.ts';
import {
  asIndex,
  type Index,
  type InstallSnapshot,
  type InstallSnapshotReply,
  invariant,
  type NodeId,
  type SnapshotMeta,
} from './types.ts';

/**
 * A member that is catching up may be silent for this many election timeouts before its entries are removed.
 */
const CATCH_UP_SILENCE_ELECTIONS = 10;

/** Frees space for the new snapshot: the entries before the previous one would be removed after it anyway. */
export function onSnapshotStarted(node: Node): void {
  node.compactTo = asIndex(Math.min(node.log.snapshot?.index ?? 0, node.appliedIndex));
  compactUnneeded(node);
}

export function onSnapshotSaved(node: Node, snapshot: SnapshotMeta, compactTo: Index): void {
  if (snapshot.index <= (node.log.snapshot?.index ?? 0)) return;
  invariant(
    snapshot.index <= node.appliedIndex,
    () => `the snapshot at index ${snapshot.index} is ahead of the applied index ${node.appliedIndex}`,
  );
  node.log.snapshot = snapshot;
  node.compactTo = asIndex(Math.min(compactTo, snapshot.index));
  if (node.role.name === 'leader') {
    for (const progress of node.role.progress.values()) {
      const position = positionOf(progress);
      const lag = node.log.lastIndex - position;
      const replays = progress.state.name !== 'snapshot' && position < node.compactTo;
      // The log that is kept for a member that does not gain on the leader would grow without a bound.
      progress.isFallingBehind = replays && lag >= progress.lagAtSnapshot;
      progress.lagAtSnapshot = replays ? lag : Infinity;
    }
  }
  compactUnneeded(node);
}

/**
 * Compacts the log up to `compactTo`, except for the entries of members that are catching up. These would
 * otherwise have to start over with another snapshot. Every tick removes what they no longer need.
 */
export function compactUnneeded(node: Node): void {
  if (node.compactTo <= node.log.compacted.index) return;
  let to = Math.min(node.compactTo, node.durableIndex);
  if (node.role.name === 'leader')
    for (const progress of node.role.progress.values())
      if (isCatchingUp(node, progress)) to = Math.min(to, positionOf(progress));
  compact(node, to);
}

/** Returns the index after which the member needs the log. */
function positionOf({ state, match, next }: Progress): number {
  if (state.name === 'snapshot') return state.snapshot.index;
  return state.name === 'probe' ? next - 1 : match;
}

/** An unresponsive member does not count: it may never return, and the log would pile up meanwhile. */
function isCatchingUp(node: Node, { state, lastContact, isFallingBehind }: Progress): boolean {
  if (isFallingBehind) return false;
  const isReceiving = state.name === 'snapshot' ? state.fetching : state.name === 'replicate';
  return node.now - lastContact < node.options.electionMs * (isReceiving ? CATCH_UP_SILENCE_ELECTIONS : 1);
}

/**
 * Whether the leader's snapshot is about to replace the state, so that work on that state would be wasted.
 */
export function isStateObsolete({ fetching, leader, log }: Node): boolean {
  return fetching !== null && fetching.from === leader && fetching.snapshot.index > log.lastIndex;
}

export function onReleaseLog(node: Node): void {
  compact(node, Math.min(node.log.snapshot?.index ?? 0, node.appliedIndex, node.durableIndex));
}

function compact(node: Node, to: number): void {
  if (to <= node.log.compacted.index) return;
  node.log.compact(asIndex(to));
  node.effects.push({ type: 'compact', to: asIndex(to) });
}

export function onInstallSnapshot(node: Node, from: NodeId, { snapshot }: InstallSnapshot): void {
  if (snapshot.index <= node.commitIndex) {
    replyInstalled(node, from, node.commitIndex);
    return;
  }
  const { fetching } = node;
  const inProgress = fetching !== null && fetching.from === from && sameSnapshot(fetching.snapshot, snapshot);
  if (!inProgress) {
    node.fetching = { from, snapshot };
    node.effects.push({ type: 'fetchSnapshot', from, snapshot });
  }
  send(node, from, {
    type: 'installSnapshotReply',
    term: node.term,
    index: snapshot.index,
    status: 'fetching',
  });
}

/**
 * Fetches another member's snapshot to heal this node, which has the entries up to that snapshot but is stuck
 * at one that it can't apply.
 */
export function onHeal(node: Node, from: NodeId, snapshot: SnapshotMeta): void {
  if (node.fetching !== null || !liftsApplyLimit(node, snapshot)) return;
  node.fetching = { from, snapshot };
  node.effects.push({ type: 'fetchSnapshot', from, snapshot });
}

/**
 * Whether the snapshot is past `applyLimit`, the index at which this node has stopped applying, and the log
 * can continue from it.
 */
function liftsApplyLimit(node: Node, { index }: SnapshotMeta): boolean {
  if (node.restoring !== null || index <= Math.max(node.applyLimit, node.appliedIndex)) return false;
  return index <= Math.min(node.commitIndex, node.durableIndex);
}

/** Installs a fetched snapshot. Its content is committed, even if the leader has changed. */
export function onSnapshotFetched(node: Node, from: NodeId, snapshot: SnapshotMeta): void {
  const { fetching } = node;
  if (fetching === null || !sameSnapshot(fetching.snapshot, snapshot)) return;
  node.fetching = null;
  if (snapshot.index > node.commitIndex) {
    if (node.log.termAt(snapshot.index) === snapshot.term) commitTo(node, snapshot.index);
    else replaceLog(node, snapshot);
  }
  if (liftsApplyLimit(node, snapshot)) {
    // The log is kept, because this node has acknowledged the entries after the snapshot.
    node.log.snapshot = snapshot;
    node.applyReading = null;
    node.restoring = { snapshot, durable: true };
  }
  if (from === node.leader) replyInstalled(node, from, node.commitIndex);
}

export function onSnapshotFetchFailed(node: Node, from: NodeId, snapshot: SnapshotMeta): void {
  const { fetching } = node;
  if (fetching === null || !sameSnapshot(fetching.snapshot, snapshot)) return;
  node.fetching = null;
  if (from !== node.leader) return;
  send(node, from, {
    type: 'installSnapshotReply',
    term: node.term,
    index: snapshot.index,
    status: 'failed',
  });
}

function replaceLog(node: Node, snapshot: SnapshotMeta): void {
  const { persist } = node;
  node.log.resetTo(snapshot);
  // The entries of the disk write in flight belong to the old log, so its completion must not count for the
  // new one.
  if (persist.inFlight !== null && persist.inFlight.through > node.commitIndex)
    persist.inFlight.through = node.commitIndex;
  if (node.durableIndex > node.commitIndex) node.durableIndex = node.commitIndex;
  persist.unsavedFrom = asIndex(snapshot.index + 1);
  persist.snapshot = snapshot;
  node.applyReading = null;
  node.restoring = { snapshot, durable: false };
  // The snapshot counts as progress of a recovery from any leader: it holds only committed entries, which are
  // the same in every later leader's log.
  if (node.recovery !== null && snapshot.index > node.recovery.matched)
    node.recovery.matched = snapshot.index;
  commitTo(node, snapshot.index);
}

/**
 * Restores the state machine once the new log is durable. Entries after the snapshot may not be durable yet.
 * Only one restore runs at a time.
 */
export function restoreWhenDurable(node: Node): void {
  const { restoring } = node;
  if (restoring === null || !restoring.durable || node.restoreInFlight !== null) return;
  node.restoreInFlight = restoring.snapshot.index;
  node.effects.push({ type: 'restoreSnapshot', snapshot: restoring.snapshot });
}

export function onSnapshotRestored(node: Node, index: Index): void {
  invariant(
    node.restoreInFlight === index,
    () => `unexpected restore to index ${index}; requested: ${node.restoreInFlight ?? 'nothing'}`,
  );
  node.restoreInFlight = null;
  invariant(
    index > node.appliedIndex,
    () => `a restore to index ${index} does not advance the applied index ${node.appliedIndex}`,
  );
  node.appliedIndex = index;
  // A newer snapshot may have been installed meanwhile: that one is restored next, before any entry is
  // applied.
  if (node.restoring?.snapshot.index === index) node.restoring = null;
}

/** Leader only. Handles a member's reply to a snapshot offer. */
export function onInstallSnapshotReply(
  node: Node,
  role: Leader,
  from: NodeId,
  reply: InstallSnapshotReply,
): void {
  const progress = role.progress.get(from);
  if (progress === undefined) return;
  progress.lastContact = node.now;
  const { state } = progress;
  switch (reply.status) {
    case 'installed':
      acknowledge(node, role, from, progress, reply.index);
      // The log was compacted further meanwhile: start over from the member's match index.
      if (progress.state.name === 'snapshot') becomeProbe(progress, asIndex(progress.match + 1));
      break;
    case 'fetching':
      if (state.name !== 'snapshot' || state.snapshot.index !== reply.index) break;
      state.resendAt = node.now + node.options.electionMs;
      state.fetching = true;
      break;
    case 'failed':
      // Offer it again at the next heartbeat rather than immediately, because the cause may persist (a full
      // disk).
      if (state.name !== 'snapshot' || state.snapshot.index !== reply.index) break;
      state.resendAt = node.now;
      state.fetching = false;
      break;
  }
  sendAppends(node, from, progress);
}

function replyInstalled(node: Node, to: NodeId, index: Index): void {
  sendWhenDurable(node, to, { type: 'installSnapshotReply', term: node.term, index, status: 'installed' });
}

function sameSnapshot(a: SnapshotMeta, b: SnapshotMeta): boolean {
  return a.index === b.index && a.term === b.term && a.checksum === b.checksum && a.bytes === b.bytes;
}
