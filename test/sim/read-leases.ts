/** What `--read-lease` adds to a run of the core or node world: reads, and faults aimed at their lease. */
import type { Node } from '../../src/raft/node.ts';
import { CLOCK_DRIFT_MAX, leaseStateOf } from '../../src/raft/read-lease.ts';
import type { Event, NodeId } from '../../src/raft/types.ts';
import type { Action } from './actions.ts';
import type { Checks } from './checks.ts';
import { LEASE_SCENARIOS, type LeaseScenario } from './coverage.ts';
import { Random } from './random.ts';

/**
 * `bounded`: the clocks keep the lease's assumption, and every read must be linearizable. `frozen`: they also
 * stand still in pauses, so a read that accepts a lease may be stale.
 */
export const LEASE_MODES = ['bounded', 'frozen'] as const;
export type LeaseMode = (typeof LEASE_MODES)[number];

/** The largest value of the setting. */
const LEASE_MS_MAX = 1000;
/** A suspended process gets a read this long before its timers and messages. */
export const FIRST_READ_MS = 0.001;
const READS_PER_ELECTION = 15;
/** Shorter than a round trip. */
const POLL_MS = 0.15;

export type LeaseAction = Extract<
  Action,
  { type: 'read' | 'readLease' | 'suspend' | 'clockRate' | 'transfer' | 'cut' | 'heal' }
>;

interface LeaseCounters {
  count(name: LeaseScenario, by?: number): void;
}

export interface LeaseTarget {
  readonly mode: LeaseMode;
  readonly seed: number;
  readonly electionMs: number;
  readonly nodes: readonly { readonly id: NodeId; readonly leads: boolean; readonly node: Node | null }[];
  readonly coverage: LeaseCounters;
  readonly act: (action: LeaseAction) => void;
  /** Does nothing once the faults have stopped. */
  readonly later: (ms: number, action: () => void) => void;
}

export function startLeaseFaults(target: LeaseTarget): void {
  const { mode, seed, electionMs, nodes, coverage, act, later } = target;
  const random = Random.of(seed, 'read leases');
  const leaders = (): NodeId[] => nodes.filter(({ leads }) => leads).map(({ id }) => id);
  const repeat = (meanMs: number, action: () => void, afterMs = 0): void =>
    later(afterMs, () => {
      action();
      repeat(meanMs, action, meanMs * random.between(0.1, 1.9));
    });
  for (const name of LEASE_SCENARIOS) coverage.count(name, 0);
  repeat(electionMs / READS_PER_ELECTION, () => {
    for (const node of leaders()) act({ type: 'read', node, mayUseLease: random.chance(0.8) });
  });
  repeat(electionMs * random.spread(1, 20), () => {
    const ms = Math.min(LEASE_MS_MAX, Math.round(electionMs * random.spread(0.1, 2)));
    coverage.count('changes of the read lease');
    act({ type: 'readLease', ms: random.chance(0.15) ? 0 : ms });
  });
  if (mode === 'bounded')
    repeat(5 * electionMs, () => {
      for (const { id } of nodes)
        act({ type: 'clockRate', node: id, rate: 1 + CLOCK_DRIFT_MAX * random.pick([0, 1, random.next()]) });
    });
  const calmMs = electionMs * random.spread(1, 15);
  const strike = (): void => {
    const leader = nodes.find(
      ({ node }) => node && leaseStateOf(node, node.now, node.wall) === 'valid',
    )?.node;
    const ms = leader ? replaceUnnoticed(target, random, leader) + calmMs * random.next() : 0;
    later(ms + electionMs / READS_PER_ELECTION, strike);
  };
  strike();
}

/** Has a leader replaced during a round, while it hears nothing of that. Returns how long that lasts. */
function replaceUnnoticed(target: LeaseTarget, random: Random, { id: node, role }: Node): number {
  const { mode, electionMs, nodes, act, later } = target;
  const transfers = random.chance(0.6);
  const suspends = !transfers || random.chance(0.4);
  const ms = electionMs * random.between(1, 4);
  const stops = mode === 'frozen' ? 'both' : random.pick(['none', 'monotonic'] as const);
  const isolate = (pollsLeft: number): void => {
    if (pollsLeft > 0 && role.name === 'leader' && role.transfer?.sent === false)
      return later(POLL_MS, () => isolate(pollsLeft - 1));
    if (suspends) act({ type: 'suspend', node, ms, stops });
    // Without a transfer, the replies to the round have time to arrive. They wait for the end of the pause.
    later(transfers ? 0 : electionMs / 4, () =>
      act({ type: 'cut', from: nodes.map(({ id }) => id), to: [node] }),
    );
  };
  act({ type: 'read', node });
  if (transfers) act({ type: 'transfer', node, to: null });
  later(POLL_MS, () => isolate(electionMs / 2 / POLL_MS));
  const healsAfterMs = ms + electionMs * random.next();
  later(healsAfterMs, () => act({ type: 'heal' }));
  return healsAfterMs;
}

/** Call after each step. */
export function countLeasedRead(
  { coverage, checks }: { readonly coverage: LeaseCounters; readonly checks: Checks },
  node: Node,
  event: Event,
): void {
  if (event.type !== 'read' || event.mayUseLease !== true) return;
  if (leaseStateOf(node, event.now, event.wall ?? node.wall) === 'none') return;
  coverage.count('leased reads');
  if (node.term < checks.latestLeaderTerm) coverage.count('leased reads at a deposed leader');
  if (node.log.configurationIndex > node.commitIndex)
    coverage.count('leased reads during a change of the configuration');
}
