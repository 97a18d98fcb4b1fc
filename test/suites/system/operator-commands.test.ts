/** The SAVE, FAILOVER and SHUTDOWN commands on real nodes. */
import { expect, test } from 'vitest';
import { ioredisOf, RECONNECTING, startProcessCluster } from '../../support/resources.ts';

test('SAVE takes a snapshot, FAILOVER transfers leadership to the given node, and SHUTDOWN exits cleanly', async () => {
  const cluster = await startProcessCluster(3);
  const leader = await cluster.leader();
  const client = ioredisOf(leader, RECONNECTING);
  for (let at = 0; at < 100; at += 1) await client.set(`key:${at}`, 'value');
  const before = await cluster.status(leader);
  expect(await client.call('SAVE')).toBe('OK');
  const after = await cluster.status(leader);
  expect(after?.snapshotIndex).toBeGreaterThan(before?.snapshotIndex ?? 0);
  const info = await client.info('persistence');
  expect(info).toMatch(/rdb_saves:1\r\n/);
  expect(await client.call('BGSAVE')).toBe('Background saving started');
  expect(await client.call('WAITAOF', '1', '1', '5000')).toEqual([1, expect.any(Number)]);

  const [successor] = cluster.nodes.filter((node) => node !== leader);
  expect(await client.call('FAILOVER', 'TO', '127.0.0.1', String(successor?.port))).toBe('OK');
  await expect.poll(async () => (await cluster.status(successor!))?.role).toBe('leader');

  const last = ioredisOf(successor!, RECONNECTING);
  // SHUTDOWN sends no reply: the connection closes.
  last.call('SHUTDOWN').catch(() => null);
  expect(await cluster.ended(successor!)).toBe(0);
  const next = await cluster.leader();
  await expect.poll(() => ioredisOf(next, RECONNECTING).get('key:99')).toBe('value');
  await cluster.launch(successor!);
});
