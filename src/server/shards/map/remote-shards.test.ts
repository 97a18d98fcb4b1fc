import { expect, test } from 'vitest';
import { change, Moving } from '../../../store/testing/moving.ts';
import { RemoteShards, type RemoteShardWatcher } from './remote-shards.ts';
import type { ShardNode } from '../node.ts';
import { encodeMessage } from '../rpc.ts';

test('a remote shard keeps its listed name when a node that is still replaying its log reports "main"', async () => {
  const view = { name: 'main', term: 1, leader: 'n1', members: [], map: [], commonVersion: 0 };
  const responses = [encodeMessage({ result: { view, stamp: 1, index: 1, messages: [] } })];
  const send = (): Promise<Buffer> => new Promise((resolve) => responses.splice(0).forEach(resolve));
  const clock = { soon: queueMicrotask, monotonic: () => 0, after: () => () => {} };
  const { from } = new Moving({}, 1000);
  change(from, { type: 'relist', clusterId: 'b', urls: ['http://other'] });
  const node = { store: from.store, clusterId: 'a', clock, send };
  const watcher = { wantsSharded: () => false, changed() {}, claimed() {} };
  const remoteShards = new RemoteShards(
    node as unknown as ShardNode,
    watcher as unknown as RemoteShardWatcher,
  );
  remoteShards.update();
  await expect.poll(() => remoteShards.get('other')?.view).toMatchObject({ term: 1 });
  expect(remoteShards.get('other')?.view?.name).toBe('other');
});
