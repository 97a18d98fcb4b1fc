/** Blocked clients in a cluster of real processes. */
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { Random } from '../../../src/store/base/random.ts';
import { RedisServer, redisServerFound } from '../../differential/redis-server.ts';
import { connectTo, suiteCluster } from '../../support/resources.ts';
import { lines, plain, type RespClient, type WireReply } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import type { NodeProcess } from '../../support/nodes/cluster.ts';

const LOST = 'the connection was lost';

const cluster = suiteCluster(3);
let leader: NodeProcess;
/** Counts the blocked clients, and runs the other commands of a test. */
let control: RespClient;

beforeEach(async () => {
  leader = await cluster.leader();
  control = await connectTo(leader);
  await run('FLUSHALL');
});

/** Runs a command on the leader. */
function run(line: string): Promise<WireReply> {
  return control.call(...line.split(' '));
}

interface PendingRequest {
  readonly client: RespClient;
  /** The reply, or the error message if the command failed or the connection was lost. */
  readonly reply: Promise<WireReply>;
}

async function ask(line: string): Promise<PendingRequest> {
  const client = await connectTo(leader);
  return { client, reply: client.call(...line.split(' ')).catch((error: Error) => error.message) };
}

async function blockedClients(client: RespClient): Promise<number> {
  return Number(/blocked_clients:(\d+)/.exec(await client.call('INFO', 'clients'))?.[1]);
}

/** Blocks one client per command line, in this order, and returns them. */
async function waiting(...lines: readonly string[]): Promise<PendingRequest[]> {
  const pending: PendingRequest[] = [];
  for (const line of lines) {
    pending.push(await ask(line));
    await until('the client to block', async () => (await blockedClients(control)) === pending.length);
  }
  // A client counts as blocked while its first attempt is still in flight. This write is ordered after all
  // those attempts.
  await run('DEL nothing');
  return pending;
}

function replies(pending: readonly PendingRequest[]): Promise<WireReply[]> {
  return Promise.all(pending.map(({ reply }) => reply));
}

test('three blocked clients are served in the order in which they blocked', async () => {
  const pending = await waiting('BLPOP k 0', 'BLPOP k 0', 'BLPOP other k 0');
  await run('RPUSH k a');
  expect(await pending[0]!.reply).toEqual(['k', 'a']);
  expect(await blockedClients(control)).toBe(2);
  await run('RPUSH k b c');
  expect(await replies(pending)).toEqual([
    ['k', 'a'],
    ['k', 'b'],
    ['k', 'c'],
  ]);
});

test('a client that has timed out does not consume a later element', async () => {
  const [short, long] = [await ask('BLPOP k 0.2'), await ask('BLPOP k 0')];
  expect(await short.reply).toBeNull();
  await until('the other client to block', async () => (await blockedClients(control)) === 1);
  await run('RPUSH k a b');
  expect(await long.reply).toEqual(['k', 'a']);
  expect(await run('LRANGE k 0 -1')).toEqual(['b']);
});

test('commands pipelined after a BLPOP run only once it has been served', async () => {
  const client = await connectTo(leader);
  const all = client.send(lines('SET a 1', 'BLPOP k 0', 'INCR a', 'BLPOP k 0', 'GET a'));
  await until('the client to block', async () => (await blockedClients(control)) === 1);
  expect(await run('GET a')).toBe('1');
  await run('RPUSH k v');
  await until('the client to block again', async () => (await run('GET a')) === '2');
  await run('RPUSH k w');
  expect(await all).toEqual(['OK', ['k', 'v'], 2, ['k', 'w'], '2']);
});

test('one push passes an element through a chain of blocked moves', async () => {
  const pending = await waiting('BLMOVE a b LEFT RIGHT 0', 'BRPOPLPUSH b c 0', 'BLMPOP 0 1 c RIGHT');
  await run('RPUSH a v');
  expect(await replies(pending)).toEqual(['v', 'v', ['c', ['v']]]);
  expect(await run('DBSIZE')).toBe(0);
});

test('a blocked client that disconnects does not consume an element', async () => {
  const [gone, stays] = await waiting('BLPOP k 0', 'BLPOP k 0');
  gone!.client.close();
  await until('the node to notice the disconnect', async () => (await blockedClients(control)) === 1);
  await run('RPUSH k v');
  expect(await stays!.reply).toEqual(['k', 'v']);
});

test('a blocked client that is killed just before a push does not consume the element', async () => {
  for (let round = 0; round < 20; round++) {
    await waiting('BLPOP k 0');
    expect((await control.send(lines('CLIENT KILL TYPE normal', 'RPUSH k v', 'LPOP k'))).at(-1)).toBe('v');
  }
});

test('two thousand blocked clients are each served once, in order', async () => {
  const [count, wave] = [2000, 50];
  const pending: PendingRequest[] = [];
  while (pending.length < count) {
    // Clients in the same wave may reach the node in any order.
    pending.push(...(await Promise.all(Array.from({ length: wave }, () => ask('BLPOP k 0')))));
    await until('all clients to block', async () => (await blockedClients(control)) === pending.length);
  }
  const values = Array.from({ length: count }, (_, at) => `${at}`);
  for (const value of values.slice(0, 100)) await run(`RPUSH k ${value}`);
  await run(`RPUSH k ${values.slice(100).join(' ')}`);
  const served = (await replies(pending)).map((reply) => Number((reply as readonly string[])[1]));
  expect(new Set(served).size).toBe(count);
  expect(served.map((value) => Math.floor(value / wave))).toEqual(
    served.map((_, at) => Math.floor(at / wave)),
  );
  expect(await run('EXISTS k')).toBe(0);
  await cluster.converged();
});

test('BLPOP works with ioredis and node-redis', async () => {
  const io = new Redis(leader.port);
  const node = await createClient({ url: `redis://127.0.0.1:${leader.port}` }).connect();
  onTestFinished(() => {
    io.disconnect();
    node.destroy();
  });
  expect(await io.blpop('k', 0.05)).toBeNull();
  expect(await node.blPop('k', 0.05)).toBeNull();
  const popped = [io.blpop('k', 0), node.blPop('k', 0)];
  await until('both clients to block', async () => (await blockedClients(control)) === 2);
  await run('RPUSH k v v');
  expect(await Promise.all(popped)).toEqual([['k', 'v'], { key: 'k', element: 'v' }]);
});

describe('when the leader is lost', () => {
  test('to a graceful shutdown, all blocked clients are disconnected', async () => {
    const pending = await waiting('BLPOP k 0', 'BLPOP k 0', 'XREAD BLOCK 0 STREAMS s $');
    await cluster.kill(leader, 'SIGTERM');
    expect(await replies(pending)).toEqual([LOST, LOST, LOST]);
    await cluster.launch(leader);
  });

  test('to a crash, all blocked clients are disconnected', async () => {
    const pending = await waiting('BLPOP k 0', 'BLPOP k 0');
    await cluster.kill(leader);
    expect(await replies(pending)).toEqual([LOST, LOST]);
    await cluster.launch(leader);
  });

  test('because it has no majority, blocked clients are disconnected although nothing can be committed', async () => {
    const pending = await waiting(...Array.from({ length: 20 }, () => 'BLPOP k 0'));
    const followers = cluster.nodes.filter((node) => node !== leader);
    for (const node of followers) await cluster.kill(node);
    expect(new Set(await replies(pending))).toEqual(new Set([LOST]));
    await cluster.launchAll(followers);
  });
});

test.runIf(redisServerFound())(
  'random blocked clients are served at the same point and in the same order as by Redis',
  async () => {
    await using redis = await RedisServer.start();
    const random = new Random();
    random.seed(1, 0);
    const pick = (...items: string[]) => items[Math.floor(random.next() * items.length)]!;
    const key = () => pick('a', 'b', 'c');

    async function play(
      open: () => Promise<RespClient>,
      waits: string[],
      writes: string[],
    ): Promise<WireReply[]> {
      const [writer, ...waiters] = await Promise.all(['', ...waits].map(open));
      const send = (to: RespClient, ...texts: string[]) => to.send(lines(...texts));
      await send(writer!, 'FLUSHALL', 'SET text x', 'XGROUP CREATE s g $ MKSTREAM');
      const [ids, pending] = [[] as number[], [] as Promise<WireReply>[]];
      for (const [at, waiter] of waiters.entries()) {
        ids.push(Number((await send(waiter, 'CLIENT ID'))[0]));
        pending.push(send(waiter, waits[at]!));
        while ((await blockedClients(writer!)) <= at);
      }
      const written = await send(
        writer!,
        ...writes.flatMap((line) => [...line.split('; '), 'EXISTS a b c z']),
      );
      await send(writer!, ...ids.map((id) => `CLIENT UNBLOCK ${id}`));
      const outcome = [...written, ...(await Promise.all(pending))].map(plain);
      for (const client of [writer!, ...waiters]) client.close();
      return outcome;
    }

    for (let round = 0; round < 60; round++) {
      const waits = Array.from({ length: 5 }, () =>
        pick(
          `BLPOP ${key()} ${key()} 0`,
          `BRPOPLPUSH ${key()} ${pick('text', key(), key())} 0`,
          `BLMPOP 0 1 ${key()} LEFT COUNT 2`,
          'BZPOPMIN z 0',
          'XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >',
        ),
      );
      const writes = Array.from({ length: 5 }, (_, at) =>
        pick(
          `RPUSH ${key()} x${at}`,
          `LPUSH ${key()} x${at} y${at} z${at}`,
          `MULTI; RPUSH ${key()} x${at}; RPUSH ${key()} y${at}; LPOP ${key()}; EXEC`,
          `EVAL return(redis.call('RPUSH',KEYS[1],1,2)) 1 ${key()}`,
          `RPUSH new x${at} y${at}; RENAME new ${key()}`,
          `ZADD z ${at} x${at}`,
          `XADD s 1-${at} f v; XPENDING s g`,
        ),
      );
      const expected = await play(() => redis.connect(), waits, writes);
      expect(await play(() => connectTo(leader), waits, writes), [...waits, ...writes].join(', ')).toEqual(
        expected,
      );
    }
  },
);
