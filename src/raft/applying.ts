/**
 * Hands committed, locally durable entries to the state machine, one in each step. So the driver can pause
 * between two entries and serve its event loop, however long the backlog is.
 */
import { announceCommit } from './deferral.ts';
import { isStateObsolete } from './snapshots.ts';
import type { Node } from './state.ts';
import { asIndex, type Entry, type Index, invariant } from './types.ts';

/** Applies the next entry. If it is no longer in memory, as after a restart, it is read from disk first. */
export function applyCommitted(node: Node): void {
  if (node.restoring !== null || node.applyReading !== null || node.isApplyPaused) return;
  const { log, role } = node;
  const to = asIndex(Math.min(node.commitIndex, node.durableIndex, node.applyLimit));
  if (to <= node.appliedIndex || isStateObsolete(node)) return;
  const index = asIndex(node.appliedIndex + 1);
  if (role.name === 'leader' && (role.slowEntries[0] ?? Infinity) <= index) {
    role.slowEntries.shift();
    announceCommit(node, role);
    node.isApplyPaused = true;
    node.effects.push({ type: 'commitAnnounced' });
    return;
  }
  const entry = takeReadEntry(node, index) ?? (index < log.cacheFirst ? null : log.cached(index));
  if (entry === null) return readEntries(node, index, to);
  node.appliedIndex = index;
  node.effects.push({ type: 'apply', entry, hasMore: index < to });
}

function takeReadEntry({ readEntries }: Node, index: Index): Entry | undefined {
  let entry = readEntries.pop();
  // A snapshot may have been restored since they were read.
  while (entry !== undefined && entry.index < index) entry = readEntries.pop();
  return entry;
}

function readEntries(node: Node, from: Index, last: Index): void {
  const id = (node.applyReading = node.nextReadLogId++);
  const to = asIndex(Math.min(last, node.log.cacheFirst - 1));
  node.effects.push({ type: 'readLog', id, from, to, maxBytes: node.limits.applyBytes });
}

export function onLogReadForApply(node: Node, entries: readonly Entry[]): void {
  node.applyReading = null;
  const first: Index | undefined = entries[0]?.index;
  invariant(
    first === node.appliedIndex + 1,
    () => `unexpected entry ${String(first)} read from disk: the applied index is ${node.appliedIndex}`,
  );
  node.readEntries = entries.toReversed();
}

/**
 * Marks an entry that this leader has just proposed, so that its commit is announced before it is applied.
 */
export function onSlowEntry({ role, appliedIndex }: Node, index: Index): void {
  if (role.name === 'leader' && role.progress.size > 0 && index > appliedIndex && index > role.noopIndex)
    role.slowEntries.push(index);
}
