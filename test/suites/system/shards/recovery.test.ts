/**
 * Shards that lose contact with each other, because their addresses change or a recovery omits one of them.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { kvorum } from '../../../support/processes.ts';
import { call } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';
import { type Cluster, type NodeProcess, urlOf } from '../../../support/nodes/cluster.ts';
import { Sharded } from '../../../support/nodes/sharded.ts';

/** In a slot of `s2`. */
const KEY = '{a}key';

let sharded: Sharded;

beforeAll(async () => {
  sharded = await Sharded.start(2, 1);
  await sharded.move('8192-16383', 's2');
  await call(await sharded.leader('s2'), 'SET', KEY, 'kept');
});
afterAll(() => sharded.stop());

const clusterOf = (name: string): Cluster => sharded.shards.get(name)!;

/** Starts the only node of a shard on other ports. */
async function relocate(name: string): Promise<NodeProcess> {
  const cluster = clusterOf(name);
  const old = await cluster.leader();
  await cluster.kill(old);
  const node = await cluster.add(old.id);
  cluster.nodes.shift();
  await cluster.launch(node);
  return node;
}

function announce(node: NodeProcess): Promise<string> {
  return kvorum('cluster', 'move', node.id, urlOf(node), '--url', urlOf(node));
}

test('running "shard add" again reconnects shards whose addresses have changed', async () => {
  const [main, second] = await Promise.all([relocate('main'), relocate('s2')]);
  await announce(main);
  await expect(sharded.add('s2', clusterOf('s2'))).rejects.toThrow('where none responds');
  await announce(second);
  await sharded.add('s2', clusterOf('s2'));
  expect(await call(second, 'CONFIG', 'SET', 'slowlog-max-len', '7')).toBe('OK');
  await expect.poll(() => call(main, 'GET', KEY)).toMatch(new RegExp(`^-MOVED .*:${second.port}$`));
});

test('a shard that was omitted from a recovery stops serving, and keeps its keys', async () => {
  const [main, second] = [await sharded.leader('main'), await sharded.leader('s2')];
  await clusterOf('s2').kill(second);
  expect(await sharded.recover(main)).toMatchObject({ omitted: ['s2'] });
  await clusterOf('s2').launch(second);
  await until('s2 to stop serving', async () => /shard recover/.test(await call<string>(second, 'GET', KEY)));
  await expect(sharded.recover(main, second)).rejects.toThrow('its keys would be removed');
  await sharded.recover(second);
  expect([await call(main, 'GET', KEY), await call(second, 'GET', KEY)]).toEqual([null, 'kept']);
});
