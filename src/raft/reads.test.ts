import { describe, expect, test } from 'vitest';
import { ROUNDS_IN_FLIGHT_MAX, SLOW_ROUNDS_MIN } from './round-pacer.ts';
import { ELECTION_MS, learnerOf, Trio } from './testing/trio.ts';
import { asNodeId, asTerm, type Message } from './types.ts';

const sentByLeader = (trio: Trio): Message[] => trio.reported('a', 'send').map(({ message }) => message);

/** Starts a read on a member, and returns whether the leader `a` replies before it sends anything else. */
function skipsRound(trio: Trio, name: string): boolean {
  trio.effects.length = 0;
  trio.feed(name, { type: 'read', id: 1 });
  expect(trio.reported(name, 'readFailed')).toEqual([]);
  return sentByLeader(trio)[0]?.type === 'readIndexReply';
}

function withLearner(): Trio {
  const trio = Trio.ledBy('a');
  trio.join('d');
  trio.change('a', { type: 'addLearner', learner: learnerOf('d') });
  trio.pass(ELECTION_MS);
  return trio;
}

describe('a read on a follower', () => {
  test.for([2, 3, 4, 5])('skips the round only if two of %i voters are a majority', (voters) => {
    const trio = new Trio(['a', 'b', 'c', 'd', 'e'].slice(0, voters));
    trio.elect('a');
    trio.propose('a', 'x');
    expect(skipsRound(trio, 'b')).toBe(voters <= 3);
    expect(trio.reported('b', 'readReady')).toHaveLength(1);
    expect(trio.values('b')).toEqual(['x']);
  });

  test('needs a round on a learner', () => {
    const trio = withLearner();
    expect(['b', 'd'].map((name) => skipsRound(trio, name))).toEqual([true, false]);
  });

  test('needs a round in a joint configuration, unless the follower is in both halves', () => {
    const trio = withLearner();
    trio.losesEntries.add(asNodeId('a'));
    trio.change('a', { type: 'promote', id: asNodeId('d'), replaces: asNodeId('c') });
    expect(trio.members('a')).toBe('a b d|a b c');
    expect(['b', 'c', 'd'].map((name) => skipsRound(trio, name))).toEqual([true, false, false]);
  });

  test('needs a round if the leader is no longer a voter', () => {
    const trio = Trio.ledBy('a');
    trio.slowDisks.add(asNodeId('c'));
    trio.change('a', { type: 'remove', id: asNodeId('a') });
    trio.releaseOne('c');
    expect(trio.members('a')).toBe('b c');
    expect(skipsRound(trio, 'b')).toBe(false);
  });

  test('needs a round while the follower is recovering', () => {
    const trio = Trio.ledBy('a');
    trio.message('b', 'a', { type: 'heartbeatReply', term: trio.node('a').term, round: 0, recovering: true });
    expect(skipsRound(trio, 'b')).toBe(false);
  });

  test('waits until the first entry of the term is committed', () => {
    const trio = new Trio();
    trio.losesEntries.add(asNodeId('a'));
    trio.elect('a');
    expect(skipsRound(trio, 'b')).toBe(false);
    trio.losesEntries.clear();
    trio.pass(ELECTION_MS / 2);
    expect(trio.reported('b', 'readReady')).toHaveLength(1);
  });

  test.for([-1, 1])('fails if its term differs from that of the leader by %i', (difference) => {
    const trio = Trio.ledBy('a');
    const term = asTerm(trio.node('a').term + difference);
    trio.message('b', 'a', { type: 'readIndexRequest', term, id: 1 });
    expect(sentByLeader(trio).at(-1)).toMatchObject({ type: 'readIndexReply', index: null });
  });

  test('confirms no later read when its request is duplicated', () => {
    const trio = Trio.ledBy('a');
    expect(skipsRound(trio, 'b')).toBe(true);
    const request = trio.reported('b', 'send')[0]!.message;
    trio.effects.length = 0;
    trio.cut.add('b>a').add('c>a');
    for (const name of ['a', 'b']) trio.feed(name, { type: 'read', id: 2 });
    trio.message('b', 'a', request);
    for (const name of ['a', 'b']) expect(trio.reported(name, 'readReady')).toEqual([]);
  });
});

describe('rounds', () => {
  const SLOW = Array.from({ length: SLOW_ROUNDS_MIN }, () => 20);

  /** Confirms the first `count` rounds. A new leader's heartbeats have the round 1. */
  function confirm(trio: Trio, count: number): void {
    const round = 1 + count;
    trio.message('b', 'a', { type: 'heartbeatReply', term: trio.node('a').term, round, recovering: false });
  }

  /** After rounds of the given durations, starts `count` reads, `gapMs` apart, and confirms none. */
  function unconfirmedReads(earlierMs: readonly number[], count: number, gapMs: number): Trio {
    const trio = Trio.ledBy('a');
    trio.isolate('a');
    for (const [at, ms] of earlierMs.entries()) {
      trio.feed('a', { type: 'read', id: 0 });
      trio.passQuietly(ms);
      confirm(trio, at + 1);
    }
    trio.effects.length = 0;
    for (let id = 1; id <= count; id += 1) {
      trio.feed('a', { type: 'read', id });
      trio.passQuietly(gapMs);
    }
    return trio;
  }

  test.for([
    { rule: 'do not overlap if a recent one was fast', earlierMs: [...SLOW, 1, 20], gapMs: 2, rounds: 1 },
    { rule: 'overlap on a slow network, with a gap', earlierMs: SLOW, gapMs: 0.25, rounds: 10 },
    { rule: 'are spread over a long round trip', earlierMs: [...SLOW, 320], gapMs: 2, rounds: 8 },
    { rule: 'in flight are bounded', earlierMs: SLOW, gapMs: 2, rounds: ROUNDS_IN_FLIGHT_MAX },
  ])('$rule', ({ earlierMs, gapMs, rounds }) => {
    const trio = unconfirmedReads(earlierMs, 40, gapMs);
    expect(trio.reported('a', 'send').filter(({ to }) => to === 'b')).toHaveLength(rounds);
  });

  test('are confirmed up to the number in a reply, and the rest fail when the leader steps down', () => {
    const trio = unconfirmedReads(SLOW, 4, 2);
    confirm(trio, SLOW.length + 2);
    trio.pass(2 * ELECTION_MS);
    expect(trio.reported('a', 'readReady').flatMap(({ ids }) => ids)).toEqual([1, 2]);
    expect(trio.reported('a', 'readFailed').flatMap(({ ids }) => ids)).toEqual([3, 4]);
  });
});

test('a confirmed read times out if its leader is deposed while its disk hangs', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('a'));
  trio.propose('a', 'x');
  trio.pass(ELECTION_MS / 2);
  trio.feed('a', { type: 'read', id: 1 });
  trio.pass(ELECTION_MS / 2);
  expect([...trio.reported('a', 'readReady'), ...trio.reported('a', 'readFailed')]).toEqual([]);
  trio.isolate('a');
  trio.pass(5 * ELECTION_MS);
  expect(trio.reported('a', 'readFailed')).toMatchObject([{ ids: [1], reason: 'notLeader' }]);
});
