/** The clients of an application. Only their libraries retry: after an error, they make the next call. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, Redis } from 'ioredis';
import { type Connection, StoreError } from '../../../src/client/index.ts';
import type { Soak } from '../run.ts';
import type { HttpAddress } from '../../support/nodes/cluster.ts';
import { until } from '../../support/wait.ts';
import { Counter, Deliveries, Register } from './checker.ts';
import { connectOverHttp, type NodeRedis, type Route } from './routes.ts';
import { requestOnce } from './single-request.ts';

const KEYS_PER_WRITER = 3;
const CALL_INTERVAL_MS = 150;
/** Longer, because each call costs a TLS handshake. */
const CONNECTION_INTERVAL_MS = 400;
const EVENT_INTERVAL_MS = 500;

/** One sequence of calls or events. */
interface Client {
  readonly kind: string;
  readonly key: string;
  verified: number;
  lastError: string;
}

export class Clients {
  /** Rejects on the first violation. */
  readonly violation: Promise<never>;
  readonly #soak: Soak;
  /** Produces the events, and reads the final values. */
  readonly #control: Connection;
  readonly #clients: Client[] = [];
  readonly #values: (Register | Counter)[] = [];
  readonly #deliveries: Deliveries[] = [];
  readonly #closers: (() => unknown)[] = [];
  readonly #writing = new Set<Promise<void>>();
  #fail: (error: unknown) => void = () => {};
  #isRunning = true;

  constructor(soak: Soak, control: Connection) {
    this.#soak = soak;
    this.#control = control;
    this.violation = new Promise((_, reject) => (this.#fail = reject));
  }

  /** Adds a writer for each library, and a counter. */
  async addWriters(route: Route, servers: readonly HttpAddress[]): Promise<void> {
    const [ioredis, nodeRedis, kv] = [
      this.#ioredis(route, false),
      await this.#nodeRedis(route, false),
      await connectOverHttp(servers),
    ];
    this.#closers.push(() => kv.close());
    for (let count = 0; count < KEYS_PER_WRITER; count++) {
      this.#addRegister('ioredis', (key, value) => ioredis.set(key, value, 'GET'));
      this.#addRegister('node-redis', (key, value) => nodeRedis.set(key, value, { GET: true }));
    }
    this.#addRegister('connect', (key, value) => kv.execute(['SET', key, value, 'GET']));
    this.#addCounter(kv);
  }

  /** Adds a writer that opens a connection for each request, to all nodes in turn. */
  addReconnectingWriter(): void {
    let turn = this.#clients.length;
    const swap = (key: string, value: number): Promise<unknown> => {
      const { all } = this.#soak.machines;
      return requestOnce(all[turn++ % all.length]!, ['SET', key, `${value}`, 'GET']);
    };
    this.#addRegister('reconnecting', swap, CONNECTION_INTERVAL_MS);
  }

  addWorker(name: string, route: Route): void {
    const { key, receive, interrupt } = this.#addListener(name, 'RPUSH');
    const redis = this.#ioredis(route, true);
    onInterruption(redis, interrupt);
    const backOff = (error: unknown) => (interrupt(error), sleep(CALL_INTERVAL_MS));
    void this.#repeat(0, () => redis.blpop(key, 0).then((job) => receive(job?.[1]), backOff));
  }

  async addSubscriber(name: string, route: Route): Promise<void> {
    const { key, receive, interrupt } = this.#addListener(name, 'PUBLISH');
    const redis = this.#ioredis(route, false);
    onInterruption(redis, interrupt);
    redis.on('message', (_: string, message: string) => receive(message));
    await redis.subscribe(key);
    // ioredis resubscribes without handling the rejection, which would end this process at `disconnect()`.
    const subscribe = redis.subscribe.bind(redis);
    redis.subscribe = () => subscribe(key).catch(interrupt);
  }

  async addCache(name: string, route: Route): Promise<void> {
    const { key, receive, interrupt } = this.#addListener(name, 'SET');
    const redis = await this.#nodeRedis(route, true);
    void this.#repeat(CALL_INTERVAL_MS, () => redis.get(key).then(receive, interrupt));
  }

  /** Waits until every client has made progress, and has no backlog that the next fault would prolong. */
  async advance(): Promise<void> {
    const before = this.#clients.map(({ verified }) => verified);
    const stalled = () => this.#clients.filter(({ verified }, at) => verified === before[at]);
    await until('progress', () => stalled().length === 0).catch(() => {
      const lines = stalled().map(({ key, lastError }) => `${key} (last error: ${lastError})`);
      throw new Error(`these clients make no progress:\n${lines.join('\n')}`);
    });
    await this.released();
  }

  /** Waits until every worker, subscriber and cache that is behind has been served or disconnected. */
  async released(): Promise<void> {
    await Promise.all(
      this.#deliveries.map((each) =>
        until(`${each.key} to be served`, () => !each.isStranded(performance.now())),
      ),
    );
  }

  /** Stops the writers, and checks the final values. Resolves to the number of verified operations. */
  async finish(): Promise<number> {
    this.#isRunning = false;
    await until('the last writes to complete', () => this.#writing.size === 0);
    for (const value of this.#values) value.check(Number(await this.#control.execute(['GET', value.key])));
    return this.#clients.reduce((sum, { verified }) => sum + verified, 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isRunning = false;
    await Promise.allSettled(this.#closers.map(async (close) => close()));
  }

  #addRegister(
    kind: string,
    swap: (key: string, value: number) => Promise<unknown>,
    intervalMs?: number,
  ): void {
    const client = this.#add(kind);
    const register = new Register(client.key);
    this.#values.push(register);
    this.#write(
      client,
      () => swap(client.key, register.next()),
      (replaced) => register.acknowledge(replaced),
      intervalMs,
    );
  }

  #addCounter(kv: Connection): void {
    const client = this.#add('counter');
    let counter = new Counter(client.key);
    this.#values.push(counter);
    const onError = (error: unknown): never => {
      if (error instanceof StoreError && error.code === 'UNKNOWN') {
        counter.hasUnknownCall = true;
        counter = new Counter(`${client.key}:${this.#values.length}`);
        this.#values.push(counter);
      }
      throw error;
    };
    this.#write(
      client,
      () => kv.counter(counter.key).add().catch(onError),
      (value) => counter.acknowledge(value),
    );
  }

  #write(
    client: Client,
    call: () => Promise<unknown>,
    check: (reply: number) => void,
    intervalMs = CALL_INTERVAL_MS,
  ): void {
    const onReply = (reply: unknown): void => {
      check(Number(reply));
      this.#countSuccess(client);
    };
    const writing = this.#repeat(intervalMs, () =>
      call().then(onReply, (error) => this.#countError(client, error)),
    );
    this.#writing.add(writing);
    void writing.then(() => this.#writing.delete(writing));
  }

  /** Produces numbered events with `command`. The caller reports what its client sees of them. */
  #addListener(name: string, command: 'RPUSH' | 'PUBLISH' | 'SET') {
    const client = this.#add(name);
    const deliveries = new Deliveries(client.key);
    this.#deliveries.push(deliveries);
    let event = 0;
    void this.#repeat(EVENT_INTERVAL_MS, () =>
      this.#control.execute([command, client.key, ++event]).then(
        () => deliveries.produce(event, performance.now()),
        (error) => (client.lastError = `${command} failed: ${String(error)}`),
      ),
    );
    return {
      key: client.key,
      receive: (received: unknown): void => {
        if (deliveries.receive(Number(received))) this.#countSuccess(client);
      },
      interrupt: (error: unknown): void => {
        deliveries.interrupt();
        this.#countError(client, error);
      },
    };
  }

  /** `name`: the kind of client, which may be followed by `@` and its node. */
  #add(name: string): Client {
    const client = {
      kind: name.split('@')[0]!,
      key: `${name}:${this.#clients.length}`,
      verified: 0,
      lastError: 'none',
    };
    this.#clients.push(client);
    return client;
  }

  #countSuccess(client: Client): void {
    client.verified += 1;
    this.#soak.count(`${client.kind}: verified`);
  }

  #countError(client: Client, error: unknown): void {
    client.lastError = String(error);
    if (this.#isRunning)
      this.#soak.count(
        `${client.kind}: ${error instanceof StoreError ? error.code : 'error or disconnection'}`,
      );
  }

  async #repeat(intervalMs: number, step: () => Promise<unknown>): Promise<void> {
    for (; this.#isRunning; await sleep(intervalMs * (0.5 + Math.random()))) await step().catch(this.#fail);
  }

  #ioredis(route: Route, blocks: boolean): Redis | Cluster {
    const redis = route.ioredis(blocks);
    redis.on('error', () => {});
    this.#closers.push(() => redis.disconnect());
    return redis;
  }

  async #nodeRedis(route: Route, caches: boolean): Promise<NodeRedis> {
    const redis = route.nodeRedis(caches);
    redis.on('error', () => {});
    this.#closers.push(() => redis.destroy());
    await redis.connect();
    return redis;
  }
}

/**
 * ioredis sends no commands and is not `ready` for as long as a node reports in `INFO` that it is loading.
 */
function onInterruption(redis: Redis | Cluster, interrupt: (reason: string) => void): void {
  redis.on('close', () => interrupt('the connection was closed'));
  const onData = (data: Buffer): void => {
    if (data.includes('\nloading:1')) interrupt('the node is loading');
  };
  if (redis instanceof Redis) redis.on('connect', () => redis.stream.on('data', onData));
}
