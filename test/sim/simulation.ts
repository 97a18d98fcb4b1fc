/**
 * One simulated run. It has a phase with faults, in which no invariant may be violated, and then a fault-free
 * phase, in which the cluster must serve requests.
 */
import { isVoter } from '../../src/raft/configuration.ts';
import { perform, type TimedAction } from './actions.ts';
import { Cluster, type ClusterOptions } from './cluster.ts';
import type { Coverage } from './coverage.ts';
import type { Mutation } from './disk.ts';
import { check, Failure } from './failure.ts';
import { stopFaults, Nemesis, plan } from './nemesis.ts';
import { catchUpMs } from './quiet.ts';
import type { TraceRecord } from './trace.ts';
import type { LeaseMode } from './read-leases.ts';

/**
 * Time allowed for the cluster to converge after the faults stop, and again for serving requests, as a
 * multiple of the maximum election timeout.
 */
const CONVERGENCE_ELECTIONS = 20;
/** Maximum time that a message is in flight, in election timeouts. */
const MESSAGE_LIFE_ELECTIONS = 10;
/**
 * A recording that ends in a failure is replayed for this long after its last action, in election timeouts.
 */
const AFTERMATH_ELECTIONS = 20;
/** Number of writes that must commit at the end of the run. */
const LAST_WRITES = 3;

/**
 * Separates the end of the faults from the last step. It is shorter than any other delay, because a replay
 * would order a tie differently.
 */
const PHASE_GAP_MS = 0.0001;

export interface RunOptions {
  readonly seed: number;
  /** Number of node steps before the faults stop. */
  readonly steps: number;
  readonly mutation: Mutation | null;
  readonly readLease?: LeaseMode | undefined;
  /** Called with every record of the trace. */
  readonly watch: ((record: TraceRecord) => void) | null;
}

/** A run as data, for {@link replay}. */
export interface Recording {
  readonly options: ClusterOptions;
  /** Ordered by time. */
  readonly actions: readonly TimedAction[];
  /** The time in ms at which the faults stop. Infinite if the run failed before that. */
  readonly faultsStopAt: number;
}

export interface RunResult {
  readonly failure: Failure | null;
  readonly steps: number;
  readonly virtualMs: number;
  readonly coverage: Coverage;
  /** Equal for two runs of the same seed. */
  readonly hash: number;
  /** The end of the trace. */
  readonly records: readonly TraceRecord[];
  readonly recording: Recording;
}

/** Runs the simulation for one seed. */
export function run({ seed, steps, mutation, readLease, watch }: RunOptions): RunResult {
  const { options, profile } = plan(seed, mutation);
  const cluster = new Cluster({ ...options, readLease, watch });
  const nemesis = new Nemesis(cluster, profile);
  let faultsStopAt = Number.POSITIVE_INFINITY;
  const failure = failureOf(() => {
    while (cluster.trace.steps < steps && cluster.schedule.next());
    faultsStopAt = cluster.now + PHASE_GAP_MS;
    cluster.run(PHASE_GAP_MS);
    nemesis.stop();
    mustServe(cluster);
  });
  return resultOf(cluster, failure, {
    options: { ...options, readLease },
    actions: nemesis.actions,
    faultsStopAt,
  });
}

/** Thrown to end a replay at its time limit. */
class TimeIsUp extends Error {}

/**
 * Replays the recorded run. A recording with some actions removed produces a similar run. Stops without a
 * failure at `untilMs`.
 */
export function replay(
  recording: Recording,
  watch: RunOptions['watch'],
  untilMs: number = Number.POSITIVE_INFINITY,
): RunResult {
  const { options, actions, faultsStopAt } = recording;
  const cluster = new Cluster({ ...options, watch });
  const failure = failureOf(() => {
    for (const { at, action } of actions) cluster.schedule.after(at, null, () => perform(cluster, action));
    if (untilMs < Number.POSITIVE_INFINITY)
      cluster.schedule.after(untilMs, null, () => {
        throw new TimeIsUp();
      });
    cluster.run(Math.min(faultsStopAt, (actions.at(-1)?.at ?? 0) + AFTERMATH_ELECTIONS * options.electionMs));
    mustServe(cluster);
  });
  return resultOf(cluster, failure, recording);
}

function failureOf(work: () => void): Failure | null {
  try {
    work();
    return null;
  } catch (error) {
    if (error instanceof Failure) return error;
    if (error instanceof TimeIsUp) return null;
    throw error;
  }
}

function resultOf(cluster: Cluster, failure: Failure | null, recording: Recording): RunResult {
  return {
    failure,
    steps: cluster.trace.steps,
    virtualMs: cluster.now,
    coverage: cluster.coverage,
    hash: cluster.trace.hash >>> 0,
    records: cluster.trace.records(),
    recording,
  };
}

/**
 * Checks liveness (invariant LV): after the faults stop, all nodes converge, new writes commit, reads
 * complete, and no client waits forever.
 */
function mustServe(cluster: Cluster): void {
  stopFaults(cluster);
  const { electionMs } = cluster.options;
  // A delayed TimeoutNow message can still depose a leader.
  cluster.run(electionMs * MESSAGE_LIFE_ELECTIONS);
  const limitMs = 2 * electionMs * CONVERGENCE_ELECTIONS + catchUpMs(cluster);
  cluster.runUntil('one leader, all nodes equal', () => cluster.hasConverged(), limitMs);
  const leader = cluster.leader();
  if (leader === null) throw new Failure('LV', 'no leader after convergence');
  const writes = Array.from({ length: LAST_WRITES }, () => cluster.propose(leader));
  for (const host of cluster.members()) cluster.read(host);
  const outcomes = (): string[] => writes.map((id) => cluster.checks.proposals[id]?.outcome ?? 'open');
  cluster.runUntil('last writes', () => outcomes().every((outcome) => outcome !== 'open'), limitMs);
  check(
    outcomes().every((outcome) => outcome === 'acknowledged'),
    'LV',
    () => `last writes: ${outcomes().join(', ')}`,
  );
  cluster.runUntil('all nodes equal at the end', () => cluster.hasConverged(), limitMs);
  cluster.runUntil(
    'a reply to every client',
    () =>
      cluster.hosts.every(({ proposals, reads, transfers, changes }) => {
        return proposals.size === 0 && reads.size === 0 && transfers === 0 && changes.size === 0;
      }),
    limitMs,
  );
  cluster.runUntil('a healthy leader, if any voter is healthy', () => hasBestLeader(cluster), limitMs);
}

/** Whether the leader is healthy, or no other voter is. */
function hasBestLeader(cluster: Cluster): boolean {
  const leader = cluster.leader();
  if (leader === null) return false;
  const { unhealthy } = cluster;
  const others = cluster.members().filter(({ id }) => isVoter(leader.configuration, id));
  return !unhealthy.has(leader.id) || others.every(({ id }) => unhealthy.has(id));
}
