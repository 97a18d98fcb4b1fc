import { beforeEach, expect, test } from 'vitest';
import { ELECTION_MS, HEARTBEAT_MS, Trio } from '../../raft/testing/trio.ts';
import { asIndex, asNodeId } from '../../raft/types.ts';
import { decodeHealthReport, encodeHealthReport } from '../health/health-report.ts';
import { ApplyLag, freshnessOf } from './apply-lag.ts';

const IDS = ['a', 'b', 'c'].map(asNodeId);
const down = new Set<string>();
let trio: Trio;
/** The view of `a`. */
let lag: ApplyLag;

beforeEach(() => {
  down.clear();
  trio = new Trio();
  lag = new ApplyLag(trio.node('a'), (id) => !down.has(id));
});

/** Lets `ms` pass while `a`, `b` and `c` have applied these indexes, and returns their lags. */
function pass(ms: number, [own = 0, ...others]: readonly number[], overdue?: ApplyLag['overdue']): number[] {
  const node = trio.node('a');
  node.appliedIndex = asIndex(own);
  for (const end = node.now + ms; ; node.now += HEARTBEAT_MS) {
    for (const [at, applied] of others.entries()) {
      const apply = { applied, snapshot: null, stuck: null };
      const bytes = encodeHealthReport({ time: 0, trouble: null, syncMs: 0, apply, overdue });
      lag.onReport(IDS[at + 1]!, decodeHealthReport(bytes)!, node.now);
    }
    lag.update(node.now);
    if (node.now >= end) return IDS.map((id) => lag.msOf(id));
  }
}

test('the lag is the age of the oldest missing entry, also while a member keeps applying', () => {
  pass(1000, [5, 10, 10]);
  expect(pass(1000, [6, 20, 15])).toEqual([2000, 0, 1000]);
  expect(lag.lagging()).toEqual(['a', 'c']);
  expect(pass(0, [10, 20, 20])).toEqual([1000, 0, 0]);
});

test('members that are equally slow have no lag, and idle time does not count', () => {
  expect(pass(60_000, [5, 5, 5])).toEqual([0, 0, 0]);
  expect(pass(HEARTBEAT_MS, [5, 6, 5])).toEqual([HEARTBEAT_MS, 0, HEARTBEAT_MS]);
  expect(lag.lagging()).toEqual([]);
});

test('the age of a report does not count as lag', () => {
  pass(0, [5, 5, 5]);
  expect(pass(500, [9])).toEqual([0, 0, 0]);
});

test('the most advanced of the connected members has no lag', () => {
  pass(1000, [7, 10, 5]);
  down.add('b');
  expect(pass(0, [7])).toEqual([0, 0, 1000]);
  expect(lag.lagging()).toEqual(['b', 'c']);
});

test('a follower that gets heartbeats but no entries is behind its leader', () => {
  trio.node('a').leader = IDS[1]!;
  down.add('b').add('c');
  pass(1000, [5, 5, 5]);
  expect(lag.behindLeaderMs).toBe(0);
  pass(2000, [5, 6, 6]);
  expect(lag.behindLeaderMs).toBe(2000);
});

test('a node that has just started or resumed learns from the first report how far it lags', () => {
  pass(5000, [7, 7, 7]);
  pass(1000, [10, 10, 10]);
  const { overdue } = lag;
  lag = new ApplyLag(trio.node('a'), () => true);
  expect([5, 7, 10].map((own) => pass(0, [own, 10, 10], overdue)[0])).toEqual([3000, 300, 0]);
});

test('a member that has restarted lags from its first report on', () => {
  pass(1000, [10, 10, 10]);
  pass(0, [10, 2, 10]);
  expect(lag.lagging()).toEqual(['b']);
});

test('a leader lags only until it has applied the first entry of its term', () => {
  trio.elect('a');
  expect(pass(1000, [1, 10, 10])).toEqual([1000, 0, 0]);
  expect(pass(1000, [2, 10, 10])).toEqual([0, 0, 0]);
});

test('by default, a node is behind after 3 s and isolated after 12 s', () => {
  expect([2999, 3000, 11_999, 12_000].map((ms) => freshnessOf(ms, ELECTION_MS))).toEqual([
    'current',
    'behind',
    'behind',
    'isolated',
  ]);
});
