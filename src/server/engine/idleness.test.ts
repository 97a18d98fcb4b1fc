import { beforeEach, expect, test } from 'vitest';
import type { Node } from '../../raft/state.ts';
import { systemClock } from '../clock.ts';
import { Idleness } from './idleness.ts';

const newNode = () => ({
  now: 0,
  term: 1,
  appliedIndex: 5,
  log: { lastIndex: 5 },
  leader: 'n1' as string | null,
  persist: { inFlight: null as object | null },
  unhealthy: new Set<string>(),
  lagging: new Set<string>(),
  options: { electionMs: 1000 },
});
let node: ReturnType<typeof newNode>;
let idleness: Idleness;
let workedMs: number;

function isIdleAfter(ms: number): boolean {
  node.now += ms;
  return idleness.isIdle();
}

beforeEach(() => {
  node = newNode();
  workedMs = 0;
  const clock = { ...systemClock, monotonic: () => node.now, waited: () => node.now - workedMs };
  idleness = new Idleness(node as unknown as Node, clock);
  isIdleAfter(0);
  isIdleAfter(4000);
});

test.each<[string, () => unknown]>([
  ['a new term', () => (node.term += 1)],
  ['an applied entry', () => (node.appliedIndex = node.log.lastIndex = 6)],
  ['a reported change', () => idleness.changed()],
])('after %s, a node is idle only when every limit on lag has passed', (_, change) => {
  change();
  expect([0, 3999, 1].map(isIdleAfter)).toEqual([false, false, true]);
});

test.each<[string, () => unknown]>([
  ['an unapplied entry', () => (node.log.lastIndex = 6)],
  ['a write in flight', () => (node.persist.inFlight = {})],
  ['no leader', () => (node.leader = null)],
  ['an unhealthy member', () => node.unhealthy.add('n2')],
  ['a lagging member', () => node.lagging.add('n2')],
])('a node with %s is never idle', (_, change) => {
  change();
  expect([0, 60_000].map(isIdleAfter)).toEqual([false, false]);
});

test('work that is not logged interrupts idleness while it lasts', () => {
  workedMs += 20;
  idleness.sampleLoad();
  expect(isIdleAfter(100)).toBe(false);
  idleness.sampleLoad();
  expect(isIdleAfter(100)).toBe(true);
});
