import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { ShardNode } from '../node.ts';
import { RestoredCluster } from './restored-cluster.ts';

test.each([
  ['is logged while the shard waits', false, [expect.stringMatching(/serves no keys yet: waiting .*: s2$/)]],
  ['is not logged if the shards have connected meanwhile', true, []],
])('a failed attempt to connect restored shards %s', async (_title, connects, expected) => {
  const state = { clusterId: 'c', shards: [{ name: 'main' }, { name: 's2' }] };
  const shard: { isFirst: boolean; state: object } = { isFirst: true, state: { ...state, restore: {} } };
  const warnings: string[] = [];
  const node = {
    store: { shard },
    engine: { leading: true },
    clock: { monotonic: () => 0, after: () => {} },
    logger: { warn: (message: string) => warnings.push(message) },
  };
  new RestoredCluster(node as unknown as ShardNode).check();
  if (connects) shard.state = state;
  await setImmediate();
  expect(warnings).toEqual(expected);
});
