/**
 * Clients of a gateway, with their default settings, while any node fails. `GATEWAY_FAULTS` sets how often.
 */
import { createInterface } from 'node:readline';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { describe, expect, test } from 'vitest';
import { type CrowdEvent, EVENTS } from '../../soak/applications/crowd/events.ts';
import { Processes } from '../../support/faults/processes.ts';
import { registerLog } from '../../support/node-logs.ts';
import { Cluster, type NodeProcess } from '../../support/nodes/cluster.ts';
import { GatewayProcess } from '../../support/nodes/gateway.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { Program } from '../../support/processes.ts';
import { hasPythonModule, PYTHON } from '../../support/tools.ts';
import { until } from '../../support/wait.ts';

const FAULTS = Number(process.env['GATEWAY_FAULTS'] ?? 12);
const PAYLOAD = 'p'.repeat(10_000);

/** Runs a transaction for each line of stdin. redis-py would replace a closed connection without a word. */
const REDIS_PY = `
import sys, redis
client = redis.from_url(sys.argv[1])
connection = client.connection_pool.get_connection('PING')
first = connection._sock
client.connection_pool.release(connection)
for line in sys.stdin:
    counts = client.pipeline().incr('python').incr('python').execute()
    assert connection._sock is first, 'the connection was closed'
    print(counts, flush=True)
`;

const KINDS: readonly Pick<CrowdEvent, 'begin' | 'end'>[] = [
  { begin: ({ machines, node }) => machines.pause(node), end: ({ machines, node }) => machines.resume(node) },
  ...['kill', 'restart', 'partition', 'power-loss', 'removal'].map((name) => EVENTS[name]!),
];

/** Each loop checks every reply, so a write that runs twice, or not at all, is a problem. */
class Load {
  readonly problems: string[] = [];
  readonly #steps: number[] = [];
  readonly #loops: Promise<unknown>[] = [];
  readonly #closes: (() => void)[] = [];
  readonly #url: string;
  #isRunning = true;
  #published = 0;
  #received = 0;

  constructor(url: string) {
    this.#url = url;
  }

  async start() {
    const shared = this.#ioredis();
    for (const key of ['a', 'b', 'c', 'd'])
      this.#loop(
        async () => [await shared.incr(key), await shared.get(key)],
        (n) => [n, `${n}`],
      );
    const nodeRedis = createClient({ url: `${this.#url}/1` });
    await nodeRedis.on('error', (error) => this.problems.push(`node-redis: ${error}`)).connect();
    this.#closes.push(() => nodeRedis.destroy());
    this.#loop(
      () =>
        Promise.all([
          nodeRedis.get('mixed'),
          nodeRedis.incr('mixed'),
          nodeRedis.get('mixed'),
          nodeRedis.incr('other'),
        ]),
      (n) => [n === 1 ? null : `${n - 1}`, n, `${n}`, n],
    );
    this.#loop(
      () => nodeRedis.multi().incr('a').incr('b').exec(),
      (n) => [n, n],
    );
    this.#loop(
      () => shared.eval("return redis.call('incr', KEYS[1])", 1, 'script'),
      (n) => n,
    );
    const loader = this.#ioredis();
    this.#loop(
      async () => String(await loader.script('LOAD', 'return 1')).length,
      () => 40,
    );
    const watcher = this.#ioredis();
    this.#loop(
      async () => {
        await watcher.watch('watched');
        const value = Number(await watcher.get('watched'));
        return watcher
          .multi()
          .set('watched', value + 1)
          .get('watched')
          .exec();
      },
      (n) => [
        [null, 'OK'],
        [null, `${n}`],
      ],
    );
    for (const queue of ['jobs1', 'jobs3']) this.#queue(shared, queue);
    await this.#subscribe(shared);
    if (hasPythonModule('redis')) this.#redisPy();
  }

  #redisPy() {
    const program = new Program(PYTHON, ['-c', REDIS_PY, this.#url]);
    const lines = createInterface(program.child.stdout)[Symbol.asyncIterator]();
    this.#closes.push(() => program.child.kill('SIGKILL'));
    this.#loop(
      async () => {
        program.child.stdin.write('\n');
        return (await lines.next()).value ?? (await program.ended).err;
      },
      (n) => `[${2 * n - 1}, ${2 * n}]`,
    );
  }

  #queue(producer: Redis, queue: string) {
    const worker = this.#ioredis();
    this.#loop(
      async (n) => {
        const [popped] = await Promise.all([worker.blpop(queue, 0), producer.rpush(queue, `${n}${PAYLOAD}`)]);
        return popped?.[1] === `${n}${PAYLOAD}` || popped?.[1].slice(0, 20);
      },
      () => true,
    );
  }

  async #subscribe(publisher: Redis) {
    const subscriber = this.#ioredis();
    await subscriber.subscribe('news');
    subscriber.on('message', (_, message) => {
      if (Number(message) !== ++this.#received)
        this.problems.push(`message ${message} instead of ${this.#received}`);
    });
    this.#loop(
      async (n) => void (await publisher.publish('news', `${(this.#published = n)}`)),
      () => undefined,
    );
  }

  #ioredis() {
    const client = new Redis(this.#url);
    client.on('error', (error) => this.problems.push(`ioredis: ${error}`));
    client.on('close', () => this.#isRunning && this.problems.push('a connection was closed'));
    this.#closes.push(() => client.disconnect());
    return client;
  }

  #loop(step: (n: number) => Promise<unknown>, expected: (n: number) => unknown) {
    const at = this.#steps.push(0) - 1;
    const run = async () => {
      for (let n = 1; this.#isRunning; this.#steps[at] = n++) expect(await step(n)).toEqual(expected(n));
    };
    this.#loops.push(run().catch((error) => this.problems.push(`loop ${at}: ${error}`)));
  }

  /** Waits until every loop has made further steps. */
  async progress() {
    const before = [...this.#steps];
    await until(
      'progress of all clients',
      () => this.problems.length > 0 || this.#steps.every((n, at) => n > before[at]! + 3),
    );
    expect(this.problems).toEqual([]);
  }

  async stop() {
    this.#isRunning = false;
    await Promise.all(this.#loops);
    await until('all messages', () => this.#received >= this.#published);
    expect(this.problems).toEqual([]);
  }

  [Symbol.dispose]() {
    this.#isRunning = false;
    for (const close of this.#closes) close();
  }
}

async function startLoad(nodes: readonly NodeProcess[], stack: AsyncDisposableStack) {
  const { credentials } = nodes[0]!;
  const gateway = stack.use(
    await GatewayProcess.start(nodes, credentials ? ['--tls-ca', credentials.caFile] : []),
  );
  registerLog('gateway', () => gateway.program.out + gateway.program.err);
  const load = stack.use(
    new Load(
      `redis://${credentials ? `:${encodeURIComponent(credentials.password)}@` : ''}127.0.0.1:${gateway.port}`,
    ),
  );
  await load.start();
  await load.progress();
  return { gateway, load };
}

describe.each([1, 2])('with %i installed shards', (shards) => {
  test('faults of any node, and a rolling restart, are only a pause', {
    timeout: 180_000 + 30_000 * FAULTS,
  }, async () => {
    await using stack = new AsyncDisposableStack();
    const options = { size: 3, clusters: shards, installed: true };
    const machines = stack.adopt(await Processes.create(options), (each) => each.dispose());
    await machines.bootstrap();
    if (shards > 1) await machines.sharded.rebalance();
    const { load } = await startLoad(machines.clusters[0]!.nodes, stack);
    const endure = async (kind: (typeof KINDS)[number], cluster: Cluster, node: NodeProcess) => {
      await kind.begin({ machines, cluster, node });
      await load.progress();
      await kind.end?.({ machines, cluster, node });
      await cluster.connected();
      await load.progress();
    };
    for (let fault = 0; fault < FAULTS; fault++) {
      const cluster = machines.clusters[Math.floor(fault / KINDS.length) % shards]!;
      const node = await (fault % 7 === 6 ? cluster.follower() : cluster.leader());
      await endure(KINDS[fault % KINDS.length]!, cluster, node);
      if (fault % 10 === 9) console.log(`${shards} shards: ${fault + 1} faults`);
    }
    for (const cluster of machines.clusters)
      for (const node of cluster.nodes) await endure(EVENTS['restart']!, cluster, node);
    await load.stop();
    machines.checkNoExit();
    for (const cluster of machines.clusters) await cluster.compareDigests();
  });
});

test('slots migrate while the leader of their source crashes', async () => {
  await using stack = new AsyncDisposableStack();
  const sharded = stack.adopt(await Sharded.start(2, 3), (each) => each.stop());
  const [source] = sharded.shards.values();
  const { load } = await startLoad(source!.nodes, stack);
  await sharded.rebalance();
  await source!.restart(await source!.leader(), 'SIGKILL');
  await load.progress();
  await load.stop();
});

test('the gateway learns the members, and outlives the only address that it was given', async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.adopt(await Cluster.start(3), (each) => each.stop());
  const first = await cluster.leader();
  const { gateway, load } = await startLoad([first], stack);
  await until('links to all members', async () => (await gateway.metric('nodes')) === 3);
  await cluster.kill(first, 'SIGKILL');
  await load.progress();
  await load.stop();
  expect(gateway.program.out).toContain(`the leader is 127.0.0.1:${(await cluster.leader()).port}`);
});
