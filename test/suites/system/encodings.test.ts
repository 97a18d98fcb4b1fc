/**
 * Moves random values of every type between kvorum and Redis on every route, with lengths, counts and numbers
 * around each boundary of the encodings. Redis checks a listpack only when a client reads it, so every value
 * is read back with commands. `REDIS_SERVERS` lists the servers' programs.
 */
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { open } from '../../../src/embedded/store.ts';
import { commandTable } from '../../../src/server/commands/table.ts';
import { RedisServer, serverVersion } from '../../differential/redis-server.ts';
import { kvorum, Program, run, tryKvorum } from '../../support/processes.ts';
import { startRedis } from '../../support/redis-process.ts';
import { folder, startProcessCluster, stopAfterTest } from '../../support/resources.ts';
import {
  type Address,
  type Args,
  call,
  plain,
  RespClient,
  type WireReply,
} from '../../support/resp-client.ts';
import { SEED } from '../../support/seed.ts';
import { Transfer } from '../../support/transfers/commands.ts';

const PROGRAMS = (process.env['REDIS_SERVERS'] ?? 'redis-server').split(delimiter);
const REDIS = PROGRAMS.find((program) => serverVersion(program).includes(' v=8.8.'));
/** These read the other back length, and do not know the streams of Redis 8.8. */
const OTHERS = PROGRAMS.filter((program) => program !== REDIS);

const around = (...boundaries: number[]): number[] =>
  boundaries.flatMap((each) => [each - 1, each, each + 1]);
/** Of compression, of the lengths in listpacks and dumps, of back lengths, and of the nodes of lists. */
const LENGTHS = around(1, 20, 64, 125, 4096, 8177, 16_378, 16_384);
/** Of back lengths again. Such strings are slow, so only the types that always pack them get all three. */
const LONG = 2_097_146;
const DISPUTED = [16_378, LONG];
const COUNTS = around(64, 100, 128, 512);
const INTEGERS = [7n, 12n, 15n, 23n, 31n, 63n].flatMap((bits) =>
  [-1n, 0n].flatMap((step) => [String(2n ** bits + step), String(-(2n ** bits) + step)]),
);
/** Makes Redis put all elements into listpacks. */
const PACKING = [
  ...['hash', 'set', 'zset'].map((type) => `${type}-max-listpack-value 3000000`),
  'list-max-listpack-size -5',
];
const FAR = '4102444800000';

interface Type {
  write(key: string, elements: readonly string[]): Args[];
  read(key: string): Args[];
}

const hashOf: Type['write'] = (key, elements) => [
  ['HSET', key, 'first', '1', ...elements.flatMap((each, at) => [each, elements.at(at - 1) ?? ''])],
];
const readHash = (key: string): Args[] => [['HGETALL', key]];

const TYPES: Readonly<Record<string, Type>> = {
  string: { write: (key, [, text = '']) => [['SET', key, text]], read: (key) => [['GET', key]] },
  list: {
    write: (key, elements) => [['RPUSH', key, ...elements]],
    read: (key) => [
      ['LRANGE', key, '0', '-1'],
      ['LPOS', key, 'missing', 'RANK', '-1'],
    ],
  },
  set: { write: (key, elements) => [['SADD', key, ...elements]], read: (key) => [['SMEMBERS', key]] },
  zset: {
    write: (key, elements) => [['ZADD', key, ...elements.flatMap((each, at) => [String(at / 2), each])]],
    read: (key) => [['ZRANGE', key, '0', '-1', 'REV', 'WITHSCORES']],
  },
  hash: { write: hashOf, read: readHash },
  expiringHash: {
    write: (key, elements) => [...hashOf(key, elements), ['HPEXPIREAT', key, FAR, 'FIELDS', '1', 'first']],
    read: (key) => [...readHash(key), ['HPEXPIRETIME', key, 'FIELDS', '1', 'first']],
  },
  stream: {
    write: (key, elements) => [
      ...elements.map((each, at) => ['XADD', key, `${at + 1}-0`, 'field', each]),
      ['XADD', key, '1000-0', elements[1] ?? '', 'value'],
      ['XGROUP', 'CREATE', key, 'group', '0'],
      ['XREADGROUP', 'GROUP', 'group', 'consumer', 'COUNT', '1', 'STREAMS', key, '>'],
    ],
    read: (key) => [
      ['XRANGE', key, '-', '+'],
      ['XREVRANGE', key, '+', '-'],
      ['XPENDING', key, 'group'],
    ],
  },
};

interface Sample {
  readonly key: string;
  readonly type: Type;
  readonly elements: readonly string[];
}

/** A short pattern makes a string that is compressed. */
function textOf(length: number): fc.Arbitrary<string> {
  return fc.tuple(fc.constantFrom(1, 20_000), fc.nat()).map(([size, seed]) => {
    const pattern = hash('shake128', String(seed), { outputEncoding: 'buffer', outputLength: size });
    return Buffer.alloc(length, pattern).toString('latin1');
  });
}

/** Each boundary occurs in each type, as its second element. The seed decides the rest. */
async function samples(): Promise<Sample[]> {
  const integer = fc.constantFrom(...INTEGERS);
  const small = fc.oneof(integer, fc.nat(70).chain(textOf));
  const among = (element: fc.Arbitrary<string>): fc.Arbitrary<string[]> =>
    fc.tuple(small, element, fc.array(small, { maxLength: 2 })).map((parts) => parts.flat());
  const arbitraries = Object.entries(TYPES).flatMap(([name, type]) => {
    const lengths = [...LENGTHS, ...(name === 'list' || name === 'stream' ? around(LONG) : [])];
    const counted = (count: number) =>
      fc.constantFrom('', 'e').map((prefix) => Array.from({ length: count }, (_, at) => prefix + String(at)));
    return [
      ...lengths.map((length) => [`length ${length}`, among(textOf(length))] as const),
      ...COUNTS.map((count) => [`count ${count}`, counted(count)] as const),
      ...INTEGERS.map((text) => [`number ${text}`, fc.constant(['1', text])] as const),
    ].map(([title, all]) => all.map((elements): Sample => ({ key: `${name} ${title}`, type, elements })));
  });
  return (await fc.sample(fc.noBias(fc.tuple(...arbitraries)), { seed: SEED, numRuns: 1 })).flat();
}

const SAMPLES = await samples();
/** Redis 7.0 has no expiry times for fields. */
const NEAR_DISPUTE = SAMPLES.filter(
  ({ key, type }) => key.includes('length 1637') && type !== TYPES['expiringHash'],
);

const isDisputedStream = ({ type, elements }: Sample): boolean =>
  type === TYPES['stream'] && elements.some(({ length }) => DISPUTED.includes(length));
const urlOf = ({ port }: Address): string[] => ['--url', `127.0.0.1:${port}`];
const errorsIn = (replies: readonly WireReply[]): WireReply[] =>
  replies.filter((reply) => typeof reply === 'string' && reply.startsWith('-'));

type Server = Address | RedisServer;

async function send(server: Server, ...requests: Args[]): Promise<WireReply[]> {
  const client = await RespClient.connect(server);
  return (await client.send(requests).finally(() => client.close())).map(plain);
}

/** Returns a hash of the replies about each key. */
async function contentsOf(server: Server, some: readonly Sample[]): Promise<Record<string, string>> {
  const reads = some.flatMap(({ key, type }) => type.read(key));
  const replies = await send(server, ...reads);
  return Object.fromEntries(
    reads.map(([name, key], at) => {
      let words = [replies[at]].flat(4).map(String);
      if (name === 'HGETALL')
        words = words.map((word, place, all) => (place % 2 === 0 ? word + all[place + 1] : ''));
      if (name === 'HGETALL' || name === 'SMEMBERS') words.sort();
      return [`${name} ${key}`, hash('md5', words.join('\n'))];
    }),
  );
}

/** Writes the samples, and returns a function that compares another server with this one. */
async function fill(server: Server, some: readonly Sample[]): Promise<(copy: Server) => Promise<void>> {
  expect(
    errorsIn(await send(server, ...some.flatMap(({ key, type, elements }) => type.write(key, elements)))),
  ).toEqual([]);
  const expected = await contentsOf(server, some);
  return async (copy) => expect(await contentsOf(copy, some)).toEqual(expected);
}

/** Copies with DUMP and RESTORE, and returns the samples that the target has rejected. */
async function restoreAll(from: Server, to: Server, some: readonly Sample[]): Promise<Sample[]> {
  const dumps = await send(from, ...some.map(({ key }) => ['DUMP', key]));
  const replies = await send(to, ...some.map(({ key }, at) => ['RESTORE', key, '0', dumps[at] as string]));
  return some.filter((_, at) => replies[at] !== 'OK');
}

async function startNode(): Promise<Address> {
  return (await startProcessCluster(1, ['--cluster-enabled', 'no'])).leader();
}

async function loading(file: string | null, program = REDIS): Promise<RedisServer> {
  const server = await RedisServer.start([], file, program);
  onTestFinished(() => server[Symbol.asyncDispose]());
  return server;
}

async function piping(file: string, program = REDIS): Promise<RedisServer> {
  const server = await loading(null, program);
  await run('sh', ['-c', 'redis-cli -s "$0" --pipe < "$1"', server.path, file]);
  return server;
}

describe.skipIf(REDIS === undefined)('Redis 8.8', { timeout: 300_000 }, () => {
  const program = REDIS ?? '';

  test('reads what kvorum exports on each route', async () => {
    const [node, files] = [await startNode(), folder()];
    const expectCopy = await fill(node, SAMPLES);
    const [rdb, synced, library] = [join(files, 'a.rdb'), join(files, 'b.rdb'), join(files, 'c.rdb')];

    const restored = await loading(null);
    expect(await restoreAll(node, restored, SAMPLES)).toEqual([]);
    await expectCopy(restored);

    expect((await tryKvorum('export', rdb, ...urlOf(node))).output).toContain('only Redis 8.8 or later');
    await run('redis-cli', ['-p', String(node.port), '--rdb', synced]);
    await using store = await open();
    await store.load(rdb);
    await store.export(library, 'rdb');
    for (const file of [rdb, synced, library]) {
      // Redis 8.12 converts the short back lengths only under this version.
      expect(readFileSync(file).toString('latin1', 0, 9)).toBe('REDIS0014');
      await expectCopy(await loading(file));
    }

    const live = await startRedis({ program });
    await new Transfer(live.url, node).follow('export');
    await expectCopy(live);
  });

  test.each([
    ['its defaults', []],
    ['all elements in listpacks', PACKING],
  ])('with %s, is read by kvorum on each route', async (_what, config) => {
    const [redis, node, files] = [await startRedis({ program, config }), await startNode(), folder()];
    const expectCopy = await fill(redis, SAMPLES);

    expect(await restoreAll(redis, node, SAMPLES)).toEqual([]);
    await expectCopy(node);

    await call(node, 'FLUSHALL');
    await run('redis-cli', ['-p', String(redis.port), '--rdb', join(files, 'a.rdb')]);
    await kvorum('import', join(files, 'a.rdb'), ...urlOf(node));
    await expectCopy(node);

    await call(node, 'FLUSHALL');
    await new Transfer(redis.url, node).follow('import');
    await expectCopy(node);
  });

  test.each(OTHERS)('exchanges values with %s through kvorum', async (other) => {
    const some = NEAR_DISPUTE;
    const files = folder();
    for (const [from, to] of [
      [program, other],
      [other, program],
    ] as const) {
      // Redis 7.0 has no listpacks for sets.
      const source = await startRedis({
        program: from,
        config: PACKING.filter((line) => !line.startsWith('set')),
      });
      const expectCopy = await fill(source, some);
      const [rdb, resp] = [join(files, 'a.rdb'), join(files, 'a.resp')];
      await kvorum('export', resp, '--from', source.url, '--replace');
      await expectCopy(await piping(resp, to));

      await kvorum('export', rdb, '--from', source.url, '--replace');
      if (to === program) await expectCopy(await loading(rdb));
      else {
        const options = ['--port', '0', '--unixsocket', 'socket', '--dbfilename', 'a.rdb'];
        const { out } = await stopAfterTest(new Program(to, options, { cwd: files })).ended;
        expect(out).toContain("Can't handle RDB format version 14");
      }

      const target = await startRedis({ program: to });
      await kvorum('import', rdb, ...urlOf(target));
      await expectCopy(target);
    }
  });

  test('has no command that kvorum lacks and the manual does not list', async () => {
    const names = await call<string[]>(await startRedis({ program }), 'COMMAND', 'LIST');
    const lacking = names.filter((name) => !commandTable.has(name.replace(/\|.*/, '')));
    const manual = readFileSync(join(import.meta.dirname, '../../../docs/reference/commands.md'), 'utf8');
    const section = manual.slice(manual.indexOf('## What Redis 8.8 has and kvorum lacks'));
    expect(lacking.filter((name) => !section.includes(`\`${name.toUpperCase()}\``))).toEqual([]);
  });
});

test.each(OTHERS)('%s reads the dumps of kvorum, or rejects them', async (program) => {
  const [node, server] = [await startNode(), await loading(null, program)];
  const some = NEAR_DISPUTE;
  await fill(node, some);
  expect((await restoreAll(node, server, some)).map(({ key }) => key)).toEqual(
    some.filter(isDisputedStream).map(({ key }) => key),
  );
  const accepted = some.filter((each) => !isDisputedStream(each));
  expect(await contentsOf(server, accepted)).toEqual(await contentsOf(node, accepted));
});
