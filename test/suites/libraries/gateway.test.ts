/**
 * BullMQ with its default settings behind a gateway, while the leaders of the installed cluster fail.
 */
import { Queue, QueueEvents, Worker } from 'bullmq';
import { expect, test } from 'vitest';
import { suiteInstalled } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

const JOBS = 10_000;
const SIGNALS = ['SIGKILL', 'SIGTERM', 'SIGKILL'] as const;
const JOBS_MS_MAX = 300_000;

const cluster = suiteInstalled();

test('BullMQ runs each job once', { timeout: 2 * JOBS_MS_MAX }, async () => {
  await using gateway = await cluster.startGateway();
  const options = { connection: { port: gateway.port, password: cluster.credentials.password } };
  const [starts, errors] = [new Map<number, number>(), [] as unknown[]];
  const work = async ({ data }: { data: { n: number } }) =>
    void starts.set(data.n, (starts.get(data.n) ?? 0) + 1);
  const [queue, events] = [new Queue('jobs', options), new QueueEvents('jobs', options)];
  const workers = [1, 2].map(() => new Worker('jobs', work, { ...options, concurrency: 20 }));
  let completed = 0;
  events.on('completed', () => completed++);
  await using parts = new AsyncDisposableStack();
  for (const part of [queue, events, ...workers]) {
    (part as Queue).on('error', (error) => errors.push(error));
    parts.defer(() => part.close());
  }
  await events.waitUntilReady();
  const payload = 'p'.repeat(5000);
  const producing = Promise.all(
    Array.from({ length: 20 }, async (_, first) => {
      for (let n = first; n < JOBS; n += 20)
        await queue.add('job', { n, payload }, { removeOnComplete: true });
    }),
  );
  for (const [at, signal] of SIGNALS.entries()) {
    await until('further jobs', () => starts.size > ((at + 1) * JOBS) / 5, JOBS_MS_MAX);
    await cluster.restart(await cluster.leader(), signal);
    await cluster.connected();
  }
  await producing;
  await until('all jobs', () => completed >= JOBS, JOBS_MS_MAX);
  expect({ errors, jobs: starts.size, starts: Math.max(...starts.values()) }).toEqual({
    errors: [],
    jobs: JOBS,
    starts: 1,
  });
  expect(await gateway.metric('node_changes_total')).toBeGreaterThanOrEqual(SIGNALS.length);
});
