/** The applications. Each one checks its results, and no client retries or reconnects. */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { randomBytes, randomInt } from 'node:crypto';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { fail } from '../options.ts';
import { HOST } from '../processes.ts';
import { WAIT_FOR_A_MAJORITY } from '../systems.ts';
import { type Job, library } from './libraries.ts';

export interface Settings {
  readonly port: number;
  readonly callers: number;
  /** Part of every key, so that several instances can share a server. */
  readonly prefix: string;
  /** Whether each write is followed by {@link WAIT_FOR_A_MAJORITY}. */
  readonly waitsForReplica: boolean;
}

export interface Instance {
  /** Each function runs one operation, on a connection of its own. */
  readonly callers: readonly (() => Promise<unknown>)[];
  /** Checks the final state, and disconnects. No operation may be in flight. */
  finish(): Promise<void>;
}

export interface Application {
  readonly name: string;
  /** Whether the application can follow every write with `WAITAOF` on the same connection. */
  readonly canWaitForReplica: boolean;
  readonly open: (settings: Settings) => Promise<Instance>;
}

export const APPLICATIONS: readonly Application[] = [
  { name: 'BullMQ', canWaitForReplica: false, open: openBullMq },
  { name: 'list queue', canWaitForReplica: true, open: openListQueue },
  { name: 'rate limiter', canWaitForReplica: true, open: openRateLimiter },
  { name: 'sessions', canWaitForReplica: true, open: openSessions },
];

export const JOB_BYTES = 200;
const SESSION_BODY = randomBytes(1000).toString('hex');
const JOBS_PER_BULLMQ_WORKER = 10;
const USERS_PER_CALLER = 20;
const REQUESTS_PER_SAVE = 4;
/** Longer than any run. */
const TTL_SECONDS = 86_400;
const IOREDIS_OPTIONS = { host: HOST, retryStrategy: null };

/** An operation lasts from `add` until a worker has recorded the job's completion. */
export async function openBullMq(
  { port, callers, prefix }: Settings,
  jobBytes: number = JOB_BYTES,
): Promise<Instance> {
  const { Queue, Worker } = library('bullmq');
  const connection = { ...IOREDIS_OPTIONS, port };
  const jobs = new PendingJobs(jobBytes);
  const queues = Array.from({ length: callers }, () => new Queue(prefix, { connection }));
  const concurrency = Math.min(callers, JOBS_PER_BULLMQ_WORKER);
  const workers = Array.from({ length: Math.ceil(callers / concurrency) }, () =>
    new Worker(prefix, () => Promise.resolve(), { connection, concurrency }).on('completed', (job: Job) =>
      jobs.complete(job.data),
    ),
  );
  const clients = [...workers, ...queues];
  // BullMQ catches what a listener throws, and would only log it.
  for (const client of clients) client.on('error', (error: Error) => fail(`BullMQ: ${error.message}`));
  await Promise.all(clients.map((client) => client.waitUntilReady()));
  return {
    callers: queues.map(
      (queue) => () => jobs.run((data) => queue.add('mail', data, { removeOnComplete: true })),
    ),
    async finish() {
      strictEqual(await queues[0]?.getJobCountByTypes(), 0, 'jobs are left in the queue');
      await Promise.all(clients.map((client) => client.close()));
    },
  };
}

/** An operation lasts from `LPUSH` until a worker's `BRPOP` has returned the job. */
async function openListQueue(settings: Settings): Promise<Instance> {
  const key = settings.prefix;
  const jobs = new PendingJobs();
  const [producers, workers] = await Promise.all([ioredisClients(settings), ioredisClients(settings)]);
  const loops = workers.map(async (worker) => {
    for (;;) {
      const popped = await durable(settings, senderOf(worker), worker.brpop(key, 0));
      ok(popped, 'BRPOP returned no job');
      if (popped[1] === 'stop') return;
      jobs.complete(JSON.parse(popped[1]) as Job['data']);
    }
  });
  return {
    callers: producers.map(
      (client) => () =>
        jobs.run((data) => durable(settings, senderOf(client), client.lpush(key, JSON.stringify(data)))),
    ),
    async finish() {
      await producers[0]?.lpush(key, ...workers.map(() => 'stop'));
      await Promise.all(loops);
      strictEqual(await producers[0]?.llen(key), 0, 'jobs are left in the queue');
      for (const client of [...producers, ...workers]) client.disconnect();
    },
  };
}

/** An operation consumes one point of a user. Callers share no users, so each knows the count to expect. */
async function openRateLimiter(settings: Settings): Promise<Instance> {
  const { RateLimiterRedis } = library('rate-limiter-flexible');
  const clients = await ioredisClients(settings);
  const callers = clients.map((storeClient, at) => {
    const keyPrefix = `${settings.prefix}:${at}`;
    const limiter = new RateLimiterRedis({ storeClient, keyPrefix, points: 1e9, duration: TTL_SECONDS });
    const counts = new Map<string, number>();
    return async () => {
      const user = String(randomInt(USERS_PER_CALLER));
      const { consumedPoints } = await durable(settings, senderOf(storeClient), limiter.consume(user));
      strictEqual(consumedPoints, (counts.get(user) ?? 0) + 1);
      counts.set(user, consumedPoints);
    };
  });
  return { callers, finish: async () => clients.forEach((client) => client.disconnect()) };
}

/** An operation reads a session, and then saves it or renews its TTL, as express-session does. */
async function openSessions(settings: Settings): Promise<Instance> {
  const { RedisStore } = library('connect-redis');
  const socket = { host: HOST, port: settings.port, reconnectStrategy: false } as const;
  const clients = await Promise.all(
    Array.from({ length: settings.callers }, () => createClient({ socket }).connect()),
  );
  const callers = clients.map((client, at) => {
    const store = new RedisStore({ client, prefix: `${settings.prefix}:${at}:`, ttl: TTL_SECONDS });
    const send: Sender = (command) => client.sendCommand(command);
    const saved = new Map<string, object>();
    let requests = 0;
    return async () => {
      const id = String(randomInt(USERS_PER_CALLER));
      const session = saved.get(id) ?? null;
      deepStrictEqual(await store.get(id), session);
      if (++requests % REQUESTS_PER_SAVE !== 0 && session !== null)
        return durable(settings, send, store.touch(id, session));
      const changed = { cookie: {}, requests, cart: SESSION_BODY };
      saved.set(id, changed);
      return durable(settings, send, store.set(id, changed));
    };
  });
  return { callers, finish: async () => clients.forEach((client) => client.destroy()) };
}

/** Checks that each job arrives once and unchanged. A lost job ends the run with a timeout. */
export class PendingJobs {
  readonly #resolvers = new Map<number, () => void>();
  readonly #body: string;
  #nextId = 0;

  constructor(jobBytes: number = JOB_BYTES) {
    this.#body = randomBytes(jobBytes / 2).toString('hex');
  }

  /** Resolves when the job has been both acknowledged and completed. */
  run(add: (data: Job['data']) => Promise<unknown>): Promise<unknown> {
    const id = this.#nextId++;
    const completed = new Promise<void>((resolve) => this.#resolvers.set(id, resolve));
    return Promise.all([completed, add({ id, body: this.#body })]);
  }

  complete({ id, body }: Job['data']): void {
    const resolve = this.#resolvers.get(id);
    ok(resolve, `job ${id} was completed twice, or never added`);
    strictEqual(body, this.#body);
    this.#resolvers.delete(id);
    resolve();
  }
}

type Sender = (command: readonly string[]) => Promise<unknown>;

function senderOf(client: Redis): Sender {
  return ([name = '', ...args]) => client.call(name, ...args);
}

/**
 * Pipelines the wait for a replica behind `write`, whose command must already be queued on the connection.
 */
async function durable<Reply>(settings: Settings, send: Sender, write: Promise<Reply>): Promise<Reply> {
  if (settings.waitsForReplica) await Promise.all([write, ...WAIT_FOR_A_MAJORITY.map(send)]);
  return write;
}

async function ioredisClients({ port, callers }: Settings): Promise<Redis[]> {
  const clients = Array.from({ length: callers }, () => new Redis({ ...IOREDIS_OPTIONS, port }));
  await Promise.all(clients.map((client) => client.ping()));
  return clients;
}
