/**
 * Fault-free periods. In the one at the end of a run all nodes are up. In those during a run, some may stay
 * down.
 */
import type { NodeId } from '../../src/raft/types.ts';
import { type Cluster, SLOWNESS_MAX } from './cluster.ts';
import { isWithinBound } from './corruption.ts';
import { check } from './failure.ts';

/**
 * Time allowed for an election and for nodes to catch up before a write must be acknowledged, as a multiple
 * of the maximum election timeout.
 */
const SERVING_ELECTIONS = 8;
/** Reading one entry back takes at most as long as this many disk writes. */
const REPLAY_DISK_WRITES = 6;

/** Ends all faults of the network, the disks and the clocks, and all pauses. */
export function clearFaults(cluster: Cluster): void {
  cluster.network.heal();
  cluster.network.weather = cluster.healthyNetwork;
  for (const host of cluster.hosts) {
    host.diskSpeed = cluster.options.hardware.disk;
    host.stallMs = 0;
    host.fullUntil = 0;
    host.pausedUntil = Math.min(host.pausedUntil, host.running?.until ?? cluster.now);
    cluster.setClockRate(host, 1);
  }
}

function servingMs(cluster: Cluster): number {
  const { options } = cluster;
  return 2 * options.electionMs * SERVING_ELECTIONS + catchUpMs(cluster);
}

/** Returns the time in ms that a node may need to fetch and replay the longest log, entry by entry. */
export function catchUpMs({ options, hosts, slowEntries }: Cluster): number {
  const { disk, link } = options.hardware;
  const entries = Math.max(...hosts.map((host) => host.disk.lastIndex)) - options.origin.index;
  let applyMs = 0;
  for (const { ms } of slowEntries.values()) applyMs += ms * SLOWNESS_MAX;
  return entries * (REPLAY_DISK_WRITES * disk.maxMs + 2 * link.maxMs) + applyMs;
}

/** Returns the length of a fault-free period in ms. */
export function quietMs(cluster: Cluster): number {
  return servingMs(cluster) + 3 * cluster.options.electionMs;
}

/**
 * Checks availability (invariant AV): while every majority that may be needed is up and healthy, writes are
 * acknowledged within a bounded time, regardless of which other nodes are down and of the stage of any
 * membership change. The check is cancelled if a fault happens in the meantime. It starts after one election
 * timeout, because until then a leader may consider a lost node alive and start a change that needs it.
 */
export function beginQuiet(cluster: Cluster, down: readonly NodeId[]): void {
  clearFaults(cluster);
  cluster.network.clear();
  for (const host of cluster.hosts) if (!down.includes(host.id)) cluster.restart(host);
  for (const host of cluster.hosts) {
    if (!down.includes(host.id) || !host.isUp) continue;
    cluster.crash(host);
    cluster.reportDown(host);
  }
  const { disturbances } = cluster;
  cluster.schedule.after(cluster.options.electionMs, null, () => {
    if (cluster.disturbances === disturbances && isWithinBound(cluster)) mustServeSoon(cluster);
  });
}

function mustServeSoon(cluster: Cluster): void {
  cluster.coverage.count('quiet times');
  const { disturbances, options } = cluster;
  const beganAt = cluster.now;
  const leastMs = servingMs(cluster);
  const { proposals } = cluster.checks;
  const before = proposals.length;
  // Any write proposed since the period started counts, because on slow hardware clients may send more writes
  // than the cluster can process in time.
  const serves = (): boolean => proposals.slice(before).some(({ outcome }) => outcome === 'acknowledged');
  const probe = (): void => {
    if (cluster.disturbances !== disturbances || serves()) return;
    // Clients have appended more entries in the meantime, which slow disks have to write first.
    const limitMs = Math.min(servingMs(cluster), 2 * leastMs);
    check(cluster.now < beganAt + limitMs, 'AV', () => `no write in ${limitMs} ms. ${cluster.summary()}`);
    const leader = cluster.leader();
    if (leader !== null) cluster.propose(leader);
    cluster.schedule.after(options.electionMs, null, probe);
  };
  probe();
}
