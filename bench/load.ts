/**
 * The load generator for every system: clients in a closed loop or at a fixed rate, each with at most one
 * batch of operations in flight.
 */
import { invariant } from '../src/raft/types.ts';
import type { Workload } from './workloads.ts';

/**
 * No reply for this long means that the system hangs. The benchmark then stops instead of printing a wrong
 * number.
 */
const SILENCE_MS_MAX = 30_000;

export type Done = (error?: Error) => void;

/** One client of a system, for one workload. */
export interface Connection {
  /**
   * Sends `count` operations, each on the key whose number `nextKey` returns. Calls `done` when all replies
   * have arrived, or with an error on an unexpected reply.
   */
  send(nextKey: () => number, count: number, done: Done): void;
  close(): void;
}

/** Decides which keys a run uses, and when the run ends. */
export interface Plan {
  /** Returns how many of the `wanted` operations a client may send; 0 ends the client. */
  readonly grant: (wanted: number, now: number) => number;
  readonly nextKey: () => number;
}

/** Result of a run. Latencies last from sending a batch to the last of its replies. */
export interface Timing {
  readonly operations: number;
  readonly opsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

export function randomKeysWhile(keys: number, shouldContinue: (now: number) => boolean): Plan {
  return {
    grant: (wanted, now) => (shouldContinue(now) ? wanted : 0),
    nextKey: () => Math.floor(Math.random() * keys),
  };
}

export function randomKeysFor(keys: number, seconds: number): Plan {
  let end: number | undefined;
  return randomKeysWhile(keys, (now) => now < (end ??= now + seconds * 1000));
}

/** Uses every key from `first` to before `end` once. */
export function eachKey(first: number, end: number): Plan {
  let next = first;
  return { grant: (wanted) => Math.min(wanted, end - next), nextKey: () => next++ };
}

/**
 * Keeps the clients of a workload connected while `use` runs. A run rejects on an unexpected or missing
 * reply.
 */
export async function withClients<Result>(
  workload: Workload,
  connect: (workload: Workload, client: number) => Promise<Connection>,
  use: (run: (plan: Plan) => Promise<Timing>, connections: readonly Connection[]) => Promise<Result>,
): Promise<Result> {
  const connections: Connection[] = [];
  try {
    // Connect one at a time, because a thousand concurrent connects overflow the listen backlog.
    while (connections.length < workload.clients)
      connections.push(await connect(workload, connections.length));
    return await use((plan) => runClients(connections, workload.pipeline, plan), connections);
  } finally {
    for (const connection of connections) connection.close();
  }
}

/** Returns a client for an application's function, which runs one operation and chooses its own key. */
export function connectionOf(operate: () => Promise<unknown>): Connection {
  return {
    send(nextKey, _count, settle) {
      // A plan counts operations by these calls.
      nextKey();
      operate().then(() => settle(), settle);
    },
    close() {},
  };
}

/** Runs the clients in a closed loop, with `pipeline` operations in each batch. */
export async function runClients(
  connections: readonly Connection[],
  pipeline: number,
  plan: Plan,
): Promise<Timing> {
  const latencies = new Latencies();
  const start = performance.now();
  let [last, operations] = [start, 0];
  const closedLoop = (connection: Connection): Promise<void> =>
    new Promise((resolve, reject) => {
      let sent = 0;
      const next = (now: number): void => {
        const count = plan.grant(pipeline, now);
        if (count === 0) return resolve();
        sent = now;
        operations += count;
        connection.send(plan.nextKey, count, done);
      };
      const done: Done = (error) => {
        if (error !== undefined) return reject(error);
        last = performance.now();
        latencies.add(last - sent);
        next(last);
      };
      next(performance.now());
    });
  const watch = silence(() => last);
  await Promise.race([watch.broken, Promise.all(connections.map(closedLoop))]).finally(watch.stop);
  return timingOf(latencies, operations, last - start);
}

/**
 * Sends single operations at random times, `perSecond` on average, regardless of the replies. Latencies
 * include the wait for a free connection, but not the lateness of the generator's own timer.
 */
export async function runAtRate(
  connections: readonly Connection[],
  perSecond: number,
  plan: Plan,
): Promise<Timing> {
  const latencies = new Latencies();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const idle = [...connections];
  const arrivals: number[] = [];
  const start = performance.now();
  let [last, nextAt, sent, isOver] = [start, start, 0, false];
  const send = (): void => {
    while (idle.length > 0 && sent < arrivals.length) {
      const [connection, arrivedAt = 0] = [idle.shift() as Connection, arrivals[sent++]];
      connection.send(plan.nextKey, 1, (error) => {
        if (error !== undefined) return reject(error);
        last = performance.now();
        latencies.add(last - arrivedAt);
        idle.push(connection);
        send();
      });
    }
    if (isOver && idle.length === connections.length) resolve();
  };
  const timer = setInterval(() => {
    const now = performance.now();
    while (nextAt <= now && !(isOver ||= plan.grant(1, nextAt) === 0)) {
      arrivals.push(now);
      nextAt -= (1000 * Math.log(1 - Math.random())) / perSecond;
    }
    send();
  }, 1);
  const watch = silence(() => last);
  await Promise.race([watch.broken, promise])
    .finally(watch.stop)
    .finally(() => clearInterval(timer));
  return timingOf(latencies, sent, last - start);
}

function timingOf(latencies: Latencies, operations: number, ms: number): Timing {
  const [p50Ms = 0, p99Ms = 0, p999Ms = 0, maxMs = 0] = latencies.percentiles(0.5, 0.99, 0.999, 1);
  return { operations, opsPerSecond: operations / (ms / 1000), p50Ms, p99Ms, p999Ms, maxMs };
}

function silence(last: () => number): { broken: Promise<never>; stop: () => void } {
  const { promise, reject } = Promise.withResolvers<never>();
  const timer = setInterval(() => {
    const ms = performance.now() - last();
    if (ms > SILENCE_MS_MAX) reject(new Error(`no reply for ${Math.round(ms)} ms`));
  }, 1000);
  return { broken: promise, stop: () => clearInterval(timer) };
}

/** A growable list of latencies in milliseconds. A run produces a few hundred thousand. */
class Latencies {
  count = 0;
  #samples = new Float64Array(2 ** 16);

  add(ms: number): void {
    if (this.count === this.#samples.length) {
      const grown = new Float64Array(this.count * 2);
      grown.set(this.#samples);
      this.#samples = grown;
    }
    this.#samples[this.count] = ms;
    this.count += 1;
  }

  percentiles(...shares: readonly number[]): number[] {
    invariant(this.count > 0, () => 'a run without a single reply');
    const sorted = this.#samples.slice(0, this.count).sort();
    return shares.map((share) => sorted[Math.min(this.count - 1, Math.floor(this.count * share))] ?? 0);
  }
}
