import { expect, test } from 'vitest';
import { Trio } from './testing/trio.ts';
import { asIndex, asNodeId, asTerm, type Entry, EntryType, type Message } from './types.ts';

const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/** Returns entries of one term at these indexes, all with the same payload. */
function entriesAt(indexes: readonly number[], term: number, value: string): Entry[] {
  const payload = text(value);
  return indexes.map((index) => ({
    index: asIndex(index),
    term: asTerm(term),
    type: EntryType.batch,
    payload,
  }));
}

/** Returns an append message that follows an entry of term 1, by default the first one. */
function appendOf(term: number, entries: readonly Entry[], { commit = 1, after = 1 } = {}): Message {
  const previous = { prevIndex: asIndex(after), prevTerm: asTerm(1) };
  return { type: 'append', term: asTerm(term), ...previous, entries, commit: asIndex(commit) };
}

test('a cluster elects one leader and applies its proposals in order on every node', () => {
  const trio = new Trio();
  trio.pass(3000);
  const leaders = ['a', 'b', 'c'].filter((name) => trio.node(name).role.name === 'leader');
  expect(leaders).toHaveLength(1);
  trio.propose(leaders[0]!, 'one');
  trio.propose(leaders[0]!, 'two');
  trio.pass(200);
  for (const name of ['a', 'b', 'c']) expect(trio.values(name)).toEqual(['one', 'two']);
});

test('a new cluster has a leader after three heartbeats, long before an election timeout', () => {
  const trio = new Trio();
  trio.pass(300);
  expect(['a', 'b', 'c'].filter((name) => trio.node(name).role.name === 'leader')).toHaveLength(1);
});

test('a leader sends heartbeats at a regular tick, also if they are not due yet', () => {
  const trio = Trio.ledBy('a');
  trio.feed('a', { type: 'tick', diskLow: false, isRegular: true });
  trio.passQuietly(1);
  trio.feed('a', { type: 'tick', diskLow: false });
  expect(trio.node('b').leaderContact).toBe(trio.now - 1);
  trio.feed('a', { type: 'tick', diskLow: false, isRegular: true });
  expect(trio.node('b').leaderContact).toBe(trio.now);
});

test('a write is not committed before a majority has it on disk', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
  trio.propose('a', 'x');
  expect(trio.values('a')).toEqual([]);
  trio.releaseDisk('b');
  expect(trio.values('a')).toEqual(['x']);
});

test('a leader counts itself towards the quorum only after its own disk write', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('a')).add(asNodeId('c'));
  trio.propose('a', 'x');
  expect(trio.node('a').commitIndex).toBe(2);
  trio.releaseDisk('a');
  expect(trio.values('a')).toEqual(['x']);
});

test('a candidate asks for votes, and counts its own, only when its vote is on disk', () => {
  const trio = new Trio();
  trio.slowDisks.add(asNodeId('a'));
  trio.elect('a');
  expect(trio.reported('a', 'send').filter(({ message }) => message.type === 'voteRequest')).toEqual([]);
  expect(trio.node('a').role.name).toBe('candidate');
  trio.releaseDisk('a');
  expect(trio.node('a').role.name).toBe('leader');
});

test('sends a granted vote only after it is durable, and grants it to only one candidate', () => {
  const trio = new Trio();
  const request = {
    type: 'voteRequest',
    term: asTerm(2),
    lastIndex: asIndex(1),
    lastTerm: asTerm(1),
    transfer: true,
  } as const;
  trio.isolate('c');
  trio.message('a', 'c', request);
  const persist = trio.reported('c', 'persist').at(-1);
  expect(persist?.hardState).toEqual({ term: 2, vote: 'a', recovering: false });
  expect(persist?.replies).toEqual([{ to: 'a', message: { type: 'voteReply', term: 2, granted: true } }]);
  trio.message('b', 'c', request);
  expect(trio.reported('c', 'send').at(-1)?.message).toEqual({ type: 'voteReply', term: 2, granted: false });
});

test('a node rejoins after a long partition without disrupting the leader (scenario 4)', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('c');
  trio.pass(3_600_00);
  trio.propose('a', 'x');
  trio.heal();
  trio.pass(3000);
  expect(trio.node('a').role.name).toBe('leader');
  expect(trio.node('a').term).toBe(2);
  expect(trio.values('c')).toEqual(['x']);
});

test('a partitioned leader steps down, and follows the new leader when it rejoins', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('a');
  trio.propose('a', 'lost');
  trio.pass(4000);
  expect(trio.node('a').role.name).not.toBe('leader');
  const leader = ['b', 'c'].find((name) => trio.node(name).role.name === 'leader')!;
  trio.propose(leader, 'kept');
  trio.heal();
  trio.pass(3000);
  for (const name of ['a', 'b', 'c']) expect(trio.values(name)).toEqual(['kept']);
});

test('a leader steps down when its disk is stuck', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('a'));
  trio.propose('a', 'x');
  trio.pass(1500);
  expect(trio.node('a').role.name).not.toBe('leader');
  trio.pass(3000);
  expect(['b', 'c'].some((name) => trio.node(name).role.name === 'leader')).toBe(true);
  trio.pass(10_000);
  expect(trio.node('a').term).toBe(3);
});

test('a leader steps down when followers receive its heartbeats but not its entries', () => {
  const trio = Trio.ledBy('a');
  trio.losesEntries.add(asNodeId('a'));
  trio.pass(10_000);
  expect(trio.node('a').role.name).toBe('leader');
  trio.propose('a', 'lost');
  trio.pass(4000);
  expect(trio.node('a').role.name).toBe('leader');
  trio.pass(30_000);
  const leader = ['b', 'c'].find((name) => trio.node(name).role.name === 'leader')!;
  expect(trio.node('a').resignation).toBe('stalled');
  trio.propose(leader, 'kept');
  trio.pass(200);
  for (const name of ['a', 'b', 'c']) expect(trio.values(name)).toContain('kept');
});

test('a leader keeps leading when its quorum is stalled by an unhealthy follower', () => {
  const trio = Trio.ledBy('a');
  trio.propose('a', 'kept');
  for (const name of ['b', 'c']) trio.slowDisks.add(asNodeId(name));
  trio.feed('a', { type: 'fitness', unhealthy: new Set([asNodeId('b')]) });
  trio.propose('a', 'late');
  trio.pass(30_000);
  expect(trio.node('a').role.name).toBe('leader');
});

test('an unhealthy node campaigns without delay when all remaining voters are unhealthy', () => {
  const trio = Trio.ledBy('a');
  const unhealthy = new Set([asNodeId('b'), asNodeId('c')]);
  for (const name of ['b', 'c']) trio.feed(name, { type: 'fitness', unhealthy });
  trio.isolate('a');
  for (const name of ['b', 'c']) trio.feed(name, { type: 'peerDown', peer: asNodeId('a') });
  trio.pass(1000);
  expect(['b', 'c'].some((name) => trio.node(name).role.name === 'leader')).toBe(true);
});

test('transfers leadership to an unhealthy node on shutdown, but not at an operator’s request', () => {
  const trio = Trio.ledBy('a');
  trio.feed('a', { type: 'fitness', unhealthy: new Set([asNodeId('b'), asNodeId('c')]) });
  trio.feed('a', { type: 'transfer', to: null });
  expect(trio.node('a').role.name).toBe('leader');
  trio.feed('a', { type: 'transfer', to: null, leaving: true });
  trio.pass(100);
  expect(['b', 'c'].some((name) => trio.node(name).role.name === 'leader')).toBe(true);
});

test('extends the stuck-disk timeout of a leader by the time needed to write a large entry', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('a'));
  trio.propose('a', 'x'.repeat(10_000_000));
  trio.pass(2500);
  expect(trio.node('a').role.name).toBe('leader');
  trio.pass(1000);
  expect(trio.node('a').role.name).not.toBe('leader');
});

test('does not resend a large entry in flight until it is known to be lost', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('b'));
  const appends = (): number =>
    trio.reported('a', 'send').filter(({ to, message }) => to === asNodeId('b') && message.type === 'append')
      .length;
  const before = appends();
  trio.propose('a', 'x'.repeat(10_000_000));
  trio.pass(1500);
  expect(appends()).toBe(before + 1);
  trio.feed('a', { type: 'unreachable', peer: asNodeId('b') });
  trio.pass(200);
  expect(appends()).toBe(before + 2);
  trio.pass(1500);
  expect(appends()).toBe(before + 2);
  trio.feed('a', { type: 'unreachable', peer: asNodeId('b') });
  trio.pass(200);
  expect(appends()).toBe(before + 3);
});

test('reads wait for the first entry of the term, then for a ReadIndex round that a majority confirms', () => {
  const trio = new Trio();
  trio.slowDisks.add(asNodeId('b')).add(asNodeId('c'));
  trio.releaseDisk('b');
  trio.elect('a');
  trio.slowDisks.add(asNodeId('b'));
  trio.feed('a', { type: 'read', id: 1 });
  trio.releaseDisk('b');
  expect(trio.reported('a', 'readReady')).toEqual([{ type: 'readReady', ids: [1] }]);
  trio.isolate('a');
  trio.feed('a', { type: 'read', id: 2 });
  expect(trio.reported('a', 'readReady')).toHaveLength(1);
  trio.pass(2500);
  expect(trio.reported('a', 'readFailed')).toEqual([{ type: 'readFailed', ids: [2], reason: 'notLeader' }]);
});

test('a confirmation of an older round does not release a newer read (scenario 26)', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('a');
  trio.feed('a', { type: 'read', id: 1 });
  trio.message('b', 'a', { type: 'heartbeatReply', term: trio.node('a').term, round: 1, recovering: false });
  expect(trio.reported('a', 'readReady')).toEqual([]);
  trio.message('b', 'a', { type: 'heartbeatReply', term: trio.node('a').term, round: 2, recovering: false });
  expect(trio.reported('a', 'readReady')).toEqual([{ type: 'readReady', ids: [1] }]);
});

test('a follower reads at an index the leader confirmed', () => {
  const trio = Trio.ledBy('a');
  trio.propose('a', 'x');
  trio.feed('b', { type: 'read', id: 7 });
  trio.pass(200);
  expect(trio.reported('b', 'readReady')).toEqual([{ type: 'readReady', ids: [7] }]);
  expect(trio.values('b')).toEqual(['x']);
});

test('transfers leadership immediately to a follower that has every entry', () => {
  const trio = Trio.ledBy('a');
  trio.propose('a', 'x');
  trio.feed('a', { type: 'transfer', to: asNodeId('c') });
  expect(trio.node('c').role.name).toBe('leader');
  expect(trio.reported('a', 'transferEnded')).toEqual([{ type: 'transferEnded', ok: true }]);
});

test('aborts a transfer to an unreachable node and accepts proposals again', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('c');
  trio.propose('a', 'x');
  trio.feed('a', { type: 'transfer', to: asNodeId('c') });
  trio.propose('a', 'y');
  expect(trio.reported('a', 'rejected').at(-1)?.reason).toBe('transferring');
  trio.pass(1100);
  expect(trio.reported('a', 'transferEnded')).toEqual([{ type: 'transferEnded', ok: false }]);
  trio.propose('a', 'z');
  expect(trio.values('a')).toEqual(['x', 'z']);
});

test('reports a transfer as failed when the leader loses its quorum during it', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('a');
  trio.feed('a', { type: 'transfer', to: asNodeId('c') });
  trio.pass(1500);
  expect(trio.node('a').role.name).not.toBe('leader');
  expect(trio.reported('a', 'transferEnded')).toEqual([{ type: 'transferEnded', ok: false }]);
});

test('followers do not wait for the election timeout when the leader’s process has exited', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('a');
  trio.feed('b', { type: 'peerDown', peer: asNodeId('a') });
  trio.feed('c', { type: 'peerDown', peer: asNodeId('a') });
  trio.pass(500);
  expect(['b', 'c'].filter((name) => trio.node(name).role.name === 'leader')).toHaveLength(1);
});

test('replaces a divergent tail, and ignores the late completion of its disk write (scenario 19)', () => {
  const trio = new Trio();
  trio.isolate('c');
  const tail = entriesAt([2, 3, 4], 2, 'old');
  trio.slowDisks.add(asNodeId('c'));
  trio.message('a', 'c', appendOf(2, tail));
  const fresh = { index: asIndex(2), term: asTerm(3), type: EntryType.batch, payload: text('new') };
  trio.message('b', 'c', appendOf(3, [fresh], { commit: 2 }));
  trio.releaseDisk('c');
  expect(trio.node('c').log.lastIndex).toBe(2);
  expect(trio.values('c')).toEqual(['new']);
  const promises = trio
    .reported('c', 'persist')
    .flatMap(({ replies }) => replies.map(({ to, message }) => [to, message]));
  expect(promises.at(-1)).toEqual(['b', { type: 'appendReply', term: 3, result: { ok: true, match: 2 } }]);
});

test('a stale, shorter append does not truncate the log (scenario 16)', () => {
  const trio = new Trio();
  trio.isolate('c');
  const entries = entriesAt([2, 3], 2, 'x');
  const append = {
    type: 'append',
    term: asTerm(2),
    prevIndex: asIndex(1),
    prevTerm: asTerm(1),
    commit: asIndex(1),
  } as const;
  trio.message('a', 'c', { ...append, entries });
  trio.message('a', 'c', { ...append, entries: entries.slice(0, 1) });
  trio.message('a', 'c', { ...append, entries: [] });
  expect(trio.node('c').log.lastIndex).toBe(3);
});

test('a follower commits only up to the last entry that the append has matched', () => {
  const trio = new Trio();
  trio.isolate('c');
  const entries = entriesAt([2, 3], 2, 'x');
  const append = { type: 'append', prevIndex: asIndex(1), prevTerm: asTerm(1), entries } as const;
  trio.message('a', 'c', { ...append, term: asTerm(2), commit: asIndex(1) });
  // The leader of term 3 also has entry 2, but its entry 3 is different.
  trio.message('b', 'c', { ...append, term: asTerm(3), entries: entries.slice(0, 1), commit: asIndex(3) });
  expect(trio.node('c').commitIndex).toBe(2);
});

test('drops replies from an earlier term that are still waiting for a disk write', () => {
  const trio = new Trio();
  trio.isolate('c');
  trio.slowDisks.add(asNodeId('c'));
  const append = { type: 'append', prevIndex: asIndex(1), prevTerm: asTerm(1), entries: [] } as const;
  trio.message('a', 'c', { ...append, term: asTerm(2), commit: asIndex(1) });
  trio.message('a', 'c', { ...append, term: asTerm(2), commit: asIndex(1) });
  trio.message('b', 'c', { ...append, term: asTerm(3), commit: asIndex(1) });
  trio.releaseDisk('c');
  const promises = trio
    .reported('c', 'persist')
    .flatMap(({ hardState, replies }) =>
      replies.map(({ to, message }) => [hardState?.term, to, message.term]),
    );
  expect(promises).toEqual([
    [2, 'a', 2],
    [3, 'b', 3],
  ]);
});

test('the rejection of an append hints at the last index that could match, skipping whole terms', () => {
  const trio = new Trio();
  trio.isolate('c');
  const entries = entriesAt([2, 3, 4], 2, 'x');
  trio.message('a', 'c', appendOf(2, entries));
  trio.message('b', 'c', appendOf(5, [], { after: 9 }));
  expect(trio.reported('c', 'send').at(-1)?.message).toEqual({
    type: 'appendReply',
    term: 5,
    result: { ok: false, rejected: 9, hintIndex: 1, hintTerm: 1 },
  });
});

test('detects and resends lost appends', () => {
  const trio = Trio.ledBy('a');
  trio.cut.add('a>c');
  for (const value of ['1', '2', '3']) trio.propose('a', value);
  trio.heal();
  trio.pass(500);
  expect(trio.values('c')).toEqual(['1', '2', '3']);
});

test('rejects proposals when the limit on uncommitted bytes is reached', () => {
  const trio = new Trio(['a', 'b', 'c'], { uncommittedBytes: 200 });
  trio.elect('a');
  trio.isolate('a');
  for (const value of ['1', '2', '3', '4', '5']) trio.propose('a', value);
  expect(trio.reported('a', 'rejected').map(({ reason }) => reason)).toContain('busy');
});

test('a single voter elects itself, commits and serves reads', () => {
  const trio = new Trio(['a']);
  trio.elect('a');
  trio.propose('a', 'x');
  expect(trio.values('a')).toEqual(['x']);
  trio.feed('a', { type: 'read', id: 1 });
  expect(trio.reported('a', 'readReady')).toHaveLength(1);
});

test('counts a pre-vote from a node in an earlier term', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('b');
  trio.pass(2100);
  const { term } = trio.node('b');
  expect(trio.node('b').role.name).toBe('preCandidate');
  const reply = { type: 'preVoteReply', granted: true, campaignTerm: asTerm(term + 1) } as const;
  trio.message('c', 'b', { ...reply, term: asTerm(term - 1) });
  expect(trio.node('b').role.name).toBe('candidate');
});

test('ignores a pre-vote that was granted for an earlier attempt', () => {
  const trio = Trio.ledBy('a');
  trio.isolate('b');
  trio.pass(2100);
  const { term } = trio.node('b');
  expect(trio.node('b').role.name).toBe('preCandidate');
  trio.message('c', 'b', { type: 'preVoteReply', term, granted: true, campaignTerm: term });
  expect([trio.node('b').role.name, trio.node('b').term]).toEqual(['preCandidate', term]);
});

test('does not send timeoutNow until the successor has every entry', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('c'));
  trio.propose('a', 'x');
  trio.feed('a', { type: 'transfer', to: asNodeId('c') });
  const signals = (): number =>
    trio.reported('a', 'send').filter(({ message }) => message.type === 'timeoutNow').length;
  expect(signals()).toBe(0);
  trio.releaseDisk('c');
  expect(signals()).toBe(1);
  expect(trio.node('c').role.name).toBe('leader');
});

test.each([
  ['until its own writes are applied', (trio: Trio) => trio.releaseDisk('a'), ['x']],
  ['only briefly if its disk is stuck', (trio: Trio) => trio.pass(700), []],
])('before it transfers leadership, a leader waits %s', (_, proceed, applied) => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('a'));
  trio.propose('a', 'x');
  trio.feed('a', { type: 'transfer', to: asNodeId('c') });
  expect(trio.node('a').role.name).toBe('leader');
  proceed(trio);
  expect(trio.node('c').role.name).toBe('leader');
  expect(trio.values('a')).toEqual(applied);
});

test('a late rejection of an index that has since matched does not resend the entries in flight', () => {
  const trio = Trio.ledBy('a');
  trio.propose('a', 'x');
  trio.slowDisks.add(asNodeId('c'));
  trio.propose('a', 'y');
  const appends = (): number =>
    trio.reported('a', 'send').filter(({ to, message }) => to === asNodeId('c') && message.type === 'append')
      .length;
  const before = appends();
  const result = { ok: false, rejected: asIndex(2), hintIndex: asIndex(1), hintTerm: asTerm(1) } as const;
  trio.message('c', 'a', { type: 'appendReply', term: asTerm(2), result });
  expect(appends()).toBe(before);
});

test('a read on a follower outside the quorum of the last write does not wait for a heartbeat', () => {
  const trio = Trio.ledBy('a');
  trio.slowDisks.add(asNodeId('c'));
  trio.propose('a', 'x');
  trio.feed('c', { type: 'read', id: 9 });
  trio.releaseDisk('c');
  expect(trio.reported('c', 'readReady')).toEqual([{ type: 'readReady', ids: [9] }]);
  expect(trio.values('c')).toEqual(['x']);
});

test('a read index that overtakes its entry commits that entry, but not one of an earlier term', () => {
  const trio = new Trio();
  trio.isolate('c');
  trio.message('a', 'c', appendOf(2, entriesAt([2], 2, 'stale')));
  trio.message('b', 'c', appendOf(3, []));
  trio.feed('c', { type: 'read', id: 9 });
  const [id = 0] = trio.node('c').forwardedReads.keys();
  trio.message('b', 'c', { type: 'readIndexReply', term: asTerm(3), id, index: asIndex(2) });
  expect(trio.node('c').commitIndex).toBe(1);
  trio.message('b', 'c', appendOf(3, entriesAt([2, 3], 3, 'x')));
  expect(trio.reported('c', 'readReady')).toEqual([{ type: 'readReady', ids: [9] }]);
  expect(trio.values('c')).toEqual(['x']);
});

test('a follower read times out when the entries up to its index never arrive', () => {
  const trio = Trio.ledBy('a');
  trio.cut.add('a>c');
  trio.propose('a', 'x');
  trio.feed('c', { type: 'read', id: 9 });
  const number = trio
    .reported('c', 'send')
    .map(({ message }) => message)
    .at(-1);
  const { commitIndex: index, term } = trio.node('a');
  trio.message('a', 'c', {
    type: 'readIndexReply',
    term,
    id: number!.type === 'readIndexRequest' ? number.id : 0,
    index,
  });
  trio.pass(900);
  expect(trio.reported('c', 'readFailed')).toEqual([]);
  trio.pass(200);
  expect(trio.reported('c', 'readReady')).toEqual([]);
  expect(trio.reported('c', 'readFailed')).toEqual([{ type: 'readFailed', ids: [9], reason: 'notLeader' }]);
});
