/**
 * `connect()` beside ioredis at the same node, or beside another build, in CPU time of the client and the
 * node.
 */
import { strictEqual } from 'node:assert';
import { randomBytes } from 'node:crypto';
import { Redis } from 'ioredis';
import type * as Client from '../../src/client/index.ts';
import { programAt } from '../options.ts';
import { CLI, HOST } from '../processes.ts';
import { openClient } from '../routes/clients.ts';
import { untilSteady } from '../steady.ts';
import { startKvorumSystem } from '../systems.ts';
import { valueOf } from '../workloads.ts';
import { type Case, concurrently, repeated, type Subjects } from './case.ts';

const VALUE = valueOf(0);
const CALLERS = 50;
const CALLS_PER_CALLER = 10;
const FILL_KEYS = 1000;

type Work = () => Promise<unknown>;
/** The number of items, and how `connect()` and ioredis handle them. */
type Plan = readonly [items: number, kvorum: Work, peer?: Work];
type Planner = (kv: Client.Connection, redis: Redis, size: number) => Plan | Promise<Plan>;

const keyOf = (at: number): string => `key:${String(at).padStart(12, '0')}`;
const keysUpTo = (count: number): string[] => Array.from({ length: count }, (_, at) => keyOf(at));

async function fill(redis: Redis, count: number): Promise<void> {
  const keys = keysUpTo(count);
  for (let at = 0; at < count; at += FILL_KEYS)
    await redis.mset(keys.slice(at, at + FILL_KEYS).flatMap((key) => [key, VALUE]));
}

/** Each caller has one call in flight, for a random one of `keys` keys. */
function callers(
  count: number,
  keys: number,
  ...calls: [(key: string) => Promise<unknown>, (key: string) => Promise<unknown>]
): Plan {
  const [kvorum, peer] = calls.map(
    (call) => () =>
      concurrently(count, async () => {
        for (let left = CALLS_PER_CALLER; left > 0; left--)
          await call(keyOf(Math.floor(Math.random() * keys)));
      }),
  ) as [Work, Work];
  return [count * CALLS_PER_CALLER, kvorum, peer];
}

const gets =
  (count: number): Planner =>
  async (kv, redis, size) => {
    await fill(redis, size);
    const check = (value: unknown): void => strictEqual(value, VALUE);
    return callers(
      count,
      size,
      (key) => kv.get(key).then(check),
      (key) => redis.get(key).then(check),
    );
  };

const sets =
  (count: number): Planner =>
  async (kv, redis, size) => {
    await fill(redis, size);
    return callers(
      count,
      size,
      (key) => kv.set(key, VALUE),
      (key) => redis.set(key, VALUE),
    );
  };

async function expectCount(items: AsyncIterable<unknown>, count: number): Promise<void> {
  let left = count;
  for await (const _ of items) left--;
  strictEqual(left, 0);
}

/** Redis has no ordered ranges, so these cases have no peer. */
const range =
  (options: { limit?: number; reverse?: boolean }): Planner =>
  async (kv, redis, size) => {
    await fill(redis, size);
    const count = Math.min(size, options.limit ?? size);
    return [count, () => expectCount(kv.entries({ prefix: 'key:', ...options }), count)];
  };

const INCREMENT = "return redis.call('incr', KEYS[1])";

const PLANS: readonly (readonly [name: string, unit: string, smallSize: number, plan: Planner])[] = [
  ['get, 50 callers', 'keys', 1000, gets(CALLERS)],
  ['get, 1 caller', 'keys', 1000, gets(1)],
  ['set, 50 callers', 'keys', 1000, sets(CALLERS)],
  ['set, 1 caller', 'keys', 1000, sets(1)],
  [
    'add to busy keys',
    'keys',
    1,
    (kv, redis, size) =>
      callers(
        CALLERS,
        size,
        (key) => kv.counter(key).add(),
        (key) => redis.incr(key),
      ),
  ],
  [
    'shift from busy lists',
    'keys',
    1,
    (kv, redis, size) =>
      callers(
        CALLERS,
        size,
        (key) => kv.list(key).shift(),
        (key) => redis.lpop(key),
      ),
  ],
  [
    'script on busy keys',
    'keys',
    1,
    (kv, redis, size) =>
      callers(
        CALLERS,
        size,
        (key) => kv.execute(['EVAL', INCREMENT, 1, key]),
        (key) => redis.eval(INCREMENT, 1, key),
      ),
  ],
  [
    'gets at once',
    'calls',
    500,
    (kv, redis, size) => [
      size,
      () => concurrently(size, (at) => kv.get(keyOf(at))),
      () => concurrently(size, (at) => redis.get(keyOf(at))),
    ],
  ],
  [
    'get of bytes',
    'kB',
    10,
    async (kv, redis, size) => {
      await redis.set('bytes', randomBytes(1000 * size));
      return [size, () => kv.getBuffer('bytes'), () => redis.getBuffer('bytes')];
    },
  ],
  [
    'set of bytes',
    'kB',
    10,
    (kv, redis, size) => {
      const value = randomBytes(1000 * size);
      return [size, () => kv.set('bytes', value), () => redis.set('bytes', value)];
    },
  ],
  [
    'whole hash',
    'fields',
    100,
    async (kv, redis, size) => {
      await redis.hset('hash', new Map(keysUpTo(size).map((field) => [field, VALUE])));
      return [size, () => kv.hash('hash').toObject(), () => redis.hgetall('hash')];
    },
  ],
  [
    'batch',
    'keys',
    10,
    (kv, redis, size) => {
      const keys = keysUpTo(size);
      return [
        size,
        () => keys.reduce((batch, key) => batch.put(key, VALUE), kv.batch()).write(),
        () => redis.multi(keys.map((key) => ['set', key, VALUE])).exec(),
      ];
    },
  ],
  [
    'transaction that reads',
    'keys',
    2,
    (kv, redis, size) => {
      const keys = keysUpTo(size);
      const read = async (get: (key: string) => Promise<unknown>): Promise<void> => {
        for (const key of keys) await get(key);
      };
      return [
        size,
        () => kv.transaction((tx) => read((key) => tx.get(key)).then(() => tx.set('total', VALUE))),
        () =>
          read((key) => Promise.all([redis.watch(key), redis.get(key)])).then(() =>
            redis.multi().set('total', VALUE).exec(),
          ),
      ];
    },
  ],
  [
    'transaction that pushes',
    'pushes',
    10,
    (kv, redis, size) => {
      const keys = keysUpTo(size);
      return [
        size,
        () =>
          kv.transaction(async (tx) => {
            tx.delete('list');
            for (const key of keys) await tx.list('list').push(key);
          }),
        () => redis.multi([['del', 'list'], ...keys.map((key) => ['rpush', 'list', key])]).exec(),
      ];
    },
  ],
  ['first 10 entries', 'keys', 3000, range({ limit: 10 })],
  ['last 10 entries', 'keys', 3000, range({ limit: 10, reverse: true })],
  ['all entries', 'keys', 1000, range({})],
  [
    'mirror',
    'keys',
    1000,
    async (kv, redis, size) => {
      await fill(redis, size);
      return [
        size,
        () => kv.mirror('key:').then((mirror) => (strictEqual(mirror.size, size), mirror.close())),
      ];
    },
  ],
  [
    'event',
    'watchers',
    5,
    async (kv, _redis, size) => {
      const watchers = await concurrently(size, () => kv.watch('config'));
      return [
        size,
        () => Promise.all([kv.set('config', VALUE), ...watchers.map((watcher) => watcher.next())]),
      ];
    },
  ],
  [
    'lock',
    'contenders',
    1,
    (kv, _redis, size) => [size, () => concurrently(size, () => kv.lock('lock', () => {}))],
  ],
];

/** `against`: another build, whose client and node are the peer instead of ioredis. */
export function clientCases(seconds: number, against: string | undefined): Case[] {
  async function start(path: string, plan: Planner, size: number): Promise<Required<Subjects>> {
    const program = programAt(path);
    const { leader, settle, stop } = await startKvorumSystem(1, { program, flags: ['--proxy'] });
    const [kv, redis] = [
      await openClient(program, leader.url ?? ''),
      new Redis({ host: HOST, port: leader.port, retryStrategy: null }),
    ];
    const [items, kvorum, ofRedis] = await plan(kv, redis, size);
    const peer = against === undefined ? ofRedis : undefined;
    const pids = [process.pid, leader.process.pid];
    for (const work of [kvorum, peer])
      if (work !== undefined) await untilSteady((window) => repeated(pids, window, items, work)(), seconds);
    await settle();
    return {
      kvorum: repeated(pids, seconds, items, kvorum),
      peer: peer && repeated(pids, seconds, items, peer),
      close: () => (redis.disconnect(), kv.close().then(stop)),
    };
  }
  return PLANS.map(([name, unit, smallSize, plan]) => ({
    name: `connect(): ${name}`,
    unit,
    smallSize,
    async open(size) {
      const own = await start(CLI, plan, size);
      if (against === undefined) return own;
      const other = await start(against, plan, size);
      return {
        kvorum: own.kvorum,
        peer: other.kvorum,
        close: () => Promise.all([own.close(), other.close()]),
      };
    },
  }));
}
