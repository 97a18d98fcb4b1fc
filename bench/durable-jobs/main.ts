/**
 * The command `npm run bench -- durable-jobs` runs BullMQ on three servers of kvorum, through its gateway,
 * and on three of PostgreSQL and of Redis. It needs `npm ci --prefix test/suites/libraries`. The method is in
 * docs/internals/benchmarking.md.
 *
 * ```
 * --postgres FOLDER    the folder of initdb and postgres
 * --redis8 PATH        a redis-server
 * --pool N             connections of PostgreSQL for the producers, and for each worker (10)
 * --callers N          jobs in flight (50)
 * --jobs N             jobs in each measurement (3000)
 * --rounds N           the number of rounds (5)
 * --warm-up N          the most seconds that a system may take to become steady (60)
 * ```
 */
import { strictEqual } from 'node:assert';
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { GatewayProcess } from '../../test/support/nodes/gateway.ts';
import { run } from '../../test/support/processes.ts';
import { type Job, library, type Pool } from '../applications/libraries.ts';
import { JOB_BYTES, PendingJobs } from '../applications/workloads.ts';
import { fail, optionsOf, positive, requireWaitAof } from '../options.ts';
import { adopt, freshFolder, HOST } from '../processes.ts';
import { short, table } from '../report/text.ts';
import { median } from '../results.ts';
import { untilSteady, WARM_UP_SECONDS_MAX } from '../steady.ts';
import { type Running, startKvorumSystem, startReplicatedRedis } from '../systems.ts';
import { watchUsage } from '../usage.ts';
import { startPostgres } from './postgres.ts';

const WORKERS = 5;
const BULK_JOBS = 500;
const JOB_OPTIONS = { removeOnComplete: true };

const options = optionsOf({
  postgres: { type: 'string' },
  redis8: { type: 'string' },
  pool: { type: 'string', default: '10' },
  callers: { type: 'string', default: '50' },
  jobs: { type: 'string', default: '3000' },
  rounds: { type: 'string', default: '5' },
  'warm-up': { type: 'string', default: WARM_UP_SECONDS_MAX },
});
const countOf = (flag: 'pool' | 'callers' | 'jobs' | 'rounds'): number =>
  Math.ceil(positive(flag, options[flag]));
const [poolSize, callers, jobCount, rounds] = [
  countOf('pool'),
  countOf('callers'),
  countOf('jobs'),
  countOf('rounds'),
];
const { Queue, Worker, createPostgresBackend } = library('bullmq');

interface Backend {
  readonly name: string;
  readonly processes: readonly ChildProcess[];
  /** For BullMQ's option `connection`: that of the producers, and one for each worker. */
  readonly connections: readonly object[];
  readonly factory?: unknown;
  stop(): Promise<unknown>;
}

function overResp(name: string, { leader, followers, stop }: Running, port: number = leader.port): Backend {
  const connection = { host: HOST, port, retryStrategy: null };
  const processes = [leader, ...followers].map(({ process }) => process);
  return { name, processes, connections: Array.from({ length: 1 + WORKERS }, () => connection), stop };
}

async function overGateway(): Promise<Backend> {
  const running = await startKvorumSystem(3, {});
  const gateway = await GatewayProcess.start([running.leader, ...running.followers]);
  adopt([gateway.program.child], freshFolder('gateway'));
  const backend = overResp('kvorum', running, gateway.port);
  return {
    ...backend,
    processes: [...backend.processes, gateway.program.child],
    stop: () => gateway[Symbol.asyncDispose]().then(running.stop),
  };
}

async function overPostgres(programs: string): Promise<Backend> {
  const version = /\d+\.\d+/.exec(await run(join(programs, 'postgres'), ['--version']))?.[0];
  const postgres = await startPostgres(programs);
  const pools: Pool[] = Array.from({ length: 1 + WORKERS }, () => postgres.pool(poolSize));
  return {
    name: `PostgreSQL ${version}`,
    processes: postgres.processes,
    connections: pools,
    factory: createPostgresBackend,
    stop: () => Promise.all(pools.map((pool) => pool.end())).then(() => postgres.stop()),
  };
}

/**
 * Returns jobs per second and the servers' CPU time per job: for a steady flow, and for draining a backlog.
 */
async function measure({
  processes,
  connections: [connection, ...ofWorkers],
  factory,
}: Backend): Promise<number[]> {
  const timed = async (work: () => Promise<unknown>): Promise<number[]> => {
    const [watches, start] = [processes.map(({ pid }) => watchUsage(pid)), performance.now()];
    await work();
    const rate = (1000 * jobCount) / (performance.now() - start);
    return [rate, watches.reduce((sum, since) => sum + since(jobCount).cpuUs, 0)];
  };
  const jobs = new PendingJobs();
  const queues = Array.from({ length: callers }, () => new Queue('mail', { connection }, factory));
  const concurrency = Math.ceil(callers / WORKERS);
  const workers = ofWorkers.map((own) =>
    new Worker('mail', () => Promise.resolve(), { connection: own, concurrency, autorun: false }, factory).on(
      'completed',
      (job: Job) => jobs.complete(job.data),
    ),
  );
  const clients = [...workers, ...queues];
  for (const client of clients) client.on('error', (error: Error) => fail(`BullMQ: ${error.message}`));
  await Promise.all(clients.map((client) => client.waitUntilReady()));

  const backlog: object[] = [];
  const completions = Array.from({ length: jobCount }, () =>
    jobs.run(async (data) => backlog.push({ name: 'mail', data, opts: JOB_OPTIONS })),
  );
  while (backlog.length > 0) await queues[0]?.addBulk(backlog.splice(0, BULK_JOBS));
  const draining = await timed(() => {
    for (const worker of workers) void worker.run();
    return Promise.all(completions);
  });
  let left = jobCount;
  const steady = await timed(() =>
    Promise.all(
      queues.map(async (queue) => {
        while (left-- > 0) await jobs.run((data) => queue.add('mail', data, JOB_OPTIONS));
      }),
    ),
  );
  strictEqual(await queues[0]?.getJobCountByTypes(), 0, 'jobs are left in the queue');
  await Promise.all(clients.map((client) => client.close()));
  return [...steady, ...draining];
}

const backends = [await overGateway()];
if (options.postgres !== undefined) backends.push(await overPostgres(options.postgres));
if (options.redis8 !== undefined)
  backends.push(
    overResp(
      `Redis ${requireWaitAof(options.redis8)}, asynchronous`,
      await startReplicatedRedis(options.redis8),
    ),
  );
const samples = new Map(backends.map((backend): [Backend, number[][]] => [backend, []]));
for (const backend of backends) {
  // Every window is one round, however long that takes.
  const costOf = async (): Promise<number> => (await measure(backend))[1] ?? Number.NaN;
  await untilSteady(costOf, 1, positive('warm-up', options['warm-up']));
}
for (let round = 0; round < rounds; round++)
  for (const backend of round % 2 === 0 ? backends : backends.toReversed())
    samples.get(backend)?.push(await measure(backend));
const rows = Array.from(samples, ([{ name }, all]) => [
  name,
  ...[0, 1, 2, 3].map((at) => short(median(all.map((sample) => sample[at] ?? Number.NaN)))),
]);
console.log(
  `${callers} jobs of ${JOB_BYTES} bytes in flight; medians of ${rounds} round(s) of ${jobCount} jobs.\n`,
);
console.log(table(['system', 'steady: jobs/s', 'CPU µs', 'backlog: jobs/s', 'CPU µs'], rows));
await Promise.all(backends.map((backend) => backend.stop()));
