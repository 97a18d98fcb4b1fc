import { expect, test } from 'vitest';
import { asNodeId } from '../../raft/types.ts';
import { sharedSettings } from '../health/shared-settings.ts';
import { readConfig } from '../config/read.ts';
import type { MemberStatus } from '../reports/status.ts';
import { messagesBetween } from './descriptions.ts';
import { type Instance, type Topology, topologyOf } from './topology.ts';

interface Member extends Partial<Pick<MemberStatus, 'connected' | 'role' | 'behindMs'>> {
  readonly flags?: Parameters<typeof readConfig>[0];
}

const SENTINEL = { sentinelPort: '26379' };
const STANDALONE: Member = { flags: { ...SENTINEL, standalone: true } };
const VIEWER = { secure: false, localAddress: 'a:26379', sentinel: { name: 'shop', electionMs: 1000 } };

/**
 * The view of `a`. Each member's host is its id. By default, it is a connected voter with a Sentinel port.
 */
function viewOf(leader: string | null, given: Record<string, Member> = {}): Topology {
  const nodes = Object.entries<Member>({ a: {}, b: {}, c: {}, ...given }).map(([id, member]) => {
    const { flags = SENTINEL, connected = true, role = 'voter', behindMs } = member;
    const config = readConfig(flags, {});
    const client = { host: id, port: 6380, ...(config.sentinelPort !== null && { sentinelPort: 26379 }) };
    return { id, self: id === 'a', connected, role, behindMs, client, settings: sharedSettings(config) };
  });
  const members = nodes as unknown as (MemberStatus & Instance)[];
  return topologyOf(
    { members, leader: leader === null ? null : asNodeId(leader), term: 7 },
    nodes,
    members[1]!,
  );
}

const idsOf = (instances: readonly Instance[]): string[] => instances.map(({ id }) => id);
const messagesOf = (before: Topology, after: Topology): string[] =>
  messagesBetween(VIEWER, before, after).map((message) => message.join(' '));

test('the leader is the primary, and without one the last primary is down', () => {
  const { primary, isDown, replicas, sentinels } = viewOf('c');
  expect([primary.id, isDown, idsOf(replicas), idsOf(sentinels)]).toEqual([
    'c',
    false,
    ['a', 'b'],
    ['b', 'c'],
  ]);
  expect(viewOf(null)).toMatchObject({ primary: { id: 'b' }, isDown: true });
});

test('a leader that redirects clients is never named; the first connected Sentinel stands in', () => {
  const { primary, replicas } = viewOf('c', { c: { flags: {} }, A: { connected: false } });
  expect([primary.id, idsOf(replicas)]).toEqual(['a', ['b', 'A']]);
});

test('a follower that calls itself a primary is no replica', () => {
  expect(idsOf(viewOf('b', { a: STANDALONE, d: { flags: { proxy: true } } }).replicas)).toEqual(['c']);
});

test('the quorum counts voters only', () => {
  const learners = { d: { role: 'learner' }, e: { role: 'learner' } } as const;
  expect(viewOf('a', { c: { connected: false }, ...learners })).toMatchObject({
    quorum: 2,
    reachedVoters: 2,
  });
});

test.each([{}, { a: STANDALONE, b: STANDALONE, c: STANDALONE }])(
  'a failover is announced with +switch-master and +slave',
  (members) => {
    expect(messagesOf(viewOf('b', members), viewOf('c', members))).toEqual([
      '+new-epoch 7',
      '+switch-master shop b 6380 c 6380',
      '+slave slave a:6380 a 6380 @ shop c 6380',
      '+slave slave b:6380 b 6380 @ shop c 6380',
    ]);
  },
);

test('a member that is behind is down as a replica but not as a Sentinel, and does not stand in', () => {
  const behind = { behindMs: 5000 };
  expect(messagesOf(viewOf('b'), viewOf('b', { c: behind }))).toEqual([
    '+sdown slave c:6380 c 6380 @ shop b 6380',
  ]);
  expect(viewOf('c', { a: behind, c: { flags: {} } }).primary.id).toBe('b');
});

test('only changes are announced', () => {
  const [healthy, degraded] = [viewOf('b'), viewOf('b', { c: { connected: false } })];
  expect(messagesOf(degraded, degraded)).toEqual([]);
  expect(messagesOf(healthy, viewOf(null))).toEqual(['+sdown master shop b 6380']);
  expect(messagesOf(degraded, healthy)).toEqual([
    '-sdown slave c:6380 c 6380 @ shop b 6380',
    expect.stringMatching(/^-sdown sentinel [0-9a-f]{40} c 26379 @ shop b 6380$/),
  ]);
});

test('the first primary after a restart is announced, even if it has the address of the placeholder', () => {
  const channelsOf = (after: Topology) =>
    messagesBetween(VIEWER, viewOf(null), after, false).map(([channel]) => channel);
  expect(channelsOf(viewOf(null))).toEqual([]);
  expect(channelsOf(viewOf('b'))).toEqual(['+new-epoch', '+switch-master', '+slave', '+slave']);
});
