import { expect, test } from 'vitest';
import { ELECTION_MS, Trio } from './testing/trio.ts';
import { asNodeId } from './types.ts';

const LEASE_MS = 100;

function configure(trio: Trio, readLeaseMs: number, name = 'a'): void {
  trio.feed(name, { type: 'tick', diskLow: false, readLeaseMs });
}

/** Returns whether the read has run within this call. */
function reads(trio: Trio, { name = 'a', wall = trio.now, mayUseLease = true } = {}): boolean {
  trio.effects.length = 0;
  trio.feed(name, { type: 'read', id: 1, mayUseLease, wall });
  return trio.reported(name, 'readReady').length > 0;
}

/** The leader `a` has just confirmed a round. */
function withLease(ms = LEASE_MS): Trio {
  const trio = Trio.ledBy('a');
  configure(trio, ms);
  expect(reads(trio)).toBe(true);
  return trio;
}

test.each([
  [LEASE_MS, 99, 99, true],
  [LEASE_MS, 100, 0, false],
  [LEASE_MS, 0, 100, false],
  [LEASE_MS, 0, -100, false],
  [0, 0, 0, false],
])(
  'a lease of %i ms, after %i ms and %i ms by the wall clock, serves a read: %s',
  (leaseMs, ms, wall, serves) => {
    const trio = withLease(leaseMs);
    trio.isolate('a');
    trio.passQuietly(ms);
    expect(reads(trio, { wall })).toBe(serves);
  },
);

test('a read that accepts no lease waits for a round', () => {
  const trio = withLease();
  trio.isolate('a');
  expect(reads(trio, { mayUseLease: false })).toBe(false);
});

test('a lease counts from when its round was sent', () => {
  const trio = withLease();
  trio.isolate('a');
  reads(trio, { mayUseLease: false });
  trio.passQuietly(LEASE_MS);
  trio.message('b', 'a', { type: 'heartbeatReply', term: trio.node('a').term, round: 3, recovering: false });
  expect(trio.reported('a', 'readReady')).toHaveLength(1);
  expect(reads(trio, { wall: 0 })).toBe(false);
});

test('reads renew the lease when half of it has passed', () => {
  const trio = withLease();
  const messages = Array.from({ length: 4 }, () => {
    trio.passQuietly(30);
    reads(trio);
    return trio.reported('a', 'send').length;
  });
  expect(messages).toEqual([0, 2, 0, 2]);
});

test('a leased read waits until the commit index is applied', () => {
  const trio = withLease();
  trio.slowDisks.add(asNodeId('a'));
  trio.propose('a', 'x');
  expect(reads(trio)).toBe(false);
  trio.releaseDisk('a');
  expect(trio.reported('a', 'readReady')).toHaveLength(1);
});

test.each([
  [10 * LEASE_MS, LEASE_MS],
  [10, 10],
])('while a change to %i ms is not committed, the lease lasts %i ms', (wanted, ms) => {
  const trio = withLease();
  trio.isolate('a');
  configure(trio, wanted);
  trio.passQuietly(ms - 1);
  expect(reads(trio)).toBe(true);
  trio.passQuietly(1);
  expect(reads(trio)).toBe(false);
});

test.each(['a transfer', 'a restart'])(
  'after %s, a new leader commits nothing for a lease and its margin',
  (cause) => {
    const trio = withLease();
    if (cause === 'a transfer') trio.feed('a', { type: 'transfer', to: asNodeId('b') });
    else {
      trio.isolate('a');
      for (const name of ['b', 'c']) trio.open(name, trio.disk(name), trio.node(name).durableHardState);
      trio.elect('b');
    }
    trio.propose('b', 'x');
    const valuesAfter = (ms: number): string[] => {
      trio.passQuietly(ms);
      // The setting of a node that has not applied its log yet.
      configure(trio, 0, 'b');
      return trio.values('b');
    };
    expect([valuesAfter(119), reads(trio, { name: 'b' }), valuesAfter(2)]).toEqual([[], false, ['x']]);
  },
);

test("a follower's read outlasts the wait of a new leader", () => {
  const trio = withLease(2 * ELECTION_MS);
  trio.feed('a', { type: 'transfer', to: asNodeId('b') });
  expect(reads(trio, { name: 'c' })).toBe(false);
  trio.pass(3 * ELECTION_MS);
  expect([trio.reported('c', 'readFailed').length, trio.reported('c', 'readReady').length]).toEqual([0, 1]);
});

test('a change of the voters keeps the lease', () => {
  const trio = withLease();
  trio.change('a', { type: 'remove', id: asNodeId('c') });
  trio.pass(ELECTION_MS);
  expect([trio.members('b'), trio.node('b').log.configuration.readLeaseMs]).toEqual(['a b', LEASE_MS]);
});
