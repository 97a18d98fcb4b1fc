/**
 * Bull: immediate, delayed and repeated jobs, with workers on different nodes. No job is lost when the leader
 * is killed.
 */
import Bull from 'bull';
import { Cluster as ClusterClient, Redis } from 'ioredis';
import { describe, expect, onTestFinished, test } from 'vitest';
import { loginOf } from '../../support/nodes/credentials.ts';
import { REDIRECTING } from '../../support/nodes/installed.ts';
import { suiteInstalled } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { CONCURRENCY, JobLog, JOBS } from './jobs.ts';

const TIMEOUT_MS = 60_000;

const ways = [
  {
    name: 'non-cluster clients of proxy nodes',
    args: [],
    clustered: false,
  },
  { name: 'cluster clients', args: [...REDIRECTING, '--unknown-outcome', 'disconnect'], clustered: true },
] as const;

describe.each(ways)('$name', ({ args, clustered }) => {
  const cluster = suiteInstalled(args);

  /**
   * Bull needs three kinds of connections: for commands, for subscriptions, and one for each blocked worker.
   */
  function connect(port: number): Redis | ClusterClient {
    const settings = { ...loginOf(cluster), maxRetriesPerRequest: null, enableReadyCheck: false };
    const nodes = cluster.nodes.map((node) => ({ host: '127.0.0.1', port: node.port }));
    const client = clustered
      ? new ClusterClient(nodes, {
          clusterRetryStrategy: () => 50,
          retryDelayOnClusterDown: 50,
          redisOptions: settings,
          enableReadyCheck: false,
        })
      : new Redis(port, '127.0.0.1', { ...settings, retryStrategy: () => 50 });
    client.on('error', () => {});
    return client;
  }

  /**
   * Returns a queue as one process uses it. The prefix keeps all its keys in one slot, as cluster clients
   * require.
   */
  async function queueOf(name: string, nth: number): Promise<Bull.Queue> {
    const followers = await cluster.followers();
    const { port } = followers[nth % followers.length]!;
    const clients: ReturnType<typeof connect>[] = [];
    const queue = new Bull(name, {
      prefix: '{bull}',
      createClient: () => {
        const client = connect(port);
        clients.push(client);
        return client as never;
      },
      settings: { stalledInterval: 500, lockDuration: 3_000, maxStalledCount: 10, retryProcessDelay: 50 },
    });
    queue.on('error', () => {});
    // Bull ignores this promise. Its command may still be queued after a blocking one when the test
    // disconnects.
    const setWorkerName = queue.setWorkerName.bind(queue);
    queue.setWorkerName = () =>
      setWorkerName().catch((error: Error) => expect(error.message).toBe('Connection is closed.'));
    // `close` waits for the clients to quit, which a client that is still looking for its nodes never does.
    // So the test does not await it.
    onTestFinished(() => {
      queue.close(true).catch(() => {});
      for (const client of clients) client.disconnect();
    });
    return queue;
  }

  /** Processes jobs until the test ends, and ignores the rejection that the disconnect then causes. */
  function process<Data>(
    queue: Bull.Queue,
    concurrency: number,
    work: (job: Bull.Job<Data>) => Promise<unknown>,
  ): void {
    queue.process(concurrency, work).catch(() => {});
  }

  test('runs immediate, delayed and prioritized jobs, with retries', async () => {
    const [queue, worker] = [await queueOf('letters', 0), await queueOf('letters', 1)];
    await queue.pause();
    // The client repeats an add whose connection an election has closed, and the id makes that harmless.
    const usual = await queue.add({ to: 'ann' }, { jobId: 'ann', priority: 2 });
    const urgent = await queue.add({ to: 'bob' }, { jobId: 'bob', priority: 1 });
    const later = await queue.add({ to: 'cy' }, { jobId: 'cy', delay: 200 });
    const lost = await queue.add(
      { to: 'nobody' },
      { jobId: 'nobody', attempts: 2, backoff: 20, priority: 3 },
    );
    const order: string[] = [];
    process(worker, 1, async ({ data }: Bull.Job<{ to: string }>) => {
      order.push(data.to);
      if (data.to === 'nobody') throw new Error('no such address');
      return `sent to ${data.to}`;
    });
    await queue.resume();
    expect(await urgent.finished()).toBe('sent to bob');
    expect(await usual.finished()).toBe('sent to ann');
    expect(await later.finished()).toBe('sent to cy');
    await expect(lost.finished()).rejects.toThrow('no such address');
    expect(order.slice(0, 2)).toEqual(['bob', 'ann']);
    expect(order.filter((to) => to === 'nobody').length).toBe(2);
    expect(await queue.getJobCounts()).toMatchObject({ completed: 3, failed: 1, delayed: 0, waiting: 0 });
  });

  test('a repeatable job runs repeatedly and can be removed', async () => {
    const [queue, worker] = [await queueOf('clock', 0), await queueOf('clock', 1)];
    let ticks = 0;
    process(worker, 1, async () => (ticks += 1));
    await queue.add({}, { repeat: { every: 100 } });
    await expect.poll(() => ticks, { timeout: TIMEOUT_MS }).toBeGreaterThanOrEqual(2);
    // A worker that has just started a job would schedule the next one.
    await worker.close();
    const [repeated] = await queue.getRepeatableJobs();
    await queue.removeRepeatableByKey(repeated!.key);
    expect(await queue.getRepeatableJobs()).toEqual([]);
  });

  test('two workers complete all 500 jobs although the leader is killed halfway', async () => {
    const queue = await queueOf('many', 0);
    const log = new JobLog();
    const work = async ({ data }: Bull.Job<{ at: number }>): Promise<void> => log.record(data.at);
    const killed = await cluster.leader();
    const jobs = Array.from({ length: JOBS }, (_, at) => ({
      data: { at },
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
    for (const nth of [0, 1]) process(await queueOf('many', nth), CONCURRENCY, work);
    const counts = (): Promise<unknown> => queue.getJobCounts().catch(String);
    await log.expectAllDespiteFailover(cluster, killed, () =>
      expect
        .poll(counts, { timeout: TIMEOUT_MS })
        .toMatchObject({ completed: JOBS, failed: 0, active: 0, delayed: 0 }),
    );
  });
});
