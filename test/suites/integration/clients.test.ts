import { createClient, createCluster } from 'redis';
import { beforeEach, describe, expect, test } from 'vitest';
import type { TestNode } from '../../../src/test-server/index.ts';
import { run } from '../../support/processes.ts';
import { ioredisClusterOf, ioredisOf } from '../../support/resources.ts';
import { encode } from '../../support/resp-client.ts';
import { followerOf, sharedCluster } from '../../support/test-server.ts';
import { exchange, hasTool } from '../../support/tools.ts';

const cluster = sharedCluster({ args: ['--cluster-enabled', 'yes'] });
let leader: TestNode;
let follower: TestNode;

beforeEach(async () => {
  leader = await cluster().leader();
  follower = await followerOf(cluster());
});

describe('ioredis', () => {
  test('runs commands and transactions on a single connection to the leader', async () => {
    const client = ioredisOf(leader);
    expect(await client.set('single', 'ä€\0')).toBe('OK');
    expect(await client.get('single')).toBe('ä€\0');
    expect(await client.incr('counter')).toBe(1);
    expect(await client.multi().set('m', '1').incr('m').get('m').exec()).toEqual([
      [null, 'OK'],
      [null, 2],
      [null, '2'],
    ]);
    expect(await client.pexpire('m', 100_000)).toBe(1);
    expect(await client.pttl('m')).toBeGreaterThan(0);
  });

  test('a cluster client can start from any one node', async () => {
    for (const node of cluster().nodes) {
      const client = ioredisClusterOf([node]);
      await client.set(`from ${node.id}`, node.id);
      expect(await client.get(`from ${node.id}`)).toBe(node.id);
    }
  });

  test('WATCH aborts a transaction when another client changes the key', async () => {
    const [one, two] = [ioredisOf(leader), ioredisOf(leader)];
    await one.set('watched', 'a');
    await one.watch('watched');
    await two.set('watched', 'b');
    expect(await one.multi().set('watched', 'c').exec()).toBeNull();
    expect(await two.get('watched')).toBe('b');
  });
});

describe('node-redis', () => {
  test('runs commands on a single connection to the leader', async () => {
    const client = await createClient({ url: leader.url }).connect();
    expect(await client.set('node-redis', 'v', { condition: 'NX' })).toBe('OK');
    expect(await client.get('node-redis')).toBe('v');
    expect(await client.mGet(['node-redis', 'nothing'])).toEqual(['v', null]);
    client.destroy();
  });

  test('a cluster client can start from a follower', async () => {
    const client = await createCluster({
      rootNodes: [{ url: follower.url }],
    }).connect();
    await client.set('k', 'v');
    expect(await client.get('k')).toBe('v');
    client.destroy();
  });
});

test.skipIf(!hasTool('redis-cli'))('redis-cli -c follows the redirect of a follower', async () => {
  const cli = (...args: string[]): Promise<string> =>
    run('redis-cli', ['-c', '-p', `${follower.port}`, ...args]);
  expect((await cli('SET', 'cli', 'value')).trim()).toBe('OK');
  expect((await cli('GET', 'cli')).trim()).toBe('value');
});

test('a follower redirects to the leader with the slot of the key', async () => {
  const reply = `-MOVED 12182 127.0.0.1:${leader.port}\r\n`;
  expect(await exchange(follower.port, encode(['GET', 'foo']), reply.length)).toBe(reply);
});

test('a pipelined burst of mixed commands keeps its order', async () => {
  const rounds = 300;
  let request = '';
  let expected = '';
  for (let round = 0; round < rounds; round += 1) {
    const value = `value ${round}`;
    request +=
      encode(['SET', 'burst', value]) + encode(['GET', 'burst']) + encode(['PING']) + encode(['NOSUCH']);
    expected += `+OK\r\n$${value.length}\r\n${value}\r\n+PONG\r\n-ERR unknown command 'NOSUCH', with args beginning with: \r\n`;
    request +=
      encode(['MULTI']) +
      encode(['INCR', 'n']) +
      encode(['GET', 'burst']) +
      encode(['EXEC']) +
      encode(['ECHO', value]);
    expected += `+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:${round + 1}\r\n$${value.length}\r\n${value}\r\n$${value.length}\r\n${value}\r\n`;
  }
  expect(await exchange(leader.port, request, expected.length)).toBe(expected);
});

test('no increment is lost with a hundred concurrent clients', async () => {
  const clients = Array.from({ length: 100 }, () => ioredisOf(leader));
  await Promise.all(
    clients.map(async (client, at) => {
      for (let round = 0; round < 20; round += 1) await client.incrby('shared', at);
    }),
  );
  expect(await clients[0]!.get('shared')).toBe(String((20 * (99 * 100)) / 2));
});
