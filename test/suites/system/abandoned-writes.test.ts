/**
 * A forwarded write can wait behind the slow writes of other clients. If its proxy or its client is gone by
 * then, it must not run, because its client may have gone on to write at another node.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connectTo } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { scrape } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';

const WRITERS = 25;
/** `{a}` is in a slot of `s2`. A script that has not run yet counts as slow. */
const loopOf = (name: string, then = ''): string[] => [
  'EVAL',
  `for i = 1, 5e6 do end ${then} -- ${name}`,
  '1',
  '{a}key',
];

let sharded: Sharded;

beforeAll(async () => {
  sharded = await Sharded.start(2, 3, ['--proxy', '--heartbeat', '300']);
  await sharded.move('8192-16383', 's2');
}, 120_000);
afterAll(() => sharded.stop());

test.each(['s2', 'main'])(
  'a held write is withdrawn when its client leaves a proxy in the shard %s, and those of other clients run once',
  async (name) => {
    const [leader, proxy] = [await sharded.leader('s2'), await sharded.shards.get(name)!.follower()];
    const [client, other] = [await connectTo(proxy), await connectTo(proxy)];
    expect(await client.call('SET', '{a}key', 'before')).toBe('OK');
    const writers = await Promise.all(Array.from({ length: 3 * WRITERS }, () => connectTo(leader)));
    const backlog = writers.map((writer, at) => writer.call(...loopOf(`withdrawn ${name} ${at}`)));
    await Promise.race(backlog);

    const padding = 'x'.repeat(100_000);
    client
      .call(...loopOf(`withdrawn ${name}`, "redis.call('SET', KEYS[1], 'stale')"), padding)
      .catch(() => null);
    const counted = other.call(...loopOf(name, `return redis.call('INCR', '{a}${name}')`));
    await until(
      'the write is held',
      async () => (await scrape(leader))['pending_request_bytes']! > padding.length,
    );
    client.close();
    expect(await call(leader, 'SET', '{a}key', 'later')).toBe('OK');
    await Promise.all(backlog);
    expect(await counted).toBe(1);
    await until('the write is dropped', async () => (await scrape(proxy))['abandoned_writes_total']! > 0);
    expect(await call(leader, 'GET', '{a}key')).toBe('later');
  },
);

test.each(['s2', 'main'])(
  'a held write is dropped when its proxy in the shard %s is killed',
  async (name) => {
    const cluster = sharded.shards.get(name)!;
    const [leader, proxy] = [await sharded.leader('s2'), await cluster.follower()];
    const client = await connectTo(proxy);
    expect(await client.call('SET', '{a}key', 'before')).toBe('OK');
    const writers = await Promise.all(Array.from({ length: WRITERS }, () => connectTo(leader)));
    const backlog = writers.map((writer, at) => writer.call(...loopOf(`${name} ${at}`)));
    await Promise.race(backlog);

    // The padding makes the request visible in the leader's metrics.
    const padding = 'x'.repeat(100_000);
    client.call(...loopOf(name, "redis.call('SET', KEYS[1], 'stale')"), padding).catch(() => null);
    await until(
      'the write is held',
      async () => (await scrape(leader))['pending_request_bytes']! > padding.length,
    );
    await cluster.kill(proxy, 'SIGKILL');
    expect(await call(leader, 'SET', '{a}key', 'later')).toBe('OK');
    await Promise.all(backlog);
    await until(
      'nothing is held',
      async () => (await scrape(leader))['pending_request_bytes']! < padding.length,
    );
    expect(await call(leader, 'GET', '{a}key')).toBe('later');
    await cluster.launch(proxy);
  },
);
