import { expect, test } from 'vitest';
import type { Ranges } from '../../../store/slots/ranges.ts';
import { merged, type SlotMap } from '../../../store/slots/slot-map.ts';
import { FIRST_MAP, newState } from '../../../store/slots/state.ts';
import { Moving } from '../../../store/testing/moving.ts';
import { StoreEvents } from '../../engine/store-events.ts';
import { Fence, isOutdated } from './fence.ts';
import type { RemoteShards } from './remote-shards.ts';
import type { ShardNode } from '../node.ts';

const SLOTS: Ranges = [[0, 99]];
const mapOf = (owner: string, epoch: number): SlotMap =>
  merged([...FIRST_MAP, { owner, epoch, slots: SLOTS }]);

test.each([
  ['the same map', 's2', mapOf('s2', 1), mapOf('s2', 1), false],
  ['an older map', 's2', mapOf('s2', 2), mapOf('s3', 1), false],
  ['a cutover between two other shards', 'main', mapOf('s2', 1), mapOf('s3', 2), false],
  ['slots that were released to this shard', 's2', FIRST_MAP, mapOf('s2', 1), false],
  ['a newer owner of its slots', 'main', FIRST_MAP, mapOf('s2', 1), true],
  ['a newer shard with the same name', 's2', mapOf('s2', 1), mapOf('s2', 1_000_001), true],
  ['another owner in the same epoch', 's2', mapOf('s2', 1), mapOf('s3', 1), true],
])('decides whether a shard is stale when another shard reports %s', (_title, name, own, map, expected) => {
  expect(isOutdated(newState(name, name, [], own), { map })).toBe(expected);
});

test('a shard is stale if it is missing slots that it accepted, but not if they have migrated on', () => {
  const claims = { map: [], accepted: [{ owner: 's2', epoch: 1, slots: SLOTS }] };
  const maps = [FIRST_MAP, mapOf('s2', 1), mapOf('s3', 2)];
  expect(maps.map((map) => isOutdated(newState('s2', 's2', [], map), claims))).toEqual([true, false, false]);
});

test.each([
  ['main', FIRST_MAP, false],
  ['main', mapOf('s2', 1), true],
  ['s2', FIRST_MAP, true],
])(
  'decides whether a data directory from before sharding is stale when it is listed as the shard %s, case %#',
  (name, map, expected) => {
    expect(isOutdated(null, { map, listing: { name, shards: [] } })).toBe(expected);
  },
);

test.each([
  ['waits for a shard that has not responded yet', { view: null, failed: 1, ms: 1999 }, true],
  ['does not wait for a shard that has responded', { view: {}, failed: 0, ms: 0 }, false],
  ['does not wait for a shard whose nodes are all down', { view: null, failed: 2, ms: 0 }, false],
  ['does not wait longer than two seconds', { view: null, failed: 0, ms: 2000 }, false],
])('to verify its slots, a starting node %s', (_title, { view, failed, ms }, waits) => {
  const { store } = new Moving({}, 1000).from;
  let now = 0;
  const node = {
    store,
    clusterId: 'a',
    engine: { events: new StoreEvents(store) },
    clock: { monotonic: () => now },
  };
  const remoteShards = { all: [{ view, failedAt: { size: failed }, record: { urls: ['n1', 'n2'] } }] };
  const fence = new Fence(node as unknown as ShardNode, remoteShards as unknown as RemoteShards, () => {});
  fence.isChecking();
  now = ms;
  expect(fence.isChecking()).toBe(waits);
});
