/**
 * Guarantees that go beyond a single connection to the leader: sessions, HTTP, and reads and writes on
 * followers.
 */
import type { Redis } from 'ioredis';
import { createCluster } from 'redis';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import type { TestNode } from '../../../src/test-server/index.ts';
import { send as sendHttp } from '../../support/http-client.ts';
import { ioredisClusterOf, ioredisOf } from '../../support/resources.ts';
import { call, encode, lines } from '../../support/resp-client.ts';
import { retryTransient, until } from '../../support/wait.ts';
import { followerOf, sharedCluster } from '../../support/test-server.ts';
import { exchange } from '../../support/tools.ts';

async function postCommand(
  node: TestNode,
  body: unknown,
  headers: Record<string, string> = {},
): Promise<{ status: number; body: unknown; replayed: unknown }> {
  const httpPort = Number(new URL(node.httpUrl).port);
  const { status, json, headers: received } = await sendHttp({ httpPort }, 'POST /v1/command', body, headers);
  return { status, body: json, replayed: received['idempotency-replayed'] ?? null };
}

describe('three nodes', () => {
  const cluster = sharedCluster({ args: ['--cluster-enabled', 'yes'] });
  let leader: TestNode;
  let follower: TestNode;

  beforeEach(async () => {
    leader = await cluster().leader();
    follower = await followerOf(cluster());
  });

  /** Returns a client that reads from the current follower and stays with that node. */
  async function reading(): Promise<Redis> {
    const client = ioredisOf(follower);
    await client.readonly();
    return client;
  }

  /** Returns the number of commands that the node's client port has processed so far. */
  async function commandsOf(node: TestNode): Promise<number> {
    return Number(/total_commands_processed:(\d+)/.exec(await call(node, 'INFO', 'stats'))![1]);
  }

  test('every script and TIME gets its own microsecond, in the order of the requests', async () => {
    const script = "return redis.call('TIME')";
    const microseconds = (reply: unknown): number => {
      const [seconds, fraction] = reply as string[];
      return Number(seconds) * 1e6 + Number(fraction);
    };
    const expectIncreasing = (times: number[]): void =>
      expect(times).toEqual([...new Set(times)].sort((a, b) => a - b));
    const client = ioredisOf(leader);
    const pipelined = Array.from({ length: 300 }, (_, at) =>
      client.call(at % 3 ? 'EVAL' : 'EVAL_RO', script, 0),
    );
    expectIncreasing((await Promise.all(pipelined)).map(microseconds));
    const transaction = await client.multi().time().eval(script, 0).eval(script, 0).exec();
    expectIncreasing(transaction!.map(([, reply]) => microseconds(reply)));

    const routes = [
      () => client.time(),
      () => client.call('EVAL_RO', script, 0),
      () => client.eval(script, 0),
      async () => ((await postCommand(follower, ['EVAL', script, '0'])).body as { result: unknown }).result,
    ];
    const times: number[] = [];
    for (let round = 0; round < 10; round++)
      for (const route of routes) times.push(microseconds(await route()));
    expectIncreasing(times);
    for (const route of routes.keys()) {
      const fractions = times.filter((_, at) => at % routes.length === route).map((time) => time % 1000);
      expect(new Set(fractions).size).toBeGreaterThan(5);
    }
  });

  test('a script counts the subscribers of a name that it builds, also after a transfer of leadership', async () => {
    const script =
      "return {redis.call('PUBLISH', 'user:' .. 7, ''), redis.call('PUBSUB', 'NUMSUB', 'user:' .. 7)[2]}";
    const countsAt = (node: TestNode): Promise<unknown> =>
      retryTransient(() => call(node, 'EVAL', script, '0'));
    const [here, there] = [ioredisOf(leader), ioredisOf(follower)];
    expect(await countsAt(leader)).toEqual([0, 0]);
    await Promise.all([here.psubscribe('user:*'), there.subscribe('user:7')]);
    expect(await countsAt(leader)).toEqual([2, 1]);
    const transfer = async (from: TestNode, to: TestNode): Promise<void> => {
      await call(from, 'FAILOVER', 'TO', '127.0.0.1', String(to.port));
      await until('the transfer', async () => (await cluster().leader()) === to);
    };
    await transfer(leader, follower);
    await here.punsubscribe('user:*');
    expect(await countsAt(follower)).toEqual([1, 1]);
    await here.psubscribe('user:*');
    await transfer(follower, leader);
    expect(await countsAt(leader)).toEqual([2, 1]);
  });

  test('HTTP: every node runs commands with text and binary arguments, and returns results and errors', async () => {
    for (const node of [leader, follower]) {
      expect(await postCommand(node, ['SET', 'http', 'ä€'])).toMatchObject({
        status: 200,
        body: { result: 'OK' },
      });
      expect(await postCommand(node, ['GET', 'http'])).toMatchObject({ body: { result: 'ä€' } });
      const bytes = Buffer.from([0, 255, 128]).toString('base64');
      await postCommand(node, ['SET', 'bytes', { base64: bytes }]);
      expect((await postCommand(node, ['GET', 'bytes'])).body).toEqual({ result: { base64: bytes } });
      expect(await postCommand(node, ['INCR', 'http'])).toMatchObject({
        status: 400,
        body: { error: { code: 'ERR', message: 'value is not an integer or out of range' } },
      });
      expect((await postCommand(node, ['MGET', 'http', 'nothing'])).body).toEqual({ result: ['ä€', null] });
      expect(await postCommand(node, ['CLIENT', 'ID'])).toMatchObject({ status: 400 });
      expect(await postCommand(node, { not: 'an array' })).toMatchObject({ status: 400 });
    }
    const form = await fetch(`${leader.httpUrl}/v1/command`, {
      method: 'POST',
      headers: { 'content-type': 'text/plain' },
      body: '["SET","http","from a web page"]',
    });
    expect(form.status).toBe(415);
  });

  test('HTTP: a write with an idempotency key runs once, whichever node it is retried on', async () => {
    const headers = { 'idempotency-key': 'order 4711' };
    expect(await postCommand(leader, ['INCR', 'orders'], headers)).toMatchObject({
      body: { result: 1 },
      replayed: null,
    });
    for (const node of cluster().nodes) {
      expect(await postCommand(node, ['INCR', 'orders'], headers)).toMatchObject({
        status: 200,
        body: { result: 1 },
        replayed: 'true',
      });
    }
    expect(await postCommand(follower, ['INCR', 'others'], headers)).toMatchObject({
      status: 422,
      body: { error: { code: 'KEYREUSED' } },
    });
    expect((await postCommand(leader, ['GET', 'orders'])).body).toEqual({ result: '1' });
    expect((await postCommand(leader, ['GET', 'others'])).body).toEqual({ result: null });
  });

  test("READONLY: a follower reads the leader's latest write, and redirects writes", async () => {
    const [writer, reader] = [ioredisClusterOf([leader]), await reading()];
    for (let at = 0; at < 300; at += 1) {
      await retryTransient(() => writer.set('fresh', at));
      expect(await retryTransient(() => reader.get('fresh'))).toBe(String(at));
    }
    const follows = ioredisOf(await followerOf(cluster()));
    await expect(follows.get('fresh')).rejects.toThrow('MOVED');
    await follows.readonly();
    expect(await follows.get('fresh')).toBe('299');
    await expect(follows.set('fresh', 'x')).rejects.toThrow('MOVED');
    await follows.readwrite();
    await expect(follows.get('fresh')).rejects.toThrow('MOVED');
  });

  test('READONLY: a follower runs a read-only transaction, but not one that contains a write', async () => {
    const reply = '+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n+OK\r\n';
    const request = lines('READONLY', 'WATCH tx', 'MULTI', 'GET tx', 'EXEC', 'MULTI').map(encode).join('');
    expect(await exchange(follower.port, request, reply.length)).toBe(reply);
    const moved = `+OK\r\n+OK\r\n-MOVED 3300 127.0.0.1:${leader.port}\r\n-EXECABORT Transaction discarded because of previous errors.\r\n`;
    const write = lines('READONLY', 'MULTI', 'SET tx 1', 'EXEC').map(encode).join('');
    const got = await exchange(follower.port, write, moved.length);
    expect(got.replace(/MOVED \d+/, 'MOVED 3300')).toBe(moved);
  });

  test('READONLY: a key seen as expired on the leader is gone on the follower, too', async () => {
    const [writer, reader] = [ioredisClusterOf([leader]), await reading()];
    for (let round = 0; round < 20; round += 1) {
      await retryTransient(() => writer.set('brief', 'x', 'PX', 5));
      while ((await retryTransient(() => writer.get('brief'))) !== null);
      expect(await retryTransient(() => reader.get('brief'))).toBeNull();
    }
  });

  test('ioredis reads its own writes from followers', async () => {
    const client = ioredisClusterOf([leader], { scaleReads: 'slave' });
    await retryTransient(() => client.set('scaled', 'first'));
    const before = await Promise.all(cluster().nodes.map(commandsOf));
    for (let at = 0; at < 200; at += 1) {
      await retryTransient(() => client.set('scaled', at));
      expect(await retryTransient(() => client.get('scaled'))).toBe(String(at));
    }
    const after = await Promise.all(cluster().nodes.map(commandsOf));
    const taken = cluster().nodes.map((node, at) => ({ node, commands: after[at]! - before[at]! }));
    const onFollowers = taken
      .filter(({ node }) => node !== leader)
      .reduce((sum, { commands }) => sum + commands, 0);
    expect(onFollowers).toBeGreaterThanOrEqual(200);
    expect(taken.find(({ node }) => node === leader)!.commands).toBeLessThan(300);
  });

  test('ioredis reads its own writes while the leader changes', async () => {
    const client = ioredisClusterOf([leader], { scaleReads: 'slave' });
    let rounds = 0;
    const changed = new AbortController();
    const running = (async () => {
      for (; !changed.signal.aborted || rounds < 300; rounds += 1) {
        await retryTransient(() => client.set('changing', rounds));
        expect(await retryTransient(() => client.get('changing'))).toBe(String(rounds));
      }
    })();
    await until('some rounds', () => rounds > 50);
    // The leader is paused while another one is elected. It resumes still believing that it leads, with
    // requests queued.
    await leader.freeze();
    expect(await cluster().leader()).not.toBe(leader);
    await leader.resume();
    changed.abort();
    await running;
  });

  test('node-redis reads its own writes from followers', async () => {
    const client = createCluster({
      rootNodes: [{ url: leader.url }],
      useReplicas: true,
    });
    client.on('error', () => undefined);
    await client.connect();
    onTestFinished(() => client.destroy());
    await retryTransient(() => client.set('replicas', 'first'));
    const before = await Promise.all(cluster().nodes.map(commandsOf));
    for (let at = 0; at < 200; at += 1) {
      await retryTransient(() => client.set('replicas', String(at)));
      expect(await retryTransient(() => client.get('replicas'))).toBe(String(at));
    }
    const after = await Promise.all(cluster().nodes.map(commandsOf));
    const onFollowers = cluster().nodes.reduce(
      (sum, node, at) => (node === leader ? sum : sum + after[at]! - before[at]!),
      0,
    );
    // The client spreads its reads over all nodes, the leader included.
    expect(onFollowers).toBeGreaterThanOrEqual(100);
  });
});
