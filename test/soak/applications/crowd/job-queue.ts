/**
 * A queue with producers and mostly idle workers at every node. After any error, a client tries the next
 * node.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Processes } from '../../../support/faults/processes.ts';
import { ReplyError } from '../../../support/resp-client.ts';
import { until } from '../../../support/wait.ts';
import { UNSERVED_MS_MAX } from '../checker.ts';
import { REPLY_TIMEOUT_MS } from '../routes.ts';
import { emptyHistory, type QueueHistory } from './accounting.ts';
import { RoamingClient } from './roaming-client.ts';

const JOBS_PER_SECOND = 100;
const RETRY_MS_MAX = 1000;
/** Every fifth worker has a timeout, so that some waits end during each event. */
const POP_TIMEOUTS_S = ['0', '0', '0', '0', '2'];
/** Longer than any round: a worker that gave up could lose a job by itself. */
const WORKER_PATIENCE_MS = 3_600_000;
/** The element on which a worker exits. */
const EXIT = 'exit';
const EXIT_INTERVAL_MS = 300;
/** These errors promise that the request has not run. */
const REJECTED = /^(?:CLUSTERDOWN|MOVED|BUSY|LOADING|TRYAGAIN) /;

export class JobQueue {
  readonly history: QueueHistory;
  /** When pushes were acknowledged. */
  readonly acknowledgedAt: number[] = [];
  readonly #machines: Processes;
  /** With the time at which each has sent its latest acknowledged push. */
  readonly #producers = new Map<RoamingClient, number>();
  readonly #workers = new Set<RoamingClient>();
  #isProducing = true;

  constructor(machines: Processes, key: string) {
    this.#machines = machines;
    this.history = emptyHistory(key);
  }

  /** The workers connect one by one, so that the nodes alternate in the order of arrival. */
  async start(workers: number): Promise<void> {
    for (let turn = 0; turn < workers; turn++) {
      const worker = new RoamingClient(this.#machines, turn);
      await until('a worker to connect', () => worker.connect());
      void this.#work(worker, POP_TIMEOUTS_S[turn % POP_TIMEOUTS_S.length]!);
    }
    const { all, clusters } = this.#machines;
    const intervalMs = (1000 * all.length * clusters.length) / JOBS_PER_SECOND;
    for (const turn of all.keys()) void this.#produce(new RoamingClient(this.#machines, turn), intervalMs);
  }

  /** Waits until some or every producer has completed a new push. */
  async written(by: 'some' | 'every'): Promise<void> {
    const now = performance.now();
    const hasWritten = () => [...this.#producers.values()][by]((sentAt) => sentAt > now);
    await until(`writes of ${by} producer to ${this.history.key}`, hasWritten, UNSERVED_MS_MAX);
  }

  /** Waits until workers have received all jobs that are acknowledged now. */
  async delivered(): Promise<void> {
    const { key, pushes, found } = this.history;
    const due = pushes.filter(({ isAcknowledged }) => isAcknowledged);
    const isDelivered = () => due.every(({ job }) => found.includes(job));
    await until(`the jobs of ${key} to be delivered`, isDelivered, UNSERVED_MS_MAX);
  }

  /** Ends all clients. The workers exit through the queue, so no reply is on its way afterwards. */
  async finish(): Promise<void> {
    const { key } = this.history;
    this.#isProducing = false;
    await until('the last pushes', () => this.#producers.size === 0);
    const client = new RoamingClient(this.#machines, 0);
    const dismiss = async (): Promise<boolean> => {
      const exits = Array.from(this.#workers, () => EXIT);
      if (await client.connect()) await client.call(['RPUSH', key, EXIT, ...exits], REPLY_TIMEOUT_MS);
      await sleep(EXIT_INTERVAL_MS);
      return this.#workers.size === 0;
    };
    await until(`every worker of ${key} to be served`, dismiss, UNSERVED_MS_MAX).finally(() =>
      client.close(),
    );
  }

  async #produce(client: RoamingClient, intervalMs: number): Promise<void> {
    const { key, pushes } = this.history;
    this.#producers.set(client, 0);
    while (this.#isProducing) {
      await sleep(2 * intervalMs * Math.random());
      if (!(await client.connect())) continue;
      const push = { job: `${pushes.length}`, sentAt: performance.now(), isAcknowledged: false };
      pushes.push(push);
      if ((await client.call(['RPUSH', key, push.job], REPLY_TIMEOUT_MS)) instanceof ReplyError) continue;
      push.isAcknowledged = true;
      this.acknowledgedAt.push(performance.now());
      this.#producers.set(client, push.sentAt);
    }
    client.close();
    this.#producers.delete(client);
  }

  async #work(client: RoamingClient, timeout: string): Promise<void> {
    const { key, found, interruptedPops } = this.history;
    const backOff = () => sleep(RETRY_MS_MAX * Math.random());
    this.#workers.add(client);
    for (;;) {
      while (!(await client.connect())) await backOff();
      const [{ node }, sentAt] = [client, performance.now()];
      const reply = await client.call(['BLPOP', key, timeout], WORKER_PATIENCE_MS);
      if (reply instanceof ReplyError) {
        if (!REJECTED.test(reply.text))
          interruptedPops.push({ node, error: reply.text, count: 1, sentAt, endedAt: performance.now() });
        await backOff();
      } else if (reply !== null) {
        const [, job] = reply as [string, string];
        if (job === EXIT) break;
        found.push(job);
      }
    }
    client.close();
    this.#workers.delete(client);
  }
}
