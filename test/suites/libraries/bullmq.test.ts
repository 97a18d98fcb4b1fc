/**
 * BullMQ: immediate, delayed and repeated jobs, priorities, flows and rate limits, with workers on different
 * nodes. All 500 jobs are completed although the leader is killed halfway.
 */
import { appendFileSync } from 'node:fs';
import { FlowProducer, type Job, Queue, QueueEvents, type QueueOptions, Worker } from 'bullmq';
import { Cluster as ClusterClient, Redis } from 'ioredis';
import { describe, expect, onTestFinished, test } from 'vitest';
import { infoOf } from '../../../src/resp-client/replies.ts';
import { loginOf } from '../../support/nodes/credentials.ts';
import { type InstalledCluster, REDIRECTING } from '../../support/nodes/installed.ts';
import {
  disconnectAfterTest,
  ioredisOf,
  RECONNECTING,
  emptyInstalled,
  startInstalled,
  suiteInstalled,
} from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { CONCURRENCY, JobLog, JOBS } from './jobs.ts';

const TIMEOUT_MS = 60_000;

interface ClientSetup {
  readonly name: string;
  readonly args: readonly string[];
  /** Returns a separate connection for the n-th part of an application. */
  readonly connect: (cluster: InstalledCluster, nth: number) => Promise<Redis | ClusterClient>;
}

const ways: readonly ClientSetup[] = [
  {
    name: 'non-cluster clients of proxy nodes',
    args: [],
    async connect(cluster, nth) {
      const followers = await cluster.followers();
      const { port } = followers[nth % followers.length]!;
      return new Redis(port, '127.0.0.1', {
        ...loginOf(cluster),
        maxRetriesPerRequest: null,
        retryStrategy: () => 50,
      });
    },
  },
  {
    name: 'cluster clients',
    args: [...REDIRECTING, '--unknown-outcome', 'disconnect'],
    async connect(cluster) {
      const nodes = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
      return new ClusterClient(nodes, {
        clusterRetryStrategy: () => 50,
        retryDelayOnClusterDown: 50,
        redisOptions: { ...loginOf(cluster), maxRetriesPerRequest: null },
      });
    },
  },
];

describe.each(ways)('$name', ({ args, connect }) => {
  const cluster = suiteInstalled(args);

  interface Closable {
    close(): Promise<unknown>;
    on(event: 'error', listener: (error: Error) => void): unknown;
  }

  let connections = 0;

  /**
   * Returns the common options. The prefix keeps all keys of all queues in one slot, as cluster clients
   * require.
   */
  async function options(): Promise<QueueOptions> {
    return { connection: disconnectAfterTest(await connect(cluster, connections++)), prefix: '{bull}' };
  }

  function closed<Part extends Closable>(part: Part): Part {
    part.on('error', () => {});
    onTestFinished(async () => void (await part.close()));
    return part;
  }

  const queueOf = async (name: string): Promise<Queue> => closed(new Queue(name, await options()));

  async function workerOf(
    name: string,
    work: (job: Job) => Promise<unknown>,
    more: {
      concurrency?: number;
      limiter?: { max: number; duration: number };
      stalledInterval?: number;
    } = {},
  ): Promise<Worker> {
    return closed(new Worker(name, work, { ...(await options()), ...more }));
  }

  test('runs immediate and delayed jobs, and reports their results and failures', async () => {
    const queue = await queueOf('letters');
    const events = closed(new QueueEvents('letters', await options()));
    await events.waitUntilReady();
    await workerOf('letters', async ({ data }) => {
      if (data.to === 'nobody') throw new Error('no such address');
      return `sent to ${data.to}`;
    });
    const now = await queue.add('letter', { to: 'ann' });
    const later = await queue.add('letter', { to: 'bob' }, { delay: 200 });
    const lost = await queue.add(
      'letter',
      { to: 'nobody' },
      { attempts: 3, backoff: { type: 'fixed', delay: 20 } },
    );
    expect(await now.waitUntilFinished(events, TIMEOUT_MS)).toBe('sent to ann');
    expect(await later.waitUntilFinished(events, TIMEOUT_MS)).toBe('sent to bob');
    await expect(lost.waitUntilFinished(events, TIMEOUT_MS)).rejects.toThrow('no such address');
    expect((await queue.getJob(lost.id!))?.attemptsMade).toBe(3);
    expect(await queue.getJobCounts('completed', 'failed', 'delayed', 'waiting', 'active')).toEqual({
      completed: 2,
      failed: 1,
      delayed: 0,
      waiting: 0,
      active: 0,
    });
    const finished = (await later.getState()) === 'completed' ? await queue.getJob(later.id!) : undefined;
    expect(finished!.processedOn! - finished!.timestamp).toBeGreaterThanOrEqual(200);
  });

  test('runs jobs in priority order', async () => {
    const queue = await queueOf('urgent');
    await queue.pause();
    for (const priority of [5, 1, 3, 2, 4]) await queue.add(`priority ${priority}`, {}, { priority });
    const done: string[] = [];
    await workerOf('urgent', async ({ name }) => done.push(name));
    await queue.resume();
    await expect.poll(() => done.length, { timeout: TIMEOUT_MS }).toBe(5);
    expect(done).toEqual([1, 2, 3, 4, 5].map((priority) => `priority ${priority}`));
  });

  test('a job scheduler runs repeatedly until it is removed', async () => {
    const queue = await queueOf('clock');
    let ticks = 0;
    await workerOf('clock', async () => (ticks += 1));
    await queue.upsertJobScheduler('tick', { every: 50 }, { name: 'tick' });
    await expect.poll(() => ticks, { timeout: TIMEOUT_MS }).toBeGreaterThanOrEqual(3);
    expect(await queue.getJobSchedulersCount()).toBe(1);
    expect(await queue.removeJobScheduler('tick')).toBe(true);
    expect(await queue.getJobSchedulersCount()).toBe(0);
    await until('the last tick', async () => (await queue.getDelayedCount()) === 0);
  });

  test('in a flow, the parent job waits for its children', async () => {
    const done: string[] = [];
    const flow = closed(new FlowProducer(await options()));
    await workerOf('dishes', async ({ name }) => {
      done.push(name);
      return `${name} is ready`;
    });
    await workerOf('meals', async (job) => {
      done.push(job.name);
      return Object.values(await job.getChildrenValues<string>()).sort((a, b) => a.localeCompare(b));
    });
    const { job } = await flow.add({
      name: 'dinner',
      queueName: 'meals',
      children: ['soup', 'rice', 'tea'].map((name) => ({ name, queueName: 'dishes', data: {} })),
    });
    await until('dinner', async () => await job.isCompleted());
    const meals = await queueOf('meals');
    expect((await meals.getJob(job.id!))?.returnvalue).toEqual([
      'rice is ready',
      'soup is ready',
      'tea is ready',
    ]);
    expect(done.at(-1)).toBe('dinner');
  });

  test('a rate limit applies across two workers', async () => {
    const queue = await queueOf('limited');
    const limiter = { max: 5, duration: 300 };
    const starts: number[] = [];
    const work = async (job: Job): Promise<void> => void starts.push(job.processedOn!);
    await workerOf('limited', work, { limiter });
    await workerOf('limited', work, { limiter });
    await queue.addBulk(Array.from({ length: 12 }, (_, at) => ({ name: 'call', data: at })));
    await until('all calls', () => starts.length === 12);
    // The 12 jobs need three rate-limit windows, so the first and last start at least one full window apart.
    expect(Math.max(...starts) - Math.min(...starts)).toBeGreaterThanOrEqual(limiter.duration);
  });

  test('two workers complete all 500 jobs although the leader is killed halfway', async () => {
    const queue = await queueOf('many');
    const log = new JobLog();
    const work = async (job: Job<number>): Promise<number> => {
      log.record(job.data);
      return job.data * 2;
    };
    // If a worker never learns that it was assigned a job, the job is eventually marked as stalled and
    // another worker runs it.
    const settings = {
      concurrency: CONCURRENCY,
      stalledInterval: 500,
      lockDuration: 3_000,
      maxStalledCount: 10,
    };
    const killed = await cluster.leader();
    const jobs = Array.from({ length: JOBS }, (_, at) => ({
      name: 'job',
      data: at,
      opts: { jobId: `job-${at}`, delay: at % 5 === 0 ? at : 0, attempts: 3 },
    }));
    // Jobs have ids, so re-adding a job whose reply was lost does not duplicate it. Jobs also have several
    // attempts, because a connection that breaks while a job's completion is being recorded can count as a
    // failure of the job.
    await until('the jobs to be added', () =>
      queue.addBulk(jobs).then(
        () => true,
        () => false,
      ),
    );
    await workerOf('many', work, settings);
    await workerOf('many', work, settings);
    const counts = (): Promise<unknown> => queue.getJobCounts().catch(String);
    await log.expectAllDespiteFailover(cluster, killed, () =>
      expect
        .poll(counts, { timeout: TIMEOUT_MS })
        .toMatchObject({ completed: JOBS, failed: 0, active: 0, delayed: 0 }),
    );
  });
});

test('a queue stops at the data limit, and its jobs finish with more memory', {
  timeout: 400_000,
}, async () => {
  const cluster = emptyInstalled();
  for (const { id } of await cluster.addPeers(3))
    appendFileSync(cluster.file(id, 'kvorum.conf'), 'memory 192mb\n');
  await cluster.launchAll();
  const connection = ioredisOf(await cluster.follower(), RECONNECTING);
  const queue = new Queue('full', { connection }).on('error', () => {});
  onTestFinished(() => queue.close());
  const accepted = new Set<string | undefined>();
  const produce = async (): Promise<never> => {
    for (;;) accepted.add((await queue.add('job', 'x'.repeat(15_000), { removeOnComplete: true })).id);
  };
  await Promise.all(Array.from({ length: 20 }, () => expect(produce()).rejects.toThrow(/^OOM /)));

  const leader = await cluster.leader();
  const info = infoOf(await ioredisOf(leader).info('memory'));
  expect(Number(info.get('used_memory_dataset')) / Number(info.get('maxmemory'))).toBeLessThan(1.02);
  const alarm = (await cluster.status(leader))?.alarms?.find(({ name }) => name === 'memory-full');
  expect(alarm?.remedy).toContain('raise memory');
  for (const node of cluster.nodes) {
    appendFileSync(cluster.file(node.id, 'kvorum.conf'), 'memory 256mb\n');
    await cluster.restart(node, 'SIGTERM');
    await cluster.converged();
  }
  const worker = new Worker('full', async () => {}, { connection, concurrency: 50 });
  onTestFinished(() => worker.close());
  worker.on('completed', ({ id }) => accepted.delete(id));
  await until('all accepted jobs to finish', () => accepted.size === 0, 3 * TIMEOUT_MS);
});

test('a dashboard at the new leader finds the workers that have stayed at the old one', async () => {
  const cluster = await startInstalled();
  const [leader, successor] = [await cluster.leader(), await cluster.follower()];
  const worker = new Worker('mail', async () => 'sent', { connection: ioredisOf(leader, RECONNECTING) });
  onTestFinished(() => worker.close(true));
  await worker.waitUntilReady();
  await ioredisOf(leader).call('FAILOVER', 'TO', '127.0.0.1', successor.port);
  await until('the transfer', async () => (await cluster.leader()) === successor);
  const queue = new Queue('mail', { connection: ioredisOf(successor, RECONNECTING) });
  onTestFinished(() => queue.close());
  const job = await queue.add('letter', {});
  await until('the job to be completed', () => job.isCompleted());
  expect(await queue.getWorkers()).toMatchObject([{ name: 'mail', laddr: `127.0.0.1:${leader.port}` }]);
});
