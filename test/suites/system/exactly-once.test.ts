/**
 * Writes through sessions and proxies while leaders are killed. Each write must be applied the correct number
 * of times.
 */
import { Redis } from 'ioredis';
import { expect, onTestFinished, test } from 'vitest';
import { ExactlyOnce } from '../../../examples/exactly-once.ts';
import type { Cluster } from '../../support/nodes/cluster.ts';
import { ioredisOf, startProcessCluster } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

/** Kills the leader with -9, waits for the next one, and starts the killed node again. */
async function replaceLeader(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  await cluster.kill(leader, 'SIGKILL');
  await cluster.leader();
  await cluster.launch(leader);
}

test('INCR in a session is applied exactly once while leaders are killed and snapshots are taken and installed', async () => {
  const cluster = await startProcessCluster(3, ['--snapshot-entries', '50']);
  const addresses = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
  const admin = new Redis((await cluster.leader()).port);
  await admin.call('ACL', 'SETUSER', 'shop', 'on', '>s3cret', '~counter', '+@all');
  await admin.set('counter', 0);
  admin.disconnect();
  const shop = { username: 'shop', password: 's3cret' };
  const clients = await Promise.all(Array.from({ length: 16 }, () => ExactlyOnce.open(addresses, shop)));
  onTestFinished(() => clients.forEach((client) => client.close()));
  // Error replies reach the caller, whether or not the write consumed its sequence number.
  await expect(clients[0]!.write('LPUSH', 'counter', 'x')).rejects.toThrow('WRONGTYPE');
  await expect(clients[0]!.write('SET', 'other', 'x')).rejects.toThrow('NOPERM');
  const replies: unknown[] = [];
  const stop = new AbortController();
  const running = clients.map(async (client) => {
    while (!stop.signal.aborted) replies.push(await client.write('INCR', 'counter'));
  });
  for (let round = 0; round < 4; round += 1) {
    const before = replies.length;
    await until('answers', () => replies.length > before + 300);
    await replaceLeader(cluster);
  }
  stop.abort();
  await Promise.all(running);
  expect(clients.reduce((sum, { repetitions }) => sum + repetitions, 0)).toBeGreaterThan(0);
  expect(await call(await cluster.leader(), 'GET', 'counter')).toBe(String(replies.length));
  // Each reply comes from a separate execution: no two writes got the same value.
  expect(new Set(replies).size).toBe(replies.length);
});

test('a plain client of a follower with --proxy keeps every acknowledged write when the leader is killed', async () => {
  const cluster = await startProcessCluster(3, ['--proxy']);
  const leader = await cluster.leader();
  const follower = await cluster.follower();
  const acknowledged: string[] = [];
  const failures = new Map<string, string>();
  let increments = 0;
  const stop = new AbortController();
  const clients = Array.from({ length: 8 }, () => ioredisOf(follower));
  const running = clients.map(async (client, writer) => {
    for (let count = 0; !stop.signal.aborted; count += 1) {
      const key = `w${writer}:${count}`;
      try {
        expect(await client.set(key, key)).toBe('OK');
        acknowledged.push(key);
        increments += 1;
        await client.incr('counter');
        // A client reads its own writes through the same node.
        expect(await client.get(key)).toBe(key);
      } catch (error) {
        failures.set(key, String(error));
      }
    }
  });
  await until('writes through the proxy', () => acknowledged.length > 300);
  await cluster.kill(leader, 'SIGKILL');
  const before = acknowledged.length;
  await until('writes after the failover', () => acknowledged.length > before + 300);
  stop.abort();
  await Promise.all(running);
  const reader = ioredisOf(await cluster.leader());
  for (let at = 0; at < acknowledged.length; at += 500) {
    const keys = acknowledged.slice(at, at + 500);
    expect(await reader.mget(keys)).toEqual(keys);
  }
  // No write that the old leader may have applied was retried on the new leader.
  expect(Number(await reader.get('counter'))).toBeLessThanOrEqual(increments);
  expect(Number(await reader.get('counter'))).toBeGreaterThanOrEqual(increments - failures.size);
  // Only requests that were in flight to the leader can have an unknown outcome. All other failed requests
  // were definitely not applied.
  const unknown = [...failures.values()].filter((failure) => failure.includes('UNKNOWN'));
  expect(unknown.length).toBeLessThanOrEqual(clients.length);
  for (const failure of failures.values()) expect(failure).toMatch(/UNKNOWN|CLUSTERDOWN/);
});

test('transactions, WATCH and pipelines work through a proxy', async () => {
  const cluster = await startProcessCluster(3, ['--proxy']);
  const follower = await cluster.follower();
  const [one, two] = [ioredisOf(follower), ioredisOf(await cluster.leader())];
  expect(await one.multi().set('m', '1').incr('m').get('m').exec()).toEqual([
    [null, 'OK'],
    [null, 2],
    [null, '2'],
  ]);
  await one.set('watched', 'a');
  await one.watch('watched');
  await two.set('watched', 'b');
  expect(await one.multi().set('watched', 'c').exec()).toBeNull();
  await one.watch('watched');
  expect(await one.multi().set('watched', 'c').exec()).toEqual([[null, 'OK']]);
  const pipeline = one.pipeline();
  for (let at = 0; at < 1000; at += 1) pipeline.incr('piped').get('piped').ping().call('NOSUCH');
  const results = (await pipeline.exec())!;
  for (let at = 0; at < 1000; at += 1) {
    expect(results[4 * at]).toEqual([null, at + 1]);
    expect(results[4 * at + 1]).toEqual([null, String(at + 1)]);
    expect(results[4 * at + 2]).toEqual([null, 'PONG']);
    expect(String(results[4 * at + 3]![0])).toContain('unknown command');
  }
});
