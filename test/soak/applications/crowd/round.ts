/**
 * One event under the crowd. Each round has its own clients and queues, so every job belongs to one event,
 * and the workers are spread over all nodes again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../../support/nodes/cluster.ts';
import type { Args, WireReply } from '../../../support/resp-client.ts';
import { waitFor } from '../../../support/wait.ts';
import { UNSERVED_MS_MAX } from '../checker.ts';
import { requestOnce } from '../single-request.ts';
import { account, longestPause, type QueueHistory } from './accounting.ts';
import { Channel } from './channel.ts';
import type { CrowdEvent, Target } from './events.ts';
import { JobQueue } from './job-queue.ts';
import { accountMessages, type Stop } from './message-accounting.ts';
import { BATCH, SlowReader } from './slow-reader.ts';
import { Storm } from './storm.ts';

const WORKERS = 300;
/** The list that each request of the storm searches. That must cost more than the client's connection. */
const SEARCHED_ELEMENTS = { plain: 10_000, tls: 100_000 };
/** A job is a number, which may be padded. */
const STORED_JOBS = `local jobs = {}
  for _, element in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do jobs[#jobs + 1] = element:match('^%d+') end
  return jobs`;
/** A node that stops cannot wait for its own clients indefinitely, so they finish within this time. */
const OWN_READERS_MS = 2000;

export interface RoundResult {
  readonly jobs: number;
  readonly excused: number;
  readonly lost: number;
  /** The longest time in which a shard acknowledged no push. */
  readonly pauseMs: number;
  readonly connections: number;
  readonly messages: number;
  /** The most messages that one subscriber has missed while it reconnected. */
  readonly missed: number;
  readonly violations: readonly string[];
}

export class Round {
  readonly #target: Target;
  readonly #event: CrowdEvent;
  readonly #tag: string;
  readonly #queues: JobQueue[];
  readonly #readers: SlowReader[];
  readonly #channel: Channel;
  readonly #violations: string[] = [];
  #beganAt = 0;
  #stop: Stop | null = null;

  /** `tags`: a hash tag of each shard. */
  constructor(target: Target, event: CrowdEvent, tags: ReadonlyMap<Cluster, string>, round: number) {
    const { machines, cluster } = target;
    this.#target = target;
    this.#event = event;
    this.#tag = tags.get(cluster)!;
    this.#queues = Array.from(tags.values(), (tag) => new JobQueue(machines, `${tag}:jobs:${round}`));
    this.#channel = new Channel(machines, `news:${round}`);
    const nodes = machines.clusters.flatMap((each) =>
      each === cluster ? each.nodes : each.nodes.slice(0, 1),
    );
    this.#readers = [
      ...nodes.map((node) => new SlowReader(node, `${this.#tag}:batch@${node.id}`, true)),
      new SlowReader(nodes.find((node) => node !== target.node)!, `${this.#tag}:batch`, false),
    ];
  }

  async run(): Promise<RoundResult> {
    const [{ machines, node }, queues, readers] = [this.#target, this.#queues, this.#readers];
    for (const { pops, history } of readers)
      if (pops) await retried(this.#target.cluster, ['COPY', `${this.#tag}:batch`, history.key, 'REPLACE']);
    await Promise.all(queues.map((queue) => queue.start(WORKERS / queues.length)));
    await this.#channel.start();
    await using storm = new Storm(
      [node, ...machines.all.filter((other) => other !== node)],
      `${this.#tag}:searched`,
    );
    await this.#expect('before the event', [
      storm.served(),
      ...queues.map((queue) => queue.written('every')),
    ]);
    for (const reader of readers) await reader.start();
    // No fault may excuse a job that was lost before it.
    await this.#expect(
      'before the event',
      queues.map((queue) => queue.delivered()),
    );
    await this.#inject(storm);
    const pauses = queues.map(({ acknowledgedAt }) =>
      longestPause(acknowledgedAt, this.#beganAt, performance.now()),
    );
    await this.#expect(
      'after the event',
      [...queues, ...readers, this.#channel].map((each) => each.finish()),
    );
    const { messages, missed, violations } = accountMessages(this.#channel.history, this.#stop);
    this.#violations.push(...violations);
    return {
      ...(await this.#account()),
      pauseMs: Math.round(Math.max(...pauses)),
      connections: storm.status.served,
      messages,
      missed,
      violations: this.#violations,
    };
  }

  async #inject(storm: Storm): Promise<void> {
    const [target, { begin, holdMs, end }, queues] = [this.#target, this.#event, this.#queues];
    for (const reader of this.#readers) if (reader.node === target.node) reader.hurry(OWN_READERS_MS);
    storm.order('rush');
    this.#beganAt = performance.now();
    await begin(target);
    if (this.#event.deliversOwnMessages) this.#stop = { node: target.node.id, endedAt: performance.now() };
    await sleep(holdMs);
    await this.#expect(
      'writes do not resume',
      queues.map((queue) => queue.written('some')),
    );
    storm.order('calm');
    await end?.(target);
    await this.#expect('after the event', [storm.served(), ...queues.map((queue) => queue.written('every'))]);
  }

  async #account(): Promise<Pick<RoundResult, 'jobs' | 'excused' | 'lost'>> {
    const totals = { jobs: 0, excused: 0, lost: 0 };
    const { isPlanned } = this.#event;
    for (const { history } of [...this.#queues, ...this.#readers.filter(({ pops }) => pops)]) {
      const { key, pushes, found } = history;
      found.push(...((await retried(this.#target.cluster, ['EVAL_RO', STORED_JOBS, '1', key])) as string[]));
      await retried(this.#target.cluster, ['DEL', key]);
      const { excused, lost, duplicated } = account(history, isPlanned ? null : this.#beganAt);
      totals.jobs += pushes.filter(({ isAcknowledged }) => isAcknowledged).length;
      totals.excused += excused.length;
      totals.lost += lost.length;
      if (duplicated.length > 0) this.#violations.push(`${key} has duplicated the jobs ${duplicated.join()}`);
      if (lost.length === 0) continue;
      const pushed = this.#period(lost.map(({ sentAt }) => sentAt));
      this.#violations.push(
        `${key} has lost ${lost.length} jobs, pushed ${pushed}${this.#evidence(history)}`,
      );
    }
    for (const { pops, error, node } of this.#readers)
      if (isPlanned && !pops && error !== null)
        this.#violations.push(`a long read at ${node.id} has failed: ${error}`);
    return totals;
  }

  #evidence({ interruptedPops }: QueueHistory): string {
    const groups = Map.groupBy(interruptedPops, ({ node, error }) => `${node} (${error.slice(0, 100)})`);
    return Array.from(groups, ([cause, pops]) => {
      const ended = this.#period(pops.map(({ endedAt }) => endedAt));
      return `\n    ${pops.length} pops were interrupted at ${cause}, ${ended}`;
    }).join('');
  }

  #period(times: readonly number[]): string {
    const offsets = times.map((time) => Math.round(time - this.#beganAt));
    return `${Math.min(...offsets)} to ${Math.max(...offsets)} ms after the event began`;
  }

  /** Records failures instead of rejecting, so that one run reports all of them. */
  async #expect(context: string, waits: readonly Promise<void>[]): Promise<void> {
    const record = ({ message }: Error) => this.#violations.push(`${context}: ${message}`);
    await Promise.all(waits.map((wait) => wait.catch(record)));
  }
}

/** Stores the lists that all rounds read or copy. */
export async function fillShard(cluster: Cluster, tag: string): Promise<void> {
  const length = SEARCHED_ELEMENTS[cluster.nodes[0]!.credentials === undefined ? 'plain' : 'tls'];
  const searched = Array.from({ length }, () => 'filler');
  for (const [name, elements] of Object.entries({ searched, batch: BATCH })) {
    await retried(cluster, ['RPUSH', `${tag}:${name}`, ...elements]);
    await retried(cluster, ['LTRIM', `${tag}:${name}`, '0', `${elements.length - 1}`]);
  }
}

/** Repeats a request until it succeeds, so it may run twice. */
function retried(cluster: Cluster, args: Args): Promise<WireReply> {
  return waitFor(`${args[0]} to succeed`, async () =>
    requestOnce(await cluster.leader(), args, UNSERVED_MS_MAX).catch(() => null),
  );
}
