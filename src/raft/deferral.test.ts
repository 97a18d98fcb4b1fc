import { expect, test } from 'vitest';
import { COMMIT_WAIT_MS } from './deferral.ts';
import { DEFAULT_LIMITS } from './state.ts';
import { ELECTION_MS, learnerOf, Trio } from './testing/trio.ts';
import { asNodeId, type Message } from './types.ts';

const { deferMs } = DEFAULT_LIMITS;
const TIMER_MS = 1.5 * deferMs;

/** Returns a cluster led by `a`. Members reply in the order of their names, so the last ones lose races. */
function cluster(names = ['a', 'b', 'c']): Trio {
  const trio = new Trio(names, { deferMs });
  trio.elect('a');
  return trio;
}

/** Proposes `count` entries, one per millisecond. */
function write(trio: Trio, count: number): void {
  for (let at = 0; at < count; at += 1) {
    if (at > 0) trio.passQuietly(1);
    trio.propose('a', 'value');
  }
}

const missing = (trio: Trio, name: string): number =>
  trio.node('a').log.lastIndex - trio.node(name).durableIndex;

function sent(trio: Trio, name: string, type: Message['type']): number {
  return trio.reported('a', 'send').filter(({ to, message }) => to === name && message.type === type).length;
}

test('under load, members outside the fastest quorum get one append per period', () => {
  const trio = cluster(['a', 'b', 'c', 'd', 'e']);
  trio.effects.length = 0;
  write(trio, 10 * deferMs);
  expect(trio.values('a')).toHaveLength(10 * deferMs);
  expect(['b', 'c', 'd', 'e'].map((name) => sent(trio, name, 'append'))).toEqual([50, 50, 10, 10]);
  trio.passQuietly(TIMER_MS);
  expect(trio.values('e')).toHaveLength(10 * deferMs);
});

test('entries that are a period apart go to all members immediately', () => {
  const trio = cluster();
  for (let count = 0; count < 3; count += 1) {
    write(trio, 1);
    expect(missing(trio, 'c')).toBe(0);
    trio.passQuietly(deferMs);
  }
});

test.for([
  { writes: 1, ms: COMMIT_WAIT_MS },
  { writes: 3, ms: TIMER_MS - 2 },
])('followers and learners apply the last of $writes writes after $ms ms', ({ writes, ms }) => {
  const trio = cluster();
  trio.join('d');
  trio.change('a', { type: 'addLearner', learner: learnerOf('d') });
  trio.pass(ELECTION_MS);
  write(trio, writes);
  trio.passQuietly(ms);
  for (const name of ['b', 'c', 'd']) expect(trio.values(name)).toHaveLength(writes);
  trio.effects.length = 0;
  trio.passQuietly(TIMER_MS);
  expect(trio.effects).toEqual([]);
});

test('a member learns of a commit before its own acknowledgement reaches the leader', () => {
  const trio = cluster();
  trio.cut.add('c>a');
  write(trio, 1);
  trio.passQuietly(COMMIT_WAIT_MS);
  expect(trio.values('c')).toHaveLength(1);
});

test('under load, the commit index needs no messages of its own, even if no member is deferred', () => {
  const trio = cluster();
  trio.feed('a', { type: 'replicasAwaited' });
  trio.effects.length = 0;
  write(trio, 50);
  expect(['b', 'c'].map((name) => sent(trio, name, 'append'))).toEqual([50, 50]);
});

test.for([
  { fault: 'is cut off', inject: (trio: Trio) => trio.isolate('b') },
  { fault: 'has a stalled disk', inject: (trio: Trio) => trio.slowDisks.add(asNodeId('b')) },
])('if the fastest follower $fault, one write waits for the timer and later ones do not', ({ inject }) => {
  const trio = cluster();
  write(trio, 1);
  inject(trio);
  write(trio, 1);
  expect(trio.values('a')).toHaveLength(1);
  trio.passQuietly(TIMER_MS);
  for (let count = 2; count < 30; count += 1) {
    expect(trio.values('a')).toHaveLength(count);
    // A follower that confirms reads quickly must not be preferred for writes.
    trio.feed('a', { type: 'read', id: count });
    write(trio, 1);
    expect(trio.values('a')).toHaveLength(count + 1);
    trio.passQuietly(1);
  }
});

test('a ReadIndex round that the fastest follower does not confirm goes to the others at the timer', () => {
  const trio = cluster();
  trio.effects.length = 0;
  for (const id of [1, 2, 3]) trio.feed('a', { type: 'read', id });
  expect(['b', 'c'].map((name) => sent(trio, name, 'heartbeat'))).toEqual([3, 1]);
  trio.isolate('b');
  trio.feed('a', { type: 'read', id: 4 });
  expect(trio.reported('a', 'readReady')).toHaveLength(3);
  trio.passQuietly(TIMER_MS);
  expect(trio.reported('a', 'readReady')).toHaveLength(4);
});

test.for([
  { cause: 'a read on it', name: 'c', event: { type: 'read', id: 1 } },
  { cause: 'WAIT', name: 'a', event: { type: 'replicasAwaited' } },
] as const)('$cause ends the deferral of a member for an election timeout', ({ name, event }) => {
  const trio = cluster();
  write(trio, 3);
  expect(missing(trio, 'c')).toBe(2);
  trio.feed(name, event);
  expect(trio.values('c')).toHaveLength(3);
  expect(trio.reported('c', 'readReady')).toHaveLength(event.type === 'read' ? 1 : 0);
  write(trio, 2 * deferMs);
  expect(missing(trio, 'c')).toBe(0);
  trio.pass(ELECTION_MS);
  write(trio, 3);
  expect(missing(trio, 'c')).toBe(2);
});

test('an awaited commit reaches all members without a heartbeat, deferred ones included', () => {
  const trio = cluster();
  write(trio, 3);
  expect(['b', 'c'].map((name) => trio.values(name).length)).toEqual([2, 0]);
  trio.feed('a', { type: 'commitAwaited' });
  expect(['b', 'c'].map((name) => trio.values(name).length)).toEqual([3, 3]);
});

test('a member that is catching up is not deferred', () => {
  const trio = new Trio(undefined, { deferMs, windowMessages: 1 });
  trio.elect('a');
  trio.slowDisks.add(asNodeId('c'));
  write(trio, 1);
  trio.passQuietly(deferMs);
  write(trio, 3);
  trio.releaseDisk('c');
  expect(missing(trio, 'c')).toBe(0);
});

test('a leadership transfer to a deferred member does not wait for the timer', () => {
  const trio = cluster();
  write(trio, 3);
  trio.feed('a', { type: 'transfer', to: asNodeId('c') });
  expect(trio.node('c').role.name).toBe('leader');
});

test('if a deferred member is the first to time out, the member with the newer log takes over', () => {
  const trio = cluster();
  write(trio, 3);
  trio.isolate('a');
  for (const name of ['b', 'c']) trio.feed(name, { type: 'peerDown', peer: asNodeId('a') });
  trio.elect('c');
  expect(trio.node('b').role.name).toBe('leader');
});

test('a commit notice commits only an entry that the follower has with the same term', () => {
  const trio = cluster();
  write(trio, 1);
  const { term, commitIndex: index } = trio.node('a');
  trio.feed('b', { type: 'commitNotice', term: term + 1, index });
  trio.feed('b', { type: 'commitNotice', term, index: index + 1 });
  expect(trio.values('b')).toEqual([]);
  trio.feed('b', { type: 'commitNotice', term, index });
  expect(trio.values('b')).toEqual(['value']);
});
