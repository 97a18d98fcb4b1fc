import { describe, expect, test } from 'vitest';
import { encodeConfiguration } from './configuration.ts';
import { LEARNERS_MAX, VOTERS_MAX } from './membership.ts';
import { ELECTION_MS, learnerOf, Trio } from './testing/trio.ts';
import { asIndex, asNodeId, asTerm, EntryType, type Learner, type MembershipChange } from './types.ts';

const add = (name: string, more: Partial<Learner> = {}): MembershipChange => ({
  type: 'addLearner',
  learner: learnerOf(name, more),
});
const remove = (name: string): MembershipChange => ({ type: 'remove', id: asNodeId(name) });
const promote = (name: string, replaces: string | null = null): MembershipChange => ({
  type: 'promote',
  id: asNodeId(name),
  replaces: replaces === null ? null : asNodeId(replaces),
});
const setUrl = (name: string, url: string): MembershipChange => ({
  type: 'setUrl',
  id: asNodeId(name),
  url,
});

/**
 * Returns a cluster of the voters `a`, `b` and `c`, led by `a`. The nodes in `names` have joined as learners.
 */
function withLearners(...names: string[]): Trio {
  const trio = Trio.ledBy('a');
  for (const name of names) {
    trio.join(name);
    expect(trio.results(trio.change('a', add(name)))).toEqual(['changed']);
  }
  return trio;
}

/** Reason and message with which a request was rejected. */
function rejectionOf(trio: Trio, change: MembershipChange, at = 'a'): string {
  const id = trio.change(at, change);
  const rejected = trio.reported(at, 'membershipRejected').find((effect) => effect.id === id);
  return rejected === undefined ? 'not rejected' : `${rejected.reason}: ${rejected.message}`;
}

const leaders = (trio: Trio): string[] =>
  [...trio.nodes.values()].filter(({ role }) => role.name === 'leader').map(({ id }) => id);

describe('learners', () => {
  test('a joining node starts with an empty log, receives all entries, and never campaigns', () => {
    const trio = Trio.ledBy('a');
    trio.propose('a', 'before');
    trio.join('d');
    trio.pass(5000);
    expect(trio.node('d').term).toBe(0);
    trio.change('a', add('d'));
    trio.propose('a', 'after');
    trio.pass(100);
    expect(trio.values('d')).toEqual(['before', 'after']);
    trio.isolate('d');
    trio.pass(5000);
    expect([trio.node('d').role.name, trio.node('d').term]).toEqual(['follower', 2]);
    expect(trio.members('a')).toBe('a b c');
  });

  test('two of three voters still elect a leader when only one of them has a promotion in its log', () => {
    const trio = withLearners('d');
    trio.pass(200);
    trio.isolate('a');
    trio.change('a', promote('d'));
    // b wins the next term, and only the learner gets its first entry.
    trio.losesEntries.add(asNodeId('b'));
    for (const name of ['b', 'c']) trio.feed(name, { type: 'peerDown', peer: asNodeId('a') });
    trio.elect('b');
    trio.cut.add('b>c');
    trio.losesEntries.clear();
    trio.pass(900);
    expect(['a', 'c', 'd'].map((name) => trio.node(name).log.lastTerm)).toEqual([2, 2, 3]);
    // Now a needs the vote of d, whose log is newer; c needs the vote of a, whose log is longer.
    trio.heal();
    trio.isolate('b');
    trio.pass(10_000);
    expect(leaders(trio)).toEqual([expect.stringMatching(/^[ac]$/)]);
    trio.propose(leaders(trio)[0]!, 'x');
    trio.pass(200);
    expect([trio.values('a'), trio.members('a')]).toEqual([['x'], 'a b c']);
  });

  test('a learner does not count towards a majority', () => {
    const trio = withLearners('d');
    trio.isolate('b');
    trio.isolate('c');
    trio.propose('a', 'x');
    expect(trio.values('d')).toEqual([]);
    trio.pass(1500);
    expect(leaders(trio)).toEqual([]);
  });

  test('a learner with promote becomes a voter when it has caught up, even under steady load', () => {
    const trio = Trio.ledBy('a');
    trio.join('d');
    trio.isolate('d');
    expect(trio.results(trio.change('a', add('d', { promote: true })))).toEqual(['changed']);
    for (let count = 0; count < 30; count += 1) {
      trio.propose('a', 'x');
      trio.pass(100);
    }
    expect(trio.members('a')).toBe('a b c');
    trio.heal();
    // d is always a write or two behind, because its disk takes a while.
    for (let count = 0; count < 20; count += 1) {
      trio.slowDisks.add(asNodeId('d'));
      trio.propose('a', 'x');
      trio.pass(60);
      trio.propose('a', 'x');
      trio.releaseOne('d');
    }
    expect(trio.members('a')).toBe('a b c d');
  });

  test('rejects a request to promote a learner that is far behind', () => {
    const trio = withLearners('d');
    trio.slowDisks.add(asNodeId('d'));
    for (let count = 0; count < 20; count += 1) {
      trio.propose('a', 'x');
      trio.pass(100);
    }
    expect(rejectionOf(trio, promote('d'))).toMatch(/^notReady: d has not caught up: .* up to 3 of 23/);
  });

  test('an unresponsive learner does not count as caught up, even if it has every entry', () => {
    const trio = withLearners('d');
    trio.isolate('d');
    trio.pass(1100);
    expect(rejectionOf(trio, promote('d'))).toMatch(/^notReady: d has not caught up/);
  });

  test('never transfers leadership to a learner, even if it has the longest log', () => {
    const trio = withLearners('d');
    trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
    trio.propose('a', 'x');
    trio.feed('a', { type: 'transfer', to: null });
    for (const name of ['b', 'c']) trio.releaseDisk(name);
    expect(trio.reported('a', 'transferEnded')).toEqual([{ type: 'transferEnded', ok: true }]);
  });

  test('a learner replaces a dead voter in one change', () => {
    const trio = Trio.ledBy('a');
    trio.isolate('c');
    trio.join('d');
    trio.change('a', add('d', { promote: true, replaces: asNodeId('c') }));
    trio.pass(1500);
    expect(trio.members('a')).toBe('a b d');
    expect(trio.members('d')).toBe('a b d');
    expect(trio.node('a').log.configuration.removed).toEqual(['c']);
  });

  test('a learner may use the URL of the voter that it replaces, when it is added or later', () => {
    const trio = Trio.ledBy('a');
    trio.isolate('c');
    trio.join('d');
    const there = 'http://c';
    trio.change('a', add('d', { promote: true, replaces: asNodeId('c'), url: there }));
    trio.change('a', setUrl('d', 'http://d'));
    expect(trio.results(trio.change('a', setUrl('d', there)))).toEqual(['changed']);
    expect(rejectionOf(trio, setUrl('b', there))).toMatch(/is the address of c/);
    trio.pass(1500);
    expect(trio.node('a').log.configuration.voters.map(({ url }) => url)).toEqual([
      'http://a',
      'http://b',
      there,
    ]);
  });

  test('a learner is promoted normally if the voter that it was to replace has already been removed', () => {
    const trio = Trio.ledBy('a');
    trio.join('d');
    trio.isolate('d');
    trio.change('a', add('d', { promote: true, replaces: asNodeId('c') }));
    trio.change('a', remove('c'));
    expect(trio.node('a').log.configuration.learners[0]?.replaces).toBeNull();
    trio.heal();
    trio.pass(1500);
    expect(trio.members('a')).toBe('a b d');
  });

  test('a learner that does not know of its promotion still grants its vote (scenario 38)', () => {
    const trio = withLearners('d');
    const { lastIndex, lastTerm } = trio.node('a').log;
    const request = { type: 'voteRequest', term: asTerm(9), lastIndex, lastTerm, transfer: true } as const;
    trio.message('b', 'd', request);
    expect(trio.reported('d', 'persist').at(-1)?.hardState?.vote).toBe('b');
  });
});

describe('voters', () => {
  test('requires both majorities during joint consensus, and only the new one afterwards', () => {
    const trio = withLearners('d');
    trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
    const id = trio.change('a', promote('d', 'b'));
    // a and d are a majority of the new voters, but a alone is not a majority of the old ones.
    expect(trio.members('a')).toBe('a c d|a b c');
    expect(trio.results(id)).toEqual([]);
    trio.releaseDisk('b');
    expect(trio.members('a')).toBe('a c d');
    expect(trio.results(id)).toEqual(['changed']);
    trio.propose('a', 'x');
    expect(trio.values('a')).toEqual(['x']);
  });

  test('reports a change as done only when its final configuration is committed', () => {
    const trio = withLearners('d');
    const id = trio.change('a', promote('d'));
    expect(trio.results(id)).toEqual(['changed']);
    const [, changed] = trio.reported('a', 'membershipChanged');
    expect(changed?.configuration.voters.map((voter) => voter.id)).toEqual(['a', 'b', 'c', 'd']);
    expect(changed?.configuration.outgoing).toEqual([]);
  });

  test('a new leader finishes the change that its predecessor started (scenario 32)', () => {
    const trio = withLearners('d');
    trio.slowDisks.add(asNodeId('b')).add(asNodeId('c')).add(asNodeId('d'));
    const id = trio.change('a', promote('d', 'a'));
    trio.isolate('a');
    for (const name of ['b', 'c', 'd']) trio.releaseDisk(name);
    trio.pass(4000);
    expect(trio.results(id)).toEqual(['unknown']);
    expect(leaders(trio)).toHaveLength(1);
    expect(trio.members(leaders(trio)[0]!)).toBe('b c d');
    trio.heal();
    trio.pass(4000);
    expect(trio.results(id)).toEqual(['unknown']);
    // The removed node a does not know of its removal, and does not disturb the others.
    expect(leaders(trio)).not.toContain('a');
  });

  test('a majority of only one voter set cannot elect a leader during joint consensus', () => {
    const trio = withLearners('d', 'e');
    trio.change('a', promote('d'));
    trio.isolate('c');
    for (const name of ['b', 'd', 'e']) trio.cut.add(`${name}>a`);
    trio.change('a', promote('e', 'c'));
    expect(trio.members('b')).toBe('a b d e|a b c d');
    // b, d and e are a majority of the new voters, but b and d are only half of the old ones.
    trio.isolate('a');
    trio.pass(10_000);
    expect(leaders(trio)).toEqual([]);
    trio.heal();
    trio.isolate('a');
    trio.pass(10_000);
    expect(leaders(trio)).toHaveLength(1);
    expect(trio.members('b')).toBe('a b d e');
  });

  test('restores the previous configuration when a change is rolled back (scenario 33)', () => {
    const trio = withLearners('d');
    trio.isolate('a');
    const id = trio.change('a', remove('c'));
    expect(trio.members('a')).toBe('a b|a b c');
    trio.pass(4000);
    trio.propose(leaders(trio)[0]!, 'x');
    trio.heal();
    trio.pass(3000);
    expect(trio.members('a')).toBe('a b c');
    expect(trio.results(id)).toEqual(['unknown']);
    expect(trio.reported('a', 'configuration').at(-1)?.leaving).toEqual([]);
  });

  test('a removed leader finishes the change without counting itself, then transfers leadership (scenario 35)', () => {
    const trio = Trio.ledBy('a');
    trio.slowDisks.add(asNodeId('c'));
    const id = trio.change('a', remove('a'));
    // A majority of the new voters needs both b and c, so the change makes no progress.
    expect(trio.members('a')).toBe('b c|a b c');
    trio.releaseOne('c');
    expect(trio.members('a')).toBe('b c');
    // a and b have the last entry, but it does not commit: the new voters are b and c, and c does not have
    // it.
    trio.pass(500);
    expect([trio.node('a').role.name, trio.results(id)]).toEqual(['leader', []]);
    trio.releaseDisk('c');
    expect(trio.results(id)).toEqual(['changed']);
    expect([trio.node('a').role.name, trio.node('a').term]).toEqual(['follower', 2]);
    expect(leaders(trio)).toHaveLength(1);
    expect(trio.reported('a', 'transferEnded')).toEqual([]);
    trio.pass(10_000);
    expect(trio.node('a').term).toBe(2);
  });

  test('a removed leader applies its last entries, and so replies to their clients, before it steps down', () => {
    const trio = Trio.ledBy('a');
    trio.slowDisks.add(asNodeId('c'));
    trio.change('a', remove('a'));
    trio.releaseOne('c');
    trio.propose('a', 'pop');
    trio.releaseOne('c');
    expect(trio.reported('a', 'membershipChanged')).toHaveLength(1);
    trio.releaseDisk('c');
    expect([trio.node('a').role.name, trio.values('a')]).toEqual(['follower', ['pop']]);
  });

  test('a removed leader steps down even if no successor can take over', () => {
    const trio = Trio.ledBy('a');
    trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
    trio.change('a', remove('a'));
    trio.releaseOne('b');
    trio.releaseOne('c');
    trio.propose('a', 'x');
    trio.releaseOne('b');
    trio.releaseOne('c');
    // The final configuration is committed, but the write after it is on no other node's disk.
    expect(trio.reported('a', 'membershipChanged')).toHaveLength(1);
    expect(trio.node('a').role.name).toBe('leader');
    trio.propose('a', 'y');
    expect(trio.reported('a', 'rejected').at(-1)?.reason).toBe('transferring');
    for (const name of ['b', 'c']) trio.cut.add(`${name}>a`);
    trio.pass(1100);
    expect(trio.node('a').role.name).toBe('follower');
    expect(trio.reported('a', 'transferEnded')).toEqual([]);
  });

  test('a removed leader still campaigns if only it has the final configuration entry', () => {
    const trio = new Trio(['a']);
    trio.elect('a');
    trio.join('b');
    trio.change('a', add('b'));
    trio.pass(100);
    trio.slowDisks.add(asNodeId('b'));
    trio.change('a', promote('b', 'a'));
    // b has the joint configuration entry. The final configuration entry is only on a's disk.
    trio.cut.add('a>b');
    trio.releaseDisk('b');
    expect(trio.members('a')).toBe('b');
    expect(trio.members('b')).toBe('b|a');
    trio.open('a', trio.disk('a'), { term: asTerm(2), vote: asNodeId('a'), recovering: false });
    trio.heal();
    trio.pass(5000);
    expect(trio.members('b')).toBe('b');
    expect(leaders(trio)).toEqual(['b']);
  });

  test('reports removed members as leaving until the change is committed', () => {
    const trio = withLearners('d');
    trio.slowDisks.add(asNodeId('a')).add(asNodeId('d'));
    trio.change('a', promote('d', 'c'));
    trio.releaseOne('d');
    trio.releaseOne('a');
    const leaving = (): string[][] =>
      trio.reported('a', 'configuration').map((effect) => effect.leaving.map(({ id }) => id));
    expect(trio.members('a')).toBe('a b d');
    expect(leaving().at(-1)).toEqual(['c']);
    trio.releaseDisk('a');
    trio.releaseDisk('d');
    expect(leaving().at(-1)).toEqual([]);
  });

  test('followers report a removed leader as leaving until it has committed its last entries', () => {
    const trio = Trio.ledBy('a');
    const leavingAt = (name: string) =>
      trio
        .reported(name, 'configuration')
        .at(-1)!
        .leaving.map(({ id }) => id);
    trio.slowDisks.add(asNodeId('c'));
    const id = trio.change('a', remove('a'));
    trio.releaseOne('c');
    trio.propose('a', 'last');
    trio.releaseOne('c');
    expect([trio.results(id), leaders(trio)]).toEqual([['changed'], ['a']]);
    expect(['b', 'c'].map(leavingAt)).toEqual([['a'], ['a']]);
    trio.releaseDisk('c');
    expect(leaders(trio)).toEqual(['b']);
    expect(['b', 'c'].map(leavingAt)).toEqual([[], []]);
  });

  test('a node that does not know of its removal does not disrupt the cluster by campaigning (scenario 36)', () => {
    const trio = Trio.ledBy('a');
    trio.isolate('c');
    trio.change('a', remove('c'));
    trio.heal();
    trio.pass(10_000);
    expect(leaders(trio)).toEqual(['a']);
    expect(trio.node('a').term).toBe(2);
    expect(trio.members('c')).toBe('a b c');
  });
});

describe('checks before a membership change', () => {
  test('a follower rejects a change and names the leader', () => {
    const trio = withLearners();
    expect(rejectionOf(trio, remove('c'), 'b')).toBe('notLeader: b is not the leader: send the request to a');
    trio.isolate('a');
    trio.pass(5000);
    expect(rejectionOf(trio, remove('c'), 'a')).toMatch(/^notLeader: .*no leader at the moment/);
  });

  test('rejects changes until the first entry of the term is committed (scenario 34)', () => {
    const trio = new Trio();
    trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
    trio.elect('a');
    trio.releaseOne('b');
    expect(trio.node('a').role.name).toBe('leader');
    expect(rejectionOf(trio, add('d'))).toMatch(/^notReady: a has just been elected/);
    trio.releaseDisk('b');
    expect(rejectionOf(trio, add('d'))).toBe('not rejected');
  });

  test('rejects a change while another is in progress', () => {
    const trio = withLearners('d');
    trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
    trio.change('a', setUrl('d', 'http://elsewhere'));
    expect(rejectionOf(trio, remove('d'))).toMatch(/^pending: another change is in progress \(entry 4\)/);
    trio.releaseOne('b');
    trio.change('a', promote('d'));
    expect(trio.members('a')).toBe('a b c d|a b c');
    expect(rejectionOf(trio, remove('d'))).toMatch(/^pending/);
    trio.releaseDisk('b');
    expect(trio.members('a')).toBe('a b c d');
    expect(rejectionOf(trio, remove('d'))).toBe('not rejected');
  });

  test('rejects changes during a leadership transfer', () => {
    const trio = withLearners();
    trio.isolate('c');
    trio.propose('a', 'x');
    trio.feed('a', { type: 'transfer', to: asNodeId('c') });
    expect(rejectionOf(trio, remove('b'))).toMatch(/^pending: a is transferring leadership to c/);
  });

  test('a leader with a nearly full disk rejects writes but accepts its own replacement', () => {
    const trio = withLearners();
    trio.fullDisks.add(asNodeId('a'));
    trio.pass(100);
    trio.propose('a', 'x');
    expect(trio.reported('a', 'rejected').at(-1)?.reason).toBe('diskFull');
    trio.join('d');
    expect(rejectionOf(trio, add('d', { promote: true, replaces: asNodeId('a') }))).toBe('not rejected');
    trio.pass(5000);
    expect(trio.members('b')).toBe('b c d');
    trio.propose(leaders(trio)[0] ?? '', 'y');
    expect(trio.values('b')).toEqual(['y']);
  });

  test('rejects a change unless a majority of the new voters is responsive', () => {
    const trio = withLearners();
    trio.isolate('c');
    expect(rejectionOf(trio, remove('b'))).toBe('not rejected');
    const calm = withLearners();
    calm.isolate('c');
    calm.pass(1100);
    expect(rejectionOf(calm, remove('b'))).toMatch(/^unsafe: of the 2 voters after the change, c can't vote/);
    expect(rejectionOf(calm, remove('c'))).toBe('not rejected');
  });

  test('rejects the removal of the last voter', () => {
    const trio = new Trio(['a']);
    trio.elect('a');
    expect(rejectionOf(trio, remove('a'))).toMatch(/^invalid: a is the last voter/);
  });

  test('rejects the id of a removed member, and a member id with another data directory', () => {
    const trio = withLearners('d');
    trio.change('a', remove('d'));
    expect(rejectionOf(trio, add('d'))).toMatch(/^invalid: d was removed from this cluster/);
    trio.change('a', remove('c'));
    expect(rejectionOf(trio, add('c'))).toMatch(/^invalid: c was removed/);
    expect(rejectionOf(trio, add('b', { incarnation: 'wiped' }))).toMatch(
      /^invalid: b is a member with another data directory \(b, this one is wiped\)/,
    );
  });

  test('a request that is already fulfilled succeeds without a log entry', () => {
    const trio = withLearners('d', 'e');
    trio.change('a', promote('d'));
    const again = [add('d'), add('e'), promote('d'), setUrl('e', 'http://e')];
    for (const change of again) expect(trio.results(trio.change('a', change))).toEqual(['changed']);
    trio.change('a', remove('e'));
    const { lastIndex } = trio.node('a').log;
    expect(trio.results(trio.change('a', remove('e')))).toEqual(['changed']);
    expect(trio.node('a').log.lastIndex).toBe(lastIndex);
  });

  test('rejects invalid changes with the reason', () => {
    const trio = withLearners('d');
    const cases: [MembershipChange, RegExp][] = [
      [add('e', { id: asNodeId('no id') }), /"no id" is not a valid node id/],
      [add('e', { incarnation: '' }), /is not a valid data directory incarnation/],
      [add('e', { url: 'http://b' }), /http:\/\/b is the address of b/],
      [add('e', { url: 'e:7001' }), /"e:7001" is not a valid node URL/],
      [add('e', { url: `http://${'e'.repeat(256)}` }), /is not a valid node URL/],
      [
        add('e', { promote: true, replaces: asNodeId('d') }),
        /d, which is not a voter; the voters are a, b, c/,
      ],
      [add('e', { replaces: asNodeId('c') }), /request its promotion/],
      [promote('d', 'x'), /can't replace x/],
      [promote('x'), /x is not a learner; the learners are d/],
      [remove('x'), /x is not a member; the members are a, b, c, d/],
      [setUrl('x', 'http://x'), /x is not a member/],
      [setUrl('d', 'http://a'), /http:\/\/a is the address of a/],
      [setUrl('d', ''), /is not a valid node URL/],
      [setUrl('d', 'http://10.0.0.1:73800'), /is not a valid node URL/],
      [setUrl('d', 'http://['), /is not a valid node URL/],
      [setUrl('d', 'http://b\u00fccher:7001'), /is not a valid node URL/],
    ];
    for (const [change, words] of cases) expect(rejectionOf(trio, change)).toMatch(words);
    for (const [change] of cases) expect(rejectionOf(trio, change)).toMatch(/^invalid: /);
  });

  test('rejects a second learner that would replace the same voter', () => {
    const trio = withLearners();
    trio.change('a', add('d', { promote: true, replaces: asNodeId('c') }));
    expect(rejectionOf(trio, add('e', { promote: true, replaces: asNodeId('c') }))).toMatch(
      /d is already replacing c/,
    );
  });

  test('limits the number of voters and of learners', () => {
    const trio = new Trio(Array.from({ length: VOTERS_MAX }, (_, at) => `v${at}`));
    trio.elect('v0');
    expect(rejectionOf(trio, add('d', { promote: true }), 'v0')).toMatch(
      /d would be voter 10, but the maximum is 9/,
    );
    for (let at = 0; at < LEARNERS_MAX; at += 1) {
      trio.join(`l${at}`);
      expect(trio.results(trio.change('v0', add(`l${at}`)))).toEqual(['changed']);
    }
    expect(rejectionOf(trio, add('d'), 'v0')).toMatch(/there are 9 learners/);
    expect(rejectionOf(trio, promote('l0'), 'v0')).toMatch(/l0 would be voter 10/);
    expect(trio.results(trio.change('v0', promote('l0', 'v8')))).toEqual(['changed']);
  });

  test('rejects new members when the limit on current and former ids is reached', () => {
    const trio = new Trio(['a', 'b']);
    const removed = Array.from({ length: 4094 }, (_, at) => asNodeId(`x${at}`));
    const { configuration } = trio.node('a').log;
    const payload = encodeConfiguration({ ...configuration, removed });
    const entry = { index: asIndex(2), term: asTerm(1), type: EntryType.configuration, payload };
    for (const name of ['a', 'b'])
      trio.open(name, [...trio.disk(name), entry], { term: asTerm(1), vote: null, recovering: false });
    trio.elect('a');
    expect(rejectionOf(trio, add('d'))).toMatch(/^invalid: 4096 ids have been used/);
    expect(rejectionOf(trio, remove('b'))).toBe('not rejected');
  });
});

test('an undersized learner is promoted only when it has enough memory', () => {
  const trio = Trio.ledBy('a');
  const id = asNodeId('d');
  trio.join('d');
  trio.feed('a', { type: 'fitness', unhealthy: new Set(), undersized: new Set([id]) });
  trio.change('a', { type: 'addLearner', learner: learnerOf('d', { promote: true }) });
  trio.pass(2 * ELECTION_MS);
  expect(trio.results(trio.change('a', { type: 'promote', id, replaces: null }))).toEqual(['notReady']);
  expect(trio.members('a')).toBe('a b c');
  trio.feed('a', { type: 'fitness', unhealthy: new Set() });
  trio.pass(ELECTION_MS);
  expect(trio.members('a')).toBe('a b c d');
});
