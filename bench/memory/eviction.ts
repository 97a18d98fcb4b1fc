/**
 * Measures the hit ratio of full caches. All systems get the same requests at the same times, because LRU and
 * LFU depend on the clock. A miss writes the key, and the keys alternate between two databases.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Random } from '../../src/store/base/random.ts';
import { type Args, ReplyError, RespClient, type WireReply } from '../../test/support/resp-client.ts';
import { until } from '../processes.ts';
import { short, table } from '../report/text.ts';
import { median } from '../results.ts';
import { ask, infoOf, isLeader, type Running, type System } from '../systems.ts';
import { watchUsage } from '../usage.ts';

const POLICIES = ['allkeys-lru', 'allkeys-lfu'];
const VALUE = 'x'.repeat(1000);
const BATCH = 100;
const BATCH_MS = 10;
/** The requests of a phase, as a multiple of the keys that fit. */
const PHASE = { warmUp: 5, measurement: 5, afterFailover: 2, afterThat: 3 } as const;
const COST_ROUNDS = 9;

/** Returns the key for the request at a position. `keys` of them fit into the cache. */
type Load = (keys: number, at: number, random: number) => number;

const ZIPF: Load = (keys, _, random) => Math.floor((10 * keys) ** random);
const LOADS: Readonly<Record<string, Load>> = {
  Zipf: ZIPF,
  'a hot set during a scan': (keys, at, random) =>
    at % 3 === 0 ? keys + at : Math.floor((random * keys) / 2),
  'a working set that moves': (keys, at, random) => Math.floor(at / 8 + 0.75 * keys * random),
};

class Cache {
  readonly running: Running;
  #client: RespClient;

  private constructor(running: Running, client: RespClient) {
    this.running = running;
    this.#client = client;
  }

  /** Starts a cache that is full with this many keys, which no load uses. */
  static async start(system: System, policy: string, keys: number): Promise<Cache> {
    const running = await system.start();
    const { leader } = running;
    const cache = new Cache(running, await RespClient.connect({ port: leader.port }));
    await ask(leader, 'CONFIG', 'SET', 'maxmemory-policy', policy);
    if (system.kind === 'redis') await ask(leader, 'CONFIG', 'SET', 'appendonly', 'no');
    await cache.writeRange(-keys, 0);
    const used = await infoOf(
      leader,
      'memory',
      system.kind === 'redis' ? 'used_memory' : 'used_memory_dataset',
    );
    await ask(leader, 'CONFIG', 'SET', 'maxmemory', String(used));
    return cache;
  }

  /** Corrects `maxmemory` so that this many keys fit. Redis also counts buffers, which grow under load. */
  async resize(keys: number): Promise<void> {
    const { leader } = this.running;
    const missingBytes = (keys - (await this.size())) * VALUE.length;
    const maxmemory = await infoOf(leader, 'memory', 'maxmemory');
    await ask(leader, 'CONFIG', 'SET', 'maxmemory', String(maxmemory + missingBytes));
  }

  async writeRange(from: number, to: number): Promise<void> {
    for (let at = from; at < to; at += BATCH)
      await this.#send(Array.from({ length: BATCH }, (_, each) => ['SET', nameOf(at + each), VALUE]));
  }

  /** Returns the number of hits. */
  async read(keys: readonly number[]): Promise<number> {
    const byDatabase = [...Map.groupBy(keys, (key) => String(key % 2))];
    const replies = await this.#send(
      byDatabase.flatMap(([database, some]) => [
        ['SELECT', database],
        ['MGET', ...some.map(nameOf)],
      ]),
    );
    const writes = byDatabase.flatMap(([database, some], at) => {
      const missing = some.filter((_, each) => (replies[2 * at + 1] as WireReply[])[each] === null);
      return [['SELECT', database], ...missing.map((key) => ['SET', nameOf(key), VALUE])];
    });
    await this.#send(writes);
    return keys.length - (writes.length - byDatabase.length);
  }

  async size(): Promise<number> {
    const [, first, , second] = await this.#send([['SELECT', '0'], ['DBSIZE'], ['SELECT', '1'], ['DBSIZE']]);
    return Number(first) + Number(second);
  }

  /** Does nothing without followers. */
  async failOver(): Promise<void> {
    const { leader, followers } = this.running;
    if (followers.length === 0) return;
    await ask(leader, 'FAILOVER');
    const { port } = await until('a new leader', async () => {
      for (const server of followers) if (await isLeader(server)) return server;
      return null;
    });
    this.#client.close();
    this.#client = await RespClient.connect({ port });
  }

  stop(): Promise<void> {
    this.#client.close();
    return this.running.stop();
  }

  async #send(requests: readonly Args[]): Promise<WireReply[]> {
    const replies = await this.#client.send(requests);
    const error = replies.find((reply) => reply instanceof ReplyError);
    if (error !== undefined) throw new Error(error.text);
    return replies;
  }
}

function nameOf(key: number): string {
  return String(key).padStart(12, 'k');
}

/** `systemsOf`: returns the systems with this many nodes of kvorum. `keys`: how many fit into each. */
export async function evictionReport(systemsOf: (nodes: number) => System[], keys: number): Promise<string> {
  const rows: string[][] = [];
  for (const policy of POLICIES) {
    const run = async (nodes: number, measure: (caches: Cache[]) => Promise<string[][]>): Promise<void> => {
      const caches = await Promise.all(systemsOf(nodes).map((system) => Cache.start(system, policy, keys)));
      try {
        for (const row of await measure(caches)) rows.push([policy, ...row]);
      } finally {
        for (const cache of caches) await cache.stop();
      }
    };
    for (const [name, load] of Object.entries(LOADS))
      await run(load === ZIPF ? 3 : 1, (caches) => hitRatios(caches, name, load, keys));
    await run(1, async (caches) => [['CPU of a `SET`, µs', ...(await costs(caches, keys))]]);
  }
  return table(['policy', 'hits (keys held)', ...systemsOf(1).map(({ name }) => name)], rows);
}

async function hitRatios(
  caches: readonly Cache[],
  name: string,
  load: Load,
  keys: number,
): Promise<string[][]> {
  const random = new Random();
  random.seed(1, 1);
  let position = 0;
  const phase = async (length: number): Promise<string[]> => {
    let hits = caches.map(() => 0);
    const start = position;
    for (let sent = 0; sent < length * keys; sent += BATCH) {
      const batch = Array.from({ length: BATCH }, () => load(keys, position++, random.next()));
      const reads = caches.map(async (cache, at) => (hits[at] ?? 0) + (await cache.read(batch)));
      [hits] = await Promise.all([Promise.all(reads), sleep(BATCH_MS)]);
    }
    const sizes = await Promise.all(caches.map((cache) => cache.size()));
    return hits.map((count, at) => `${((100 * count) / (position - start)).toFixed(1)} % (${sizes[at]})`);
  };
  for (let round = 0; round < PHASE.warmUp; round++) {
    if (round > 0) await Promise.all(caches.map((cache) => cache.resize(keys)));
    await phase(1);
  }
  const rows = [[name, ...(await phase(PHASE.measurement))]];
  if (load !== ZIPF) return rows;
  await Promise.all(caches.map((cache) => cache.failOver()));
  rows.push([`${name}, after a failover of kvorum`, ...(await phase(PHASE.afterFailover))]);
  return [...rows, [`${name}, after that`, ...(await phase(PHASE.afterThat))]];
}

/** Returns the medians of interleaved rounds, in which each write evicts a key. */
async function costs(caches: readonly Cache[], keys: number): Promise<string[]> {
  const rounds = caches.map((): number[] => []);
  for (let round = 0; round < COST_ROUNDS; round++)
    for (const [at, cache] of caches.entries()) {
      const usage = watchUsage(cache.running.leader.process.pid);
      await cache.writeRange(round * keys, (round + 1) * keys);
      await cache.running.settle();
      rounds[at]?.push(usage(keys).cpuUs);
    }
  return rounds.map((each) => short(median(each)));
}
