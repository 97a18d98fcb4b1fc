/** Slow entries on an otherwise healthy cluster, and leaders that fail during or after one. */
import { expect, test } from 'vitest';
import { BUSY_ELECTIONS_MAX, GRACE_ELECTIONS_MAX } from '../../src/raft/busy.ts';
import { perform } from './actions.ts';
import { CALM, Cluster, type Host, SLOWNESS_MAX } from './cluster.ts';

const { electionMs } = CALM;
const SEEDS = Array.from({ length: 10 }, (_, at) => at + 1);
/** The longest election timeout, and time for the votes. */
const FAILOVER_MS = 2.2 * electionMs;

function started(seed: number, voters = 3): { cluster: Cluster; leader: Host; term: number } {
  const cluster = new Cluster({ ...CALM, seed, voters, limits: { deferMs: 5 } });
  cluster.runUntil('a leader', () => cluster.hasConverged(), 20 * electionMs);
  const leader = cluster.leader()!;
  return { cluster, leader, term: leader.node!.term };
}

const terms = (cluster: Cluster): number[] => [...new Set(cluster.hosts.map(({ node }) => node!.term))];
const isIdle = (cluster: Cluster): boolean => cluster.hosts.every(({ running }) => running === null);

function awaitSuccessor(cluster: Cluster, leader: Host, withinMs: number): void {
  const hasSuccessor = () => cluster.hosts.some((host) => host !== leader && host.leads);
  cluster.runUntil('a new leader', hasSuccessor, withinMs);
}

test.each([
  ['that the leader expects', true, true],
  ['that the leader does not expect', false, true],
  ['during which no message can be sent', true, false],
])('a slow entry %s causes no election', (_, isExpected, sendsWhileBusy) => {
  for (const seed of SEEDS)
    for (const ms of [0.3, 1.5, 4, 12, 20].map((elections) => elections * electionMs)) {
      const { cluster, leader, term } = started(seed, seed % 2 === 0 ? 3 : 5);
      for (const host of cluster.hosts) host.sendsWhileBusy = sendsWhileBusy;
      cluster.propose(leader, 0, { ms, isExpected });
      const preVotes = cluster.coverage.counts.get('pre-votes');
      cluster.run(2 * SLOWNESS_MAX * ms + 3 * electionMs);
      expect([seed, ms, terms(cluster), leader.leads]).toEqual([seed, ms, [term], true]);
      expect(cluster.coverage.counts.get('pre-votes')).toBe(preVotes);
      expect(cluster.hasConverged()).toBe(true);
    }
});

test('a deferred follower runs an unexpectedly slow entry together with the others', () => {
  for (const seed of SEEDS) {
    const { cluster, leader } = started(seed, 5);
    for (const host of cluster.hosts.filter((host) => host !== leader).slice(2)) host.stallMs = 20;
    cluster.propose(leader, 0, { ms: 4 * electionMs, isExpected: false });
    cluster.run(electionMs / 2);
    expect(cluster.hosts.filter(({ running }) => running === null)).toEqual([]);
  }
});

test('a follower that does not run the slow entry wins no votes', () => {
  for (const seed of SEEDS) {
    const { cluster, leader, term } = started(seed);
    const [first, second] = cluster.hosts.filter((host) => host !== leader) as [Host, Host];
    cluster.runSlowly(leader, (BUSY_ELECTIONS_MAX + 8) * electionMs, true, false);
    cluster.runSlowly(first, (BUSY_ELECTIONS_MAX + 4) * electionMs, true, false);
    cluster.run(40 * electionMs);
    expect([terms(cluster), second.node!.leader]).toEqual([[term], leader.id]);
  }
});

test('writes that are in flight during a slow entry are acknowledged', () => {
  for (const seed of SEEDS) {
    const { cluster, leader, term } = started(seed);
    cluster.propose(leader, 0, { ms: 8 * electionMs, isExpected: true });
    cluster.runUntil('the commit', () => leader.node!.isApplyPaused, electionMs);
    // The disks finish, but only after the nodes have become busy.
    for (const host of cluster.hosts) host.stallMs = 20 * electionMs * (host === leader ? 0.4 : 0.1);
    const write = cluster.propose(leader);
    cluster.run(40 * electionMs);
    expect([cluster.checks.proposals[write]!.outcome, terms(cluster)]).toEqual(['acknowledged', [term]]);
  }
});

test('a leader that is busy alone with a read keeps its followers for a while', () => {
  for (const seed of SEEDS) {
    const { cluster, leader, term } = started(seed);
    cluster.runSlowly(leader, (BUSY_ELECTIONS_MAX + 0.7) * electionMs, false, false);
    cluster.run((BUSY_ELECTIONS_MAX + 10) * electionMs);
    expect([terms(cluster), leader.leads]).toEqual([[term], true]);
  }
});

test.each(['the leader', 'all followers', 'all members'])(
  'a read of any length within its step limit at %s causes no election, and fails no write',
  (where) => {
    for (const seed of SEEDS.slice(0, 3)) {
      const { cluster, leader, term } = started(seed);
      const preVotes = cluster.coverage.counts.get('pre-votes');
      const write = cluster.propose(leader);
      for (const host of cluster.hosts)
        if (where !== (host === leader ? 'all followers' : 'the leader'))
          cluster.runSlowly(host, 3 * GRACE_ELECTIONS_MAX * electionMs, false);
      cluster.run(4 * GRACE_ELECTIONS_MAX * electionMs);
      expect([cluster.checks.proposals[write]!.outcome, terms(cluster)]).toEqual(['acknowledged', [term]]);
      expect(cluster.coverage.counts.get('pre-votes')).toBe(preVotes);
    }
  },
);

test('a leader that freezes during a long read is replaced as fast as ever', () => {
  for (const seed of SEEDS.slice(0, 3)) {
    const { cluster, leader } = started(seed);
    cluster.runSlowly(leader, 100 * electionMs, false);
    cluster.run(2 * BUSY_ELECTIONS_MAX * electionMs);
    cluster.pause(leader, 1000 * electionMs);
    awaitSuccessor(cluster, leader, FAILOVER_MS);
  }
});

test('a leader in an endless loop is replaced', () => {
  for (const seed of SEEDS) {
    const { cluster, leader } = started(seed);
    cluster.runSlowly(leader, Infinity);
    awaitSuccessor(cluster, leader, BUSY_ELECTIONS_MAX * electionMs + FAILOVER_MS);
  }
});

test('a leader that freezes during a slow entry is replaced after the grace period, which is limited', () => {
  for (const seed of SEEDS.slice(0, 3))
    for (const ms of [5 * electionMs, 100 * electionMs]) {
      const { cluster, leader } = started(seed);
      cluster.propose(leader, 0, { ms, isExpected: true });
      cluster.run(electionMs / 2);
      cluster.pause(leader, 1000 * electionMs);
      const longestMs = SLOWNESS_MAX * ms;
      const graceMs = Math.min(longestMs, GRACE_ELECTIONS_MAX * electionMs);
      awaitSuccessor(cluster, leader, longestMs + graceMs + FAILOVER_MS);
    }
});

test.each([
  ['freezes', (cluster: Cluster, leader: Host) => cluster.pause(leader, 1000 * electionMs)],
  ['is cut off', (cluster: Cluster, leader: Host) => isolate(cluster, leader)],
])('a leader that %s soon after a slow entry is replaced as fast as ever', (_, fail) => {
  for (const seed of SEEDS) {
    const { cluster, leader } = started(seed);
    cluster.propose(leader, 0, { ms: 10 * electionMs, isExpected: true });
    cluster.run(electionMs);
    cluster.runUntil('the end of the entry', () => isIdle(cluster), 20 * electionMs);
    cluster.run(electionMs);
    fail(cluster, leader);
    awaitSuccessor(cluster, leader, FAILOVER_MS);
    cluster.run(electionMs);
    expect(leader.leads && leader.pausedUntil < cluster.now).toBe(false);
  }
});

test('a leader that crashes during a slow entry is replaced as soon as the entry ends', () => {
  for (const seed of SEEDS) {
    const { cluster, leader } = started(seed);
    cluster.propose(leader, 0, { ms: 10 * electionMs, isExpected: true });
    cluster.run(electionMs);
    cluster.crash(leader);
    cluster.reportDown(leader);
    const isOver = () => cluster.hosts.every((host) => host === leader || host.running === null);
    cluster.runUntil('the end of the entry', isOver, 20 * electionMs);
    awaitSuccessor(cluster, leader, electionMs);
  }
});

test('a backlog of slow entries does not delay the replacement of a frozen leader', () => {
  for (const seed of SEEDS) {
    const { cluster, leader } = started(seed);
    for (let count = 0; count < 300; count++)
      cluster.propose(leader, 0, { ms: CALM.heartbeatMs, isExpected: false });
    const hasAll = () => cluster.hosts.every(({ node }) => node!.commitIndex > 300);
    cluster.runUntil('the commit', hasAll, 5 * electionMs);
    cluster.pause(leader, 1000 * electionMs);
    awaitSuccessor(cluster, leader, 8 * electionMs);
  }
});

function isolate(cluster: Cluster, host: Host): void {
  const others = cluster.hosts.filter((other) => other !== host).map(({ id }) => id);
  perform(cluster, { type: 'cut', from: [host.id], to: others });
  perform(cluster, { type: 'cut', from: others, to: [host.id] });
}
