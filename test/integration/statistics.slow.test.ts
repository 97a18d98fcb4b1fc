/** What a node reports about the commands of its clients, wherever they run. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connectTo } from '../support/resources.ts';
import { call, lines } from '../support/resp-client.ts';
import { type NodeProcess, scrape, urlOf } from './cluster.ts';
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

describe.each(['leader', 'follower', 'other shard'] as const)('at the %s', (route) => {
  test('INFO commandstats counts each command once, and the metrics only where it ran', async () => {
    const node = nodes[route];
    const client = await connectTo(node);
    await client.send(lines('CONFIG RESETSTAT', 'SET text x', 'INCR text', 'MULTI', 'STRLEN text', 'EXEC'));
    await fetch(`${urlOf(node)}/v1/kv/text`, { method: 'PUT', body: 'y' });
    const text = await client.call('INFO', 'commandstats');
    expect(text).toContain('cmdstat_set:calls=2,');
    expect(text).toContain('cmdstat_strlen:calls=1,');
    expect(text).toMatch(/cmdstat_incr:calls=1,.*failed_calls=1/);
    const metrics = Object.entries(await scrape(node));
    expect(metrics.some(([name, value]) => name.includes('"strlen"') && value > 0)).toBe(route === 'leader');
  });

  test('SLOWLOG has a slow command, with its client', async () => {
    const client = await connectTo(nodes[route]);
    const script = ['EVAL', 'for i = 1, 2e6 do end', '1', route];
    await client.send([...lines('CONFIG SET slowlog-log-slower-than 1000', 'CLIENT SETNAME slow'), script]);
    const entries = await client.call<unknown[][]>('SLOWLOG', 'GET', '-1');
    expect(entries.filter((entry) => String(entry[3]) === String(script)).map((entry) => entry[5])).toEqual([
      'slow',
    ]);
  });
});
