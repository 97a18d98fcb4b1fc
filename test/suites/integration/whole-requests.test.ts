/**
 * A request that one of our limits stops, or an HTTP transaction that fails, changes nothing on any route.
 */
import { randomUUID } from 'node:crypto';
import { createConnection } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { keySlot } from '../../../src/store/slots/slot.ts';
import { send as request } from '../../support/http-client.ts';
import { Cluster, type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';
import { call, lines, send } from '../../support/resp-client.ts';

/** With this `--memory`, a JSON response may have about 10 MB. */
const FLAGS = ['--memory', '128mb', '--cluster-enabled', 'no'];
const NOT_APPLIED = expect.stringContaining('not applied');

let sharded: Sharded;
let leader: NodeProcess;
let follower: NodeProcess;
let otherShard: NodeProcess;
/** Hash tags of the first shard, and of the second. */
const [HERE, THERE] = ['{b}', '{a}'];

beforeAll(async () => {
  const clusters = await Promise.all([Cluster.start(2, FLAGS), Cluster.start(1, FLAGS)]);
  sharded = new Sharded(...clusters);
  leader = await clusters[0].leader();
  follower = clusters[0].nodes.find((node) => node !== leader)!;
  otherShard = clusters[1].nodes[0]!;
  await sharded.disableCrossSlot();
  await sharded.add('s2', clusters[1]);
  await sharded.move(String(keySlot(THERE)), 's2');
});
afterAll(() => sharded?.stop());

const command = (node: NodeProcess, ...args: string[]) =>
  request(node, 'POST /v1/command', args, { accept: 'application/problem+json' });
const transaction = (node: NodeProcess, body: object) => request(node, 'POST /v1/transaction', body);
// oxlint-disable-next-line unicorn/no-thenable -- the field of the API
const running = (...commands: string[]): object => ({ then: lines(...commands) });

describe.each([
  ['at the leader', () => leader, HERE],
  ['at a follower', () => follower, HERE],
  ['at another shard', () => otherShard, HERE],
  ['across shards', () => follower, THERE],
])('%s', (_, node, tag) => {
  const [source, target] = [`${HERE}source`, `${tag}target`];

  test('a transaction compares one element, whatever has happened to the others', async () => {
    await command(node(), 'HSET', `${HERE}hash`, 'name', 'Ann', 'hits', '1');
    await command(node(), 'JSON.SET', `${tag}json`, '$', '{"name":"Ann","hits":1}');
    await command(node(), 'RPUSH', `${tag}list`, 'first');
    const succeeds = async (name: string, json: string): Promise<unknown> => {
      const conditions = [
        { key: `${HERE}hash`, field: 'name', value: name },
        { key: `${tag}json`, path: '$.name', value: json },
        { key: `${tag}list`, index: 0, value: 'first' },
      ];
      const body = { if: conditions, ...running(`HINCRBY ${HERE}hash hits 1`) };
      return ((await transaction(node(), body)).json as { succeeded: boolean }).succeeded;
    };
    expect([
      await succeeds('Ann', '"Ann"'),
      await succeeds('Bob', '"Ann"'),
      await succeeds('Ann', '"Bob"'),
    ]).toEqual([true, false, false]);
    expect((await command(node(), 'HGET', `${HERE}hash`, 'hits')).json).toEqual({ result: '2' });
    for (const rest of [{ exists: true }, { value: 'a', compare: '<' }, { value: 'a', index: 0 }])
      expect((await transaction(node(), { if: [{ key: 'k', field: 'f', ...rest }] })).status).toBe(400);
  });
  const reset = () => send(node(), ['DEL', source], ['SET', target, '100']);

  test('a read that is stopped rolls back the writes of its transaction', async () => {
    await call(leader, 'CONFIG', 'SET', 'request-step-limit', '1000000');
    onTestFinished(async () => void (await call(leader, 'CONFIG', 'SET', 'request-step-limit', '0')));
    await reset();
    await call(node(), 'RPUSH', source, ...Array.from({ length: 6000 }, (_, at) => String(at)));
    const commands = [`DEL ${target}`, `LRANGE ${source} 0 -1`];
    const replies = await send(node(), ...lines('MULTI', ...commands, 'EXEC'));
    expect(replies.at(-1)).toEqual(NOT_APPLIED);
    const { status, json } = await transaction(node(), { ...running(...commands), mode: 'redis' });
    expect([status, json['detail']]).toEqual([400, NOT_APPLIED]);
    expect(await call(node(), 'GET', target)).toBe('100');
  });

  test('a write whose reply does not fit into JSON is rolled back, and a Redis client can run it', async () => {
    await reset();
    await call(node(), 'SET', source, '\0'.repeat(3_000_000));
    const responses = [
      await command(node(), 'GETDEL', source),
      await command(node(), 'SET', source, 'new', 'GET'),
      await transaction(node(), running(`DEL ${target}`, `GET ${source}`)),
    ];
    expect(responses.map(({ status, json }) => [status, json['detail']])).toEqual(
      responses.map(() => [400, NOT_APPLIED]),
    );
    expect(await call(node(), 'GET', target)).toBe('100');
    expect(await call(node(), 'GETDEL', source)).toHaveLength(3_000_000);
  });

  test('the retry of a transaction that was rolled back is not told that it was applied', async () => {
    await reset();
    await call(node(), 'SET', source, 'x'.repeat(5000));
    const headers = { 'idempotency-key': randomUUID() };
    const body = running(`INCR ${target}`, `GET ${source}`, `INCR ${source}`);
    const attempt = () => request(node(), 'POST /v1/transaction', body, headers);
    expect((await attempt()).json).toMatchObject({ status: 400, applied: false });
    expect((await attempt()).json).toMatchObject({ status: 400, detail: NOT_APPLIED });
    expect(await call(node(), 'GET', target)).toBe('100');
  });

  test('an HTTP transaction is atomic unless it asks for the mode of Redis', async () => {
    await reset();
    await call(node(), 'SET', source, '12.50');
    for (const [failing, code] of [
      [`INCRBY ${source} 30`, 'ERR'],
      [`LLEN ${source}`, 'WRONGTYPE'],
    ] as const) {
      const { status, json } = await transaction(node(), running(`DECRBY ${target} 30`, failing));
      expect([status, json]).toMatchObject([400, { code, branch: 'then', index: 1, applied: false }]);
      expect(json).not.toHaveProperty('succeeded');
    }
    expect(await call(node(), 'GET', target)).toBe('100');
    const partial = await transaction(node(), {
      ...running(`DECRBY ${target} 30`, `INCRBY ${source} 30`),
      mode: 'redis',
    });
    expect([partial.status, partial.json]).toMatchObject([
      200,
      { succeeded: false, branch: 'then', results: [70, { error: { code: 'ERR' } }] },
    ]);
    expect(await call(node(), 'GET', target)).toBe('70');
  });
});

test('an atomic transaction may have scripts and commands without keys, and undoes a script that fails', async () => {
  const key = `${HERE}scripted`;
  const script = (rest: string): string[] => ['EVAL', `redis.call('INCR', KEYS[1]) ${rest}`, '1', key];
  // oxlint-disable-next-line unicorn/no-thenable -- the field of the API
  const run = (rest: string) =>
    transaction(follower, { then: [['PING'], script(rest), ['PUBLISH', 'news', 'x']] });
  // This map has the same JSON as an error.
  const map = "return {map = {error = {map = {code = 'ERR', message = 'none'}}}}";
  expect((await run(map)).json).toMatchObject({ succeeded: true, branch: 'then' });
  expect((await run("error('no')")).json).toMatchObject({ status: 400, index: 1, applied: false });
  expect(await call(leader, 'GET', key)).toBe('1');
});

test('connect() does not remove a value that it cannot receive', async () => {
  const key = `${HERE}long`;
  await call(leader, 'SETRANGE', key, '14000000', 'x');
  await using kv = await connect(urlOf(follower));
  await expect(kv.execute(['GETDEL', key])).rejects.toThrow('not applied');
  expect(await call(leader, 'STRLEN', key)).toBe(14_000_001);
});

test('a client that closes its connections can send all of an oversized body, and then read the error', async () => {
  const body = Buffer.alloc(40_000_000);
  const socket = createConnection(leader.httpPort, '127.0.0.1');
  socket.write(`PUT /v1/kv/large HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: ${body.length}\r\n\r\n`);
  await new Promise((resolve, reject) =>
    socket.on('error', reject).write(body, (error) => (error ? reject(error) : resolve(null))),
  );
  expect(await text(socket)).toMatch(/^HTTP\/1\.1 413 /);
});
