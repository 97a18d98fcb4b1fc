/**
 * The test that every program must pass. It works without an error on a healthy server, resumes after each
 * restart and kill, and loses no work that it has acknowledged. Redis is the control: a failure there is the
 * fault of the program or of the test.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { isReady } from '../../support/nodes/cluster.ts';
import type { Credentials } from '../../support/nodes/credentials.ts';
import { startRedis } from '../../support/redis-process.ts';
import { emptyInstalled, startInstalled } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { isOffline } from './services.ts';

const USERS = 4;
/** The tasks that must succeed before the first fault, and after each one. */
const TASKS_PER_PHASE = 25;
const PAUSE_MS = 50;

export interface Server {
  readonly port: number;
  readonly credentials: Credentials;
}

export interface Workload {
  /** Gives the program one task. Rejects unless the program acknowledges it. */
  submit(task: number): Promise<unknown>;
  verify(acknowledged: readonly number[]): Promise<void>;
}

interface Deployment extends Server, AsyncDisposable {
  /** `work` resolves when the program has made progress. */
  injectFaults(work: () => Promise<void>): Promise<void>;
}

async function deployKvorum(): Promise<Deployment> {
  const cluster = await startInstalled();
  return {
    ...(await cluster.startHaproxy()),
    credentials: cluster.credentials,
    async injectFaults(work) {
      for (const node of [...(await cluster.followers()), await cluster.leader()]) {
        await cluster.restart(node, 'SIGTERM');
        await until(`${node.id} to be ready`, () => isReady(node));
        await work();
      }
      await cluster.kill(await cluster.leader());
      await work();
      cluster.checkNoExit();
    },
  };
}

async function deployRedis(): Promise<Deployment> {
  // This cluster is never started. It only provides a certificate and a password.
  const files = emptyInstalled();
  await files.addPeers(3);
  const redis = await startRedis({
    config: [
      'port 0',
      'tls-port PORT',
      'tls-auth-clients no',
      `tls-cert-file ${files.file('n1', 'node.crt')}`,
      `tls-key-file ${files.file('n1', 'node.key')}`,
      `requirepass ${files.credentials.password}`,
      'appendonly yes',
      'appendfsync always',
    ],
  });
  return {
    port: redis.port,
    credentials: files.credentials,
    async injectFaults(work) {
      for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
        await redis.program.stop(signal);
        await redis.restart();
        await work();
      }
    },
    [Symbol.asyncDispose]: async () => void (await redis.program.stop()),
  };
}

async function runScenario(deployment: Deployment, workload: Workload): Promise<void> {
  const acknowledged: number[] = [];
  const errors: string[] = [];
  const end = new AbortController();
  let tasks = 0;
  const users = Array.from({ length: USERS }, async () => {
    while (!end.signal.aborted) {
      const task = (tasks += 1);
      await workload.submit(task).then(
        () => acknowledged.push(task),
        (error: Error) => errors.push(error.message),
      );
      await sleep(PAUSE_MS);
    }
  });
  const work = (): Promise<void> => {
    const goal = acknowledged.length + TASKS_PER_PHASE;
    return until('the program to make progress', () => acknowledged.length >= goal);
  };
  try {
    await work();
    expect(errors, 'errors before the first fault').toEqual([]);
    await deployment.injectFaults(work);
  } finally {
    end.abort();
    console.log(`${errors.length} of ${tasks} tasks failed`, [...new Set(errors)].slice(-5));
  }
  await Promise.all(users);
  await workload.verify(acknowledged);
}

/** `start` starts the program, and resolves when it is ready. */
export function testProgram(
  title: string,
  isInstalled: boolean,
  start: (server: Server) => Workload | Promise<Workload>,
): void {
  test.runIf(isInstalled && isOffline()).each([
    ['Redis, through a restart and a kill', deployRedis],
    ['kvorum, through a rolling restart and a leader kill', deployKvorum],
  ])(`${title} on %s`, async (_, deploy) => {
    await using deployment = await deploy();
    await runScenario(deployment, await start(deployment));
  });
}

/** Waits until `lines` has a line with the number of each task. */
export async function expectEach(tasks: readonly number[], lines: () => string): Promise<void> {
  const missing = (): number[] => {
    const found = new Set(lines().split('\n').map(Number));
    return tasks.filter((task) => !found.has(task));
  };
  await expect.poll(missing, { timeout: 90_000 }).toEqual([]);
}
