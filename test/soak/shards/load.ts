/**
 * The load that runs while slots migrate: a workload whose history is checked, counters that detect every
 * pause, and keys that are written once and then left idle.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ClusterClient } from '../../support/nodes/cluster-client.ts';
import type { Sharded } from '../../support/nodes/sharded.ts';
import { Workload } from '../../support/nodes/workload.ts';
import type { SoakWorkload } from '../run.ts';
import { type Address, send } from '../../support/resp-client.ts';
import { until, waitFor } from '../../support/wait.ts';

const COUNTERS = 16;
/** The share of the requests that go into the history; the rest go to the counters. */
const HISTORY_SHARE = 0.3;
const TIMEOUT_MS = 10_000;
const RESTING_BYTES = 100;
const PIPELINE = 1000;

export const keys: SoakWorkload = {
  nodes: { args: ['--snapshot-entries', '2000'] },
  async run(soak) {
    const { sharded } = soak.machines;
    // The length of a history is limited, so long runs are slower.
    const load = await Load.start(sharded, 6000, Math.min(300, 9000 / soak.options.minutes));
    await soak.underFaults(() => load.workload.acknowledged.writes).finally(() => void load.abandon());
    // The request fails until both shards have recovered from the last fault.
    const moveBack = () => sharded.rebalance({ empty: ['s2'] }).catch(() => null);
    if (soak.faults.has('migration')) await waitFor('all slots to return to main', moveBack);
    soak.options.say(await load.verify());
    return load.workload.acknowledged.writes + load.workload.acknowledged.reads;
  },
};

export class Load {
  readonly #sharded: Sharded;
  readonly workload: Workload;
  readonly #counters: Promise<string | null>[];
  readonly #resting: number;
  readonly #counterPauseMs: number;
  #longestGapMs = 0;
  #stopped = false;

  private constructor(sharded: Sharded, resting: number, rate: number) {
    this.#sharded = sharded;
    this.#resting = resting;
    this.#counterPauseMs = (1000 * COUNTERS) / ((1 - HISTORY_SHARE) * rate);
    this.workload = Workload.start({
      addresses: this.#addresses,
      followerReaders: 2,
      operationsPerSecond: HISTORY_SHARE * rate,
      keepsConnections: true,
      unknownsPerKey: 8,
    });
    this.#counters = Array.from({ length: COUNTERS }, (_, at) => this.#count(`counter:${at}`).catch(String));
  }

  /**
   * Starts the load. `resting` is the number of keys that are written only once, and `rate` is the maximum
   * number of requests per second. `main` must own all slots.
   */
  static async start(sharded: Sharded, resting: number, rate: number): Promise<Load> {
    await forResting(sharded, resting, (key) => ['SET', key, valueOf(key)]);
    return new Load(sharded, resting, rate);
  }

  readonly #addresses = (): Address[] => this.#sharded.nodes;

  step(): Promise<void> {
    return this.workload.progress(100);
  }

  /** Returns the longest time since the last call in which a counter got no write, in ms. */
  takeGap(): number {
    const gap = Math.round(this.#longestGapMs);
    this.#longestGapMs = 0;
    return gap;
  }

  /** Increments a counter until stopped. Resolves to a description of the first anomaly, or to `null`. */
  async #count(key: string): Promise<string | null> {
    const client = new ClusterClient({ addresses: this.#addresses, timeoutMs: TIMEOUT_MS });
    try {
      for (
        let [known, unknown, lastAt] = [0, 0, performance.now()];
        !this.#stopped;
        await sleep(this.#counterPauseMs)
      ) {
        const result = await client.execute([['INCR', key]], () => this.#stopped);
        if (result.kind === 'unknown') unknown++;
        if (result.kind !== 'replied') continue;
        const added = Number(result.replies[0]) - known;
        if (!(added >= 1 && added <= 1 + unknown))
          return `${key} rose by ${added} with ${1 + unknown} writes`;
        this.#longestGapMs = Math.max(this.#longestGapMs, performance.now() - lastAt);
        [known, unknown, lastAt] = [known + added, unknown + 1 - added, performance.now()];
      }
      return null;
    } finally {
      client.close();
    }
  }

  /** Stops the clients after a failed run. */
  async abandon(): Promise<void> {
    this.#stopped = true;
    await Promise.all([this.workload.abandon(), ...this.#counters]);
  }

  /**
   * Stops the load, and rejects if a write was lost or duplicated. `main` must own all slots. Resolves to a
   * summary.
   */
  async verify(): Promise<string> {
    await this.abandon();
    const wrong = (await Promise.all(this.#counters)).filter((problem) => problem !== null);
    const summary = await this.workload.verify();
    const values = await forResting(this.#sharded, this.#resting, (key) => ['GET', key]);
    for (const [key, value] of values) if (value !== valueOf(key)) wrong.push(key);
    if (wrong.length > 0) throw new Error(`lost or duplicated: ${wrong.slice(0, 20).join(', ')}`);
    return summary;
  }
}

/** Runs a command for each resting key on the current leader of `main`. Resolves to the replies by key. */
async function forResting(sharded: Sharded, count: number, commandFor: (key: string) => string[]) {
  const all = new Map<string, unknown>();
  for (let from = 0; from < count; from += PIPELINE) {
    const names = Array.from({ length: Math.min(PIPELINE, count - from) }, (_, at) => `resting:${from + at}`);
    await until('main to serve the resting keys', async () => {
      const replies = await send(await sharded.leader('main'), ...names.map(commandFor));
      names.forEach((key, at) => all.set(key, replies[at]));
      return !replies.some((reply) => typeof reply === 'string' && reply.startsWith('-'));
    });
  }
  return all;
}

function valueOf(key: string): string {
  return key.padEnd(RESTING_BYTES, '.');
}
