/**
 * A burst of cheap requests takes a constant number of log entries, and has the same replies, on every route.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { call, lines, RespClient, type WireReply } from '../../support/resp-client.ts';
import { Cluster, type NodeProcess } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';

/** Hash tags of the first and of the second shard. */
const [NEAR, FAR] = ['{b}', '{a}'];
const LARGE = 'x'.repeat(300_000);

interface Row {
  /**
   * The commands of one repetition, each with its reply. `key` is new for each pipeline; `n` counts from 1.
   */
  readonly step: (key: string, n: number) => [string, WireReply][];
  readonly setup?: (key: string) => string[];
  readonly repetitions?: number;
  readonly entriesMax?: number;
}

const words = (count: number, word: (n: number) => string): string =>
  Array.from({ length: count }, (_, at) => word(at + 1)).join(' ');

const ROWS: Record<string, Row> = {
  writes: { step: (key, n) => [[`INCR ${key}`, n]] },
  reads: { step: (key) => [[`GET ${key}`, null]], entriesMax: 0 },
  'reads between writes': {
    step: (key, n) => [
      [`INCR ${key}`, n],
      [`TTL ${key}`, -1],
    ],
  },
  'long runs of reads between writes': {
    step: (key, n) => [n % 70 === 0 ? [`INCR ${key}`, n / 70] : [`EXISTS ${key}x`, 0]],
    repetitions: 420,
  },
  'short reads of large values between writes': {
    setup: (key) => [`HSET ${key}h large ${LARGE} small 1`, `SET ${key}s ${LARGE}`],
    step: (key, n) => [
      [`HGET ${key}h small`, '1'],
      [`GETBIT ${key}s 0`, 0],
      [`INCR ${key}`, n],
    ],
  },
  'known replies between writes': {
    step: (key, n) => [
      ['SELECT 0', 'OK'],
      [`INCR ${key}`, n],
      [`ECHO ${n}`, String(n)],
    ],
  },
  transactions: {
    step: (key, n) => [
      ['MULTI', 'OK'],
      [`INCR ${key}`, 'QUEUED'],
      [`GET ${key}`, 'QUEUED'],
      ['EXEC', [n, String(n)]],
    ],
  },
  'short commands of several kinds': {
    step: (key) => [
      [`LTRIM ${key} 0 9`, 'OK'],
      [`HGETALL ${key}`, []],
      [`SMEMBERS ${key}`, []],
      [`LRANGE ${key} 0 9`, []],
      [`ZRANGE ${key} 0 9`, []],
      [`ZREMRANGEBYSCORE ${key} 0 1`, 0],
    ],
  },
  'short scripts of several kinds': {
    step: (key, n) => [[`EVAL return(redis.call('INCR',KEYS[1]))--${n % 10} 1 ${key}`, n]],
  },
  'pops of every type': {
    setup: (key) => [
      `HSET ${key}h ${words(100, (n) => `${n} ${n}`)}`,
      `RPUSH ${key}l ${words(100, String)}`,
      `SADD ${key}s ${words(100, String)}`,
      `ZADD ${key}z ${words(100, (n) => `${n} ${n}`)}`,
    ],
    step: (key, n) => [
      [`HGETDEL ${key}h FIELDS 1 ${n}`, [String(n)]],
      [`LPOP ${key}l`, String(n)],
      [`SMOVE ${key}s ${key}t ${n}`, 1],
      [`ZPOPMIN ${key}z`, [String(n), String(n)]],
    ],
  },
  'renames of a hash': {
    setup: (key) => [`HSET ${key}:0 field value`],
    step: (key, n) => [[`RENAME ${key}:${n - 1} ${key}:${n}`, 'OK']],
  },
  'blocking pops that find data': {
    setup: (key) => [`RPUSH ${key} ${words(100, String)}`],
    step: (key, n) => [[`BLPOP ${key} 0`, [key, String(n)]]],
  },
  'blocking pops that find nothing': {
    step: (key) => [
      [`BRPOP ${key} 0.001`, null],
      [`BZPOPMIN ${key} 0.001`, null],
      [`BLMOVE ${key} ${key}x LEFT LEFT 0.001`, null],
    ],
    repetitions: 3,
    entriesMax: 0,
  },
  'group reads that find nothing': {
    setup: (key) => [`XGROUP CREATE ${key} g $ MKSTREAM`, `XGROUP CREATECONSUMER ${key} g c`],
    step: (key) => [[`XREADGROUP GROUP g c BLOCK 1 STREAMS ${key} >`, null]],
    repetitions: 5,
    entriesMax: 0,
  },
  // One entry for each MiB of replies.
  'large replies between writes': {
    setup: (key) => [`SET ${key}s ${LARGE}`],
    step: (key, n) => [
      [`GET ${key}s`, LARGE],
      [`INCR ${key}`, n],
    ],
    repetitions: 16,
    entriesMax: 5,
  },
};

let sharded: Sharded;
let main: Cluster;
let serial = 0;

beforeAll(async () => {
  const clusters = [Cluster.start(2, ['--proxy']), Cluster.start(1, ['--proxy', '--relaxed-order'])];
  sharded = new Sharded(...(await Promise.all(clusters)));
  main = sharded.shards.get('main')!;
});
afterAll(() => sharded.stop());

async function entriesOfAllShards(): Promise<number> {
  let sum = 0;
  for (const shard of sharded.shards.values()) sum += (await shard.status(await shard.leader()))!.commitIndex;
  return sum;
}

async function countEntries(node: NodeProcess, key: string, row: Row): Promise<number> {
  const steps = Array.from({ length: row.repetitions ?? 100 }, (_, at) => row.step(key, at + 1)).flat();
  for (const args of lines(...(row.setup?.(key) ?? []))) await call(node, ...args);
  const client = await RespClient.connect(node);
  onTestFinished(() => client.close());
  const before = await entriesOfAllShards();
  expect(await client.send(lines(...steps.map(([line]) => line)))).toEqual(steps.map(([, reply]) => reply));
  return (await entriesOfAllShards()) - before;
}

function testRoute(route: string, nodeOf: () => Promise<NodeProcess>, tag: string, rows = ROWS): void {
  test.for(Object.keys(rows))(`${route}: %s`, async (name) => {
    const [row, node] = [rows[name]!, await nodeOf()];
    // The first run meets unknown scripts, and any run may meet an entry of the cluster's own.
    const counts: number[] = [];
    for (let run = 0; run < 3; run++) counts.push(await countEntries(node, `${tag}${serial++}`, row));
    expect(Math.min(...counts)).toBeLessThanOrEqual(row.entriesMax ?? 1);
  });
}

describe('one shard', () => {
  testRoute('leader', () => main.leader(), NEAR);
  testRoute('follower', () => main.follower(), NEAR);
});

describe('two shards', () => {
  beforeAll(async () => {
    await sharded.addAll();
    await sharded.move('8192-16383', 's2');
  });
  testRoute('own shard, at its leader', () => main.leader(), NEAR);
  testRoute('own shard, at a follower', () => main.follower(), NEAR);
  testRoute('other shard', () => main.follower(), FAR);

  const inBothShards = ({ step }: Row): Row => ({
    step: (key, n) => [...step(NEAR + key, n), ...step(FAR + key, n)],
    entriesMax: 2,
  });
  const names = ['writes', 'reads between writes', 'transactions', 'short scripts of several kinds'];
  const rows = Object.fromEntries(names.map((name) => [name, inBothShards(ROWS[name]!)]));
  testRoute('both shards, with relaxed order', () => sharded.leader('s2'), '', rows);
});
