/** A BullMQ application moves from Redis to a cluster and back under load, as replace-redis.md describes. */
import { readFileSync } from 'node:fs';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { expect, onTestFinished, test } from 'vitest';
import { environmentOf, loginOf, type Secured } from '../../support/nodes/credentials.ts';
import { type Program, startKvorum } from '../../support/processes.ts';
import { startRedis } from '../../support/redis-process.ts';
import { disconnectAfterTest, startInstalled, stopAfterTest } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

const PAGE = readFileSync(new URL('../../../docs/guides/replace-redis.md', import.meta.url), 'utf8');
const STEPS = Array.from(PAGE.matchAll(/^\$ kvorum (.*)$/gm), ([, line]) => line!);
const JOBS_PER_PHASE = 300;
/** A comparison needs a copy that lags by less than its pause, so the load must not saturate the machine. */
const JOB_INTERVAL_MS = { usual: 2, comparing: 50 };

test('BullMQ moves to the cluster and back, and completes every accepted job', async () => {
  const redis = await startRedis();
  const leader = await (await startInstalled()).leader();
  const [accepted, completed] = [new Set<number>(), new Set<number>()];
  const end = new AbortController();
  let next = 0;
  let intervalMs = JOB_INTERVAL_MS.usual;

  /** Starts a producer and a worker. Returns a function that stops them abruptly, as a restart does. */
  function startApplication(server: Secured & { readonly port: number }): () => void {
    const client = (): Redis =>
      disconnectAfterTest(
        new Redis(server.port, '127.0.0.1', { ...loginOf(server), maxRetriesPerRequest: null }),
      );
    const [producer, consumer] = [client(), client()];
    const queue = new Queue('mail', { connection: producer }).on('error', () => {});
    const options = {
      connection: consumer,
      concurrency: 4,
      lockDuration: 2000,
      stalledInterval: 500,
      maxStalledCount: 10,
    };
    const worker = new Worker<number>('mail', async ({ data }) => void completed.add(data), options);
    worker.on('error', () => {});
    void (async () => {
      while (!end.signal.aborted) {
        const job = next++;
        await queue.add('send', job, { delay: job % 5 === 0 ? 3000 : 0, removeOnComplete: true });
        accepted.add(job);
        await new Promise((resolve) => setTimeout(resolve, intervalMs));
      }
    })().catch(() => {});
    const stop = (): void => {
      void worker.close(true).catch(() => {});
      for (const each of [producer, consumer]) each.disconnect();
    };
    onTestFinished(stop);
    return stop;
  }

  const steps = [...STEPS];
  function step(expected: string): Program {
    const line = steps.shift() ?? '';
    expect(line.replace(/ redis:\S+| --url \S+/g, '')).toBe(expected);
    const local = line
      .replace('redis://10.0.0.9:6379', redis.url)
      .replace('10.0.0.1:6380', `127.0.0.1:${leader.port}`);
    return stopAfterTest(startKvorum(local.split(' '), { env: environmentOf(leader) }));
  }
  async function complete(expected: string): Promise<void> {
    const { code, out, err } = await step(expected).ended;
    expect(code, out + err).toBe(0);
  }
  async function follow(expected: string): Promise<void> {
    const [copier, count] = [step(expected), accepted.size];
    await until('the copy', () => copier.err.includes('following') || copier.child.exitCode !== null);
    expect(copier.child.exitCode, copier.err).toBeNull();
    await until('more jobs', () => accepted.size > count + JOBS_PER_PHASE);
  }

  let stop = startApplication(redis);
  await complete('import --check');
  await follow('import --follow');
  intervalMs = JOB_INTERVAL_MS.comparing;
  await complete('compare');
  intervalMs = JOB_INTERVAL_MS.usual;
  await complete('import --cutover');
  stop();
  stop = startApplication(leader);
  await follow('export --follow');
  await complete('export --cutover');
  stop();
  startApplication(redis);
  const count = accepted.size;
  await until('jobs at Redis', () => accepted.size > count + JOBS_PER_PHASE);
  end.abort();
  await until('all jobs', () => [...accepted].every((job) => completed.has(job)));
});
