import { expect, test, vi } from 'vitest';
import type { SlotMap } from '../../../store/slots/slot-map.ts';
import { change, Moving } from '../../../store/testing/moving.ts';
import { RemoteShards, type RemoteShardWatcher } from './remote-shards.ts';
import type { ShardNode } from '../node.ts';
import { encodeMessage } from '../rpc.ts';

/** Resolves when the shard `other` has responded to its first poll with this slot map. */
async function polled(map: SlotMap) {
  const view = { name: 'main', term: 1, leader: 'n1', members: [], map, commonVersion: 0 };
  const responses = [encodeMessage({ result: { view, stamp: 1, index: 1, messages: [] } })];
  const send = (): Promise<Buffer> => new Promise((resolve) => responses.splice(0).forEach(resolve));
  const clock = { soon: queueMicrotask, monotonic: () => 0, after: () => () => {} };
  const { from } = new Moving({}, 1000);
  change(from, { type: 'relist', clusterId: 'b', urls: ['http://other'] });
  const node = { store: from.store, clusterId: 'a', clock, send };
  const watcher = { wantsSharded: () => false, changed() {}, claimed() {}, messages: vi.fn() };
  const remoteShards = new RemoteShards(
    node as unknown as ShardNode,
    watcher as unknown as RemoteShardWatcher,
  );
  remoteShards.update();
  await expect.poll(() => remoteShards.get('other')?.view).toMatchObject({ term: 1 });
  return { remoteShards, messages: watcher.messages };
}

test('a remote shard keeps its listed name when a node that is still replaying its log reports "main"', async () => {
  const { remoteShards } = await polled([]);
  expect(remoteShards.get('other')?.view?.name).toBe('other');
});

test('the first poll of a shard reports lost messages, unless the shard has no slots', async () => {
  const claim = { epoch: 1, slots: [[0, 9]] } as const;
  expect((await polled([{ ...claim, owner: 'other' }])).messages.mock.calls).toEqual([[null, 'other']]);
  expect((await polled([{ ...claim, owner: 'main' }])).messages).not.toHaveBeenCalled();
});
