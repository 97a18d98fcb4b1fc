/** What a node reports about the commands of its clients, wherever they run. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connectTo } from '../support/resources.ts';
import { call, lines } from '../support/resp-client.ts';
import { type NodeProcess } from './cluster.ts';
import { Sharded } from './sharded.ts';

let sharded: Sharded;
let nodes: Record<'leader' | 'follower' | 'other shard', NodeProcess>;

// The first shard owns all keys, except those with the tag `{a}`.
beforeAll(async () => {
  sharded = await Sharded.start(2, 2, ['--proxy', '--heartbeat', '300']);
  await sharded.move('15495', 's2');
  nodes = {
    leader: await sharded.leader('main'),
    follower: await sharded.shards.get('main')!.follower(),
    'other shard': await sharded.leader('s2'),
  };
});
afterAll(() => sharded.stop());

test('CLIENT LIST has the totals of each connection', async () => {
  const client = await connectTo(nodes.follower);
  await client.send(lines('PING', 'GET none'));
  expect(await call(nodes.follower, 'CLIENT', 'LIST')).toContain(
    ' tot-net-in=37 tot-net-out=12 tot-cmds=2\n',
  );
});
