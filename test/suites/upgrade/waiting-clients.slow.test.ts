/** Rolling upgrades of an installed cluster that has a blocked worker and a subscriber at every node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { connect, type Connection } from '../../../src/client/index.ts';
import { finalize, move } from '../../soak/upgrade/run.ts';
import { MAIN } from '../../support/build.ts';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { loginOf } from '../../support/nodes/credentials.ts';
import { ioredisOf, RECONNECTING, startInstalled } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';
import { testReleases } from './each-release.ts';

const JOB_INTERVAL_MS = 20;

/** The clients of one node. They wait without a timeout, so only the node can release them. */
class Clients {
  readonly id: string;
  /** The jobs and messages. */
  readonly received: string[] = [];
  readonly #node: NodeProcess;

  constructor(node: NodeProcess) {
    this.id = node.id;
    this.#node = node;
  }

  /** Repeats a blocking command until the test ends. */
  work(command: string, ...args: readonly string[]): void {
    const redis = ioredisOf(this.#node, RECONNECTING);
    let isRunning = true;
    onTestFinished(() => void (isRunning = false));
    const takeJob = (): void => {
      if (!isRunning) return;
      const record = (reply: unknown) => this.received.push(String([reply].flat().at(-1)));
      void redis
        .call(command, ...args)
        .then(record, () => sleep(JOB_INTERVAL_MS))
        .then(takeJob);
    };
    takeJob();
  }

  async subscribe(channel: string): Promise<void> {
    const redis = ioredisOf(this.#node, RECONNECTING);
    await redis.on('message', (_, message) => this.received.push(message)).subscribe(channel);
  }
}

/** Pushes jobs until `signal` is aborted, and resolves to them. The client's session prevents duplicates. */
async function produce(kv: Connection, queue: string, signal: AbortSignal): Promise<string[]> {
  const jobs: string[] = [];
  for (; !signal.aborted; await sleep(JOB_INTERVAL_MS)) {
    jobs.push(`${queue} ${jobs.length}`);
    await kv.execute(['RPUSH', queue, jobs.at(-1)!]);
  }
  return jobs;
}

for (const leader of ['first', 'last'] as const)
  testReleases(
    `no job is lost and no client is stranded when the leader is upgraded ${leader}`,
    async (before) => {
      const cluster = await startInstalled([], before.main);
      await using kv = await connect(cluster.nodes.map(urlOf).join(), loginOf(cluster));
      const all = cluster.nodes.map((node) => new Clients(node));
      for (const clients of all) {
        clients.work('BLPOP', 'shared', '0');
        // These queues stay empty during a restart or the finalization, so that the wait spans it.
        clients.work('BLPOP', clients.id, '0');
        await clients.subscribe('news');
      }
      let steps = 0;
      const expectAllServed = async (): Promise<void> => {
        const [job, message] = [`job ${++steps}`, `message ${steps}`];
        for (const { id, received } of all) {
          await kv.execute(['RPUSH', id, job]);
          await until(`${job} at ${id}`, () => received.includes(job));
          // A subscriber misses the messages from before it has reconnected.
          await until(`${message} at ${id}`, () =>
            kv.execute(['PUBLISH', 'news', message]).then(() => received.includes(message)),
          );
        }
      };
      const producing = new AbortController();
      const upgrade = async (): Promise<void> => {
        await expectAllServed();
        await move(cluster, MAIN, leader, expectAllServed);
        await finalize(cluster);
        // The first time serves the waits from before the finalization, and the second time new ones.
        await expectAllServed();
        await expectAllServed();
      };
      const [jobs] = await Promise.all([
        produce(kv, 'shared', producing.signal),
        upgrade().finally(() => producing.abort()),
      ]);

      const done = () => all.flatMap(({ received }) => received.filter((job) => job.startsWith('shared')));
      await expect.poll(() => done().sort()).toEqual(jobs.sort());
      cluster.checkNoExit();
    },
  );
