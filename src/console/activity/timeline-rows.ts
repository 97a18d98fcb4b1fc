/** Merges the events of all nodes into the rows of the timeline. */
import type { TimelineEvent, Views } from '../../server/console/views.ts';
import { duration } from '../base/format.ts';

/**
 * Identical events from different nodes within this time share a row, as do the start and end of an outage.
 */
const MERGE_WINDOW_MS = 2000;

type NodeEvent = Views['timeline']['items'][number];
export type TimelineRow = TimelineEvent & { readonly nodes: string[] };

/** A node has learned of a leader, or has lost it. */
interface Change extends NodeEvent {
  readonly leader: string | null;
  readonly term: number;
  /**
   * For a loss: the time until the node knew a leader again, by its own clock; `Infinity` if it still knows
   * none.
   */
  readonly lastedMs: number;
}

/** Returns the rows, newest first. The events of each node must be in the order in which they happened. */
export function rowsOf(events: readonly NodeEvent[]): TimelineRow[] {
  const { changed = [], others = [] } = Object.groupBy(events, (event) =>
    event.kind === 'election' && fieldOf(event, 'term') !== null ? 'changed' : 'others',
  );
  const changes = changed.map((event, at) => ({
    ...event,
    leader: fieldOf(event, 'leader'),
    term: Number(fieldOf(event, 'term')),
    lastedMs: (changed.slice(at + 1).find(({ node }) => node === event.node)?.at ?? Infinity) - event.at,
  }));
  const rows: TimelineRow[] = [];
  for (const event of others.sort((one, other) => one.at - other.at)) {
    // The row of the election reports a successful transfer.
    if (event.kind === 'election' && event.message === 'leadership transferred') continue;
    const same = rows.findLast(
      ({ message, details }) => message === event.message && details === event.details,
    );
    if (same && event.at - same.at < MERGE_WINDOW_MS && !same.nodes.includes(event.node))
      same.nodes.push(event.node);
    else rows.push({ ...event, nodes: [event.node] });
  }
  return [
    ...rows,
    ...Array.from(electionsOf(changes), ([key, group]) =>
      rowsOfOutage(group, typeof key === 'number'),
    ).flat(),
  ]
    .sort((one, other) => one.at - other.at)
    .reverse();
}

function fieldOf({ details }: NodeEvent, name: string): string | null {
  return new RegExp(`(?:^| )${name}=(\\S+)`).exec(details)?.[1] ?? null;
}

/**
 * Groups the changes by the term whose leader they led to, which does not depend on the nodes' clocks. A node
 * that lost its leader and then found it again took part in no election, and gets a group of its own,
 * whose key is the loss. Losses that no leader has followed yet have the key `Infinity`.
 */
function electionsOf(changes: readonly Change[]): Map<number | Change, Change[]> {
  const terms = changes.filter(({ leader }) => leader !== null).map(({ term }) => term);
  const groups = new Map<number | Change, Change[]>();
  for (const own of Map.groupBy(changes, ({ node }) => node).values()) {
    for (const [at, change] of own.entries()) {
      const found = change.leader === null ? at + 1 : at;
      const [before, loss, after] = [own[found - 2], own[found - 1], own[found]];
      let group: number | Change = change.term;
      if (loss?.leader === null && after !== undefined && after.term === before?.term) group = loss;
      else if (change.leader === null) {
        const lostTerm = before?.term ?? Math.min(change.term, (after?.term ?? Infinity) - 1);
        group = Math.min(...terms.filter((term) => term > lostTerm));
      }
      groups.set(group, [...(groups.get(group) ?? []), change]);
    }
  }
  return groups;
}

/**
 * Returns a row for the start of an outage, unless it was brief, and one for its end. Each node has its own
 * duration, because one that was paused or cut off can't tell whether the others had a leader.
 */
function rowsOfOutage(group: readonly Change[], isElection: boolean): TimelineRow[] {
  const losses = group.filter(({ leader }) => leader === null);
  const wins = group.filter(({ leader }) => leader !== null);
  const win = wins.find(({ node, leader }) => node === leader) ?? wins[0];
  const long = losses.filter(({ lastedMs }) => win === undefined || lastedMs >= MERGE_WINDOW_MS);
  const start = long.length === 0 ? [] : [rowOf(long, Math.min(...long.map(({ at }) => at)), 'No leader')];
  if (win === undefined) return start;
  const durations = losses
    .filter(({ lastedMs }) => lastedMs < Infinity)
    .map(
      (loss) =>
        `${duration(Math.max(0, loss.lastedMs) + Number(fieldOf(loss, 'unnoticedMs')))} on ${loss.node}`,
    );
  const outcome = isElection ? `${win.leader} leads` : `${win.node} follows ${win.leader} again`;
  const notes = durations.length === 0 ? [] : [`without a leader for ${durations.join(', ')}`];
  return [...start, rowOf(group, win.at, `${outcome} in term ${win.term}`, notes)];
}

function rowOf(
  changes: readonly Change[],
  at: number,
  message: string,
  notes: readonly string[] = [],
): TimelineRow {
  const losses = changes.filter(({ leader }) => leader === null);
  // Nodes report the same cause with different numbers of milliseconds.
  const causes = Map.groupBy(losses.map(causeOf), (cause) => cause.replace(/\d+ ms/, ''));
  return {
    at,
    kind: 'election',
    level: 'info',
    nodes: [...new Set(changes.map(({ node }) => node))],
    message,
    details: [...Array.from(causes.values(), ([cause]) => cause), ...notes].join(' · '),
  };
}

function causeOf({ message, node }: Change): string {
  return message
    .replace(/^no leader: /, '')
    .replaceAll('this node', node)
    .replaceAll('this process', node);
}
