/**
 * Cluster clients while slots migrate between three shards. Applications must see no error, and no write may
 * be lost or applied twice.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { Queue, Worker } from 'bullmq';
import { Cluster as ClusterClient } from 'ioredis';
import { createCluster } from 'redis';
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { keySlot } from '../../../src/store/slots/slot.ts';
import { Cluster } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { hasPythonModule, hasTool, PYTHON } from '../../support/tools.ts';
import { run } from '../../support/processes.ts';
import { call } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';

const host = '127.0.0.1';

/** The slot of this hash tag migrates. The other tags map to the slot ranges of `main`, `s2` and `s3`. */
const TAG = '{moves}';
const TAGS = [TAG, '{b}', '{c}', '{a}'];

let sharded: Sharded;
let port: number;
/** Clients that read the slot map while the cluster had only one shard. */
let early: { ioredis: ClusterClient; nodeRedis: NodeRedis };
const errors: unknown[] = [];

type NodeRedis = ReturnType<typeof newNodeRedis>;

// oxlint-disable-next-line typescript/explicit-function-return-type
function newNodeRedis() {
  const client = createCluster({ rootNodes: [{ url: `redis://${host}:${port}` }] });
  return client.on('error', (error) => errors.push(error));
}

function newIoredis(options: ConstructorParameters<typeof ClusterClient>[1] = {}): ClusterClient {
  // The default timeout of one second would make the test fail on a busy machine.
  const client = new ClusterClient([{ host, port }], { slotsRefreshTimeout: 30_000, ...options });
  return client.on('error', (error) => errors.push(error));
}

function ioredis(options?: Parameters<typeof newIoredis>[0]): ClusterClient {
  const client = newIoredis(options);
  onTestFinished(() => client.disconnect());
  return client;
}

function nodeRedis(): Promise<NodeRedis> {
  const client = newNodeRedis();
  onTestFinished(() => client.destroy());
  return client.connect();
}

beforeAll(async () => {
  const [main, s2, s3] = await Promise.all([Cluster.start(1), Cluster.start(3), Cluster.start(1)]);
  sharded = new Sharded(main, s2, s3);
  ({ port } = await main.leader());
  early = { ioredis: newIoredis(), nodeRedis: await newNodeRedis().connect() };
  await early.ioredis.set('{a}early', 'there');
  await sharded.addAll();
  await sharded.move('5461-10922', 's2');
  await sharded.move('10923-16383', 's3');
});
afterAll(async () => {
  try {
    early.ioredis.disconnect();
    early.nodeRedis.destroy();
  } finally {
    await sharded.stop();
  }
});
beforeEach(() => sharded.move(`${keySlot(TAG)}`, 'main'));

/**
 * Migrates the slot of {@link TAG} through all shards and back. `between` runs before and after each
 * migration.
 */
async function tour(between: () => Promise<unknown>): Promise<void> {
  await between();
  for (const to of ['s2', 's3', 's2', 'main']) {
    expect(await sharded.move(`${keySlot(TAG)}`, to)).toMatchObject([{ phase: 'done' }]);
    await between();
  }
  expect(errors.splice(0)).toEqual([]);
}

/**
 * Runs each step in a loop during a {@link tour}, at least once between any two migrations. Resolves to the
 * number of rounds that each step ran.
 */
async function duringTour(...steps: readonly ((round: number) => Promise<unknown>)[]): Promise<number[]> {
  const rounds = steps.map(() => 0);
  const end = new AbortController();
  const loops = steps.map(async (step, at) => {
    for (; !end.signal.aborted; rounds[at]!++) await step(rounds[at]! + 1);
  });
  const touring = tour(() => {
    const before = [...rounds];
    return until('all clients to make progress', () => {
      end.signal.throwIfAborted();
      return rounds.every((count, at) => count > before[at]! + 1);
    });
  });
  await Promise.all([touring, ...loops].map((work) => work.finally(() => end.abort())));
  return rounds;
}

/** Returns a step that increments a counter of each tag. Each reply must be the number of the round. */
function counting(name: string, incr: (key: string) => Promise<unknown>): (round: number) => Promise<void> {
  return async (round) =>
    expect(await Promise.all(TAGS.map((tag) => incr(tag + name))), name).toEqual(TAGS.map(() => round));
}

/**
 * Starts a program. Returns a function that sends it a line, and resolves to the line that it prints in
 * response.
 */
function program(command: string, args: readonly string[]): (line: string) => Promise<string> {
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  onTestFinished(async () => void (child.kill(), await closed));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return async (line) => {
    child.stdin.write(`${line}\n`);
    for (;;) {
      const { value = `${command} has exited` } = (await lines.next()) as { value?: string };
      if (!value.startsWith('-> Redirected')) return value;
    }
  };
}

const INCR = "return redis.call('INCR', KEYS[1])";

test('ioredis increments exactly once with commands, scripts, pipelines and transactions', async () => {
  const client = ioredis();
  const sha = (await early.ioredis.script('LOAD', INCR)) as string;
  const only = (replies: [Error | null, unknown][] | null): unknown => replies?.[0]?.[0] ?? replies?.[0]?.[1];
  await duringTour(
    counting('io-early', (key) => early.ioredis.incr(key)),
    counting('io-script', (key) => client.evalsha(sha, 1, key)),
    counting('io-pipeline', (key) => client.pipeline().incr(key).get(key).exec().then(only)),
    counting('io-multi', (key) => client.multi().incr(key).get(key).exec().then(only)),
  );
  expect(await early.ioredis.get('{a}early')).toBe('there');
});

test('ioredis reads its own writes from followers', async () => {
  const client = ioredis({ scaleReads: 'slave' });
  // Simulate a slower network, where refreshing the slot map takes longer than many redirects.
  const refresh = client.refreshSlotsCache.bind(client);
  client.refreshSlotsCache = (done) => void setTimeout(() => refresh(done), 100);
  await client.set(`${TAG}constant`, 'same');
  const read = async (): Promise<void> => expect(await client.get(`${TAG}constant`)).toBe('same');
  await duringTour(
    counting('io-follower', (key) => client.incr(key).then(async () => Number(await client.get(key)))),
    read,
    read,
  );
});

test('node-redis increments exactly once with commands, scripts and transactions', async () => {
  const client = await nodeRedis();
  await duringTour(
    counting('node-early', (key) => early.nodeRedis.incr(key)),
    counting('node-script', (key) => client.eval(INCR, { keys: [key] })),
    counting('node-multi', async (key) => (await client.multi().incr(key).get(key).exec())[0]),
  );
});

test.runIf(hasPythonModule('redis'))(
  'redis-py increments exactly once with commands, scripts and pipelines',
  async () => {
    const keys = TAGS.map((tag) => `${tag}python`);
    const python = program(PYTHON, [resolve(import.meta.dirname, 'shards.py'), `${port}`, ...keys]);
    await duringTour(async (round) => expect(await python('')).toBe(`${3 * round}`));
  },
);

test.skipIf(!hasTool('redis-cli'))('redis-cli -c increments exactly once', async () => {
  const cli = program('redis-cli', ['-c', '-p', `${port}`]);
  await duringTour(async (round) => {
    for (const tag of TAGS) expect(await cli(`INCR ${tag}cli`)).toBe(`${round}`);
  });
});

test('blocked clients follow their keys to the new shard', async () => {
  const [writer, first, second] = [ioredis(), ioredis(), await nodeRedis()];
  const wait = (): Promise<unknown> =>
    Promise.all([first.blpop(`${TAG}first`, 0), second.blPop(`${TAG}second`, 0)]);
  const blocked = async (): Promise<boolean> => {
    const infos = await Promise.all(sharded.nodes.map((node) => call(node, 'INFO', 'clients')));
    return infos.some((info) => (info as string).includes('blocked_clients:2'));
  };
  let popped = wait();
  await tour(async () => {
    await until('both clients to block on the owning shard', blocked);
    for (const key of ['first', 'second']) await writer.rpush(TAG + key, 'job');
    expect(await popped).toMatchObject([[`${TAG}first`, 'job'], { element: 'job' }]);
    popped = wait();
    await until('both clients to block again', blocked);
  });
  for (const key of ['first', 'second']) await writer.rpush(TAG + key, 'job');
  await popped;
});

test.each(['ioredis', 'node-redis'])('a sharded subscriber of %s follows its channel', async (library) => {
  const channel = TAG + library;
  const received: string[] = [];
  const publisher = ioredis();
  if (library === 'node-redis') await (await nodeRedis()).sSubscribe(channel, (text) => received.push(text));
  else {
    const client = ioredis({ shardedSubscribers: true });
    await once(client, 'ready');
    await client.on('smessage', (_channel: string, text: string) => received.push(text)).ssubscribe(channel);
  }
  const sent: string[] = [];
  await tour(async () => {
    const text = `${sent.length}`;
    sent.push(text);
    // As with Redis, messages are lost until the client has resubscribed on the target shard.
    await until('a receiver', async () => (await publisher.spublish(channel, text)) === 1);
    await expect.poll(() => received).toEqual(sent);
  });
});

test('BullMQ runs every job exactly once', async () => {
  const options = (): { connection: ClusterClient; prefix: string } => ({
    connection: ioredis({ redisOptions: { maxRetriesPerRequest: null } }),
    prefix: TAG,
  });
  const done: number[] = [];
  const queue = new Queue<number>('jobs', options()).on('error', (error) => errors.push(error));
  onTestFinished(() => queue.close());
  for (const _ of [1, 2]) {
    const worker = new Worker<number>('jobs', async ({ data }) => done.push(data), options());
    worker.on('error', (error) => errors.push(error));
    onTestFinished(() => worker.close());
  }
  let added = 0;
  const add = (): Promise<unknown> => queue.add('job', added++, { delay: added % 5 === 0 ? 20 : 0 });
  const allDone = (): Promise<void> =>
    until('all jobs to be done', async () => (await queue.getCompletedCount()) === added);
  await duringTour((round) => (round % 10 === 0 ? allDone() : add()));
  // Now the workers are blocked while their slot moves.
  await tour(() => add().then(allDone));
  expect(done.sort((one, other) => one - other)).toEqual(Array.from({ length: added }, (_, at) => at));
});

test.skipIf(!hasTool('redis-cli') || !hasTool('redis-benchmark'))(
  "Redis's tools see all shards",
  async () => {
    const checked = await run('redis-cli', ['--cluster', 'check', `${host}:${port}`]);
    expect(checked).toContain('All nodes agree about slots configuration');
    expect(checked).toContain('All 16384 slots covered');
    expect(await run('redis-cli', ['--cluster', 'info', `${host}:${port}`])).toMatch(/\d+ keys in 3 masters/);
    const load = ['--cluster', '-p', `${port}`, '-t', 'set,get', '-n', '600', '-c', '6', '-q'];
    expect(await run('redis-benchmark', load)).toMatch(/3 master nodes.*SET: [\d.]+ req.*GET: [\d.]+ req/s);
  },
);
