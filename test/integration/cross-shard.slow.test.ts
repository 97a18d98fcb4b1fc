/** Requests whose keys are in several shards, at proxies and over HTTP. */
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { sha1 } from '../../src/store/scripts/sha1.ts';
import { call, lines, RespClient, send } from '../support/resp-client.ts';
import { Cluster, type NodeProcess, urlOf } from './cluster.ts';
import { Sharded } from './sharded.ts';

/** `b` and `f` are in the slots of `main`, `c` is in those of `s2`, and `a` and `d` are in those of `s3`. */
const SLOTS = { s2: '5461-10922', s3: '10923-16383' };

let sharded: Sharded;
let main: NodeProcess;
let third: NodeProcess;

const post = async (path: string, body: object, key?: string): Promise<Record<string, unknown>> => {
  const headers = {
    'content-type': 'application/json',
    ...(key !== undefined && { 'idempotency-key': key }),
  };
  const init = { method: 'POST', headers, body: JSON.stringify(body) };
  const response = await fetch(`${urlOf(third)}/v1/${path}`, init);
  const replayed = response.headers.has('idempotency-replayed');
  return { status: response.status, replayed, ...((await response.json()) as object) };
};

beforeAll(async () => {
  sharded = new Sharded(...(await Promise.all([1, 2, 3].map(() => Cluster.start(1, ['--proxy'])))));
  [main, third] = [await sharded.leader('main'), await sharded.leader('s3')];
  await sharded.disableCrossSlot();
});
afterAll(() => sharded.stop());
beforeEach(() => call(main, 'FLUSHALL'));

async function expectRules(): Promise<void> {
  const rejected = (reason: string): unknown => expect.stringMatching(`^-CROSSSLOT .*${reason}.*hash tag`);
  expect(
    await send(main, ...lines('MSET a 1 b 2 c 3', 'MGET c x a b', 'RENAME a b', 'BLPOP a b 1', 'DEL a b x')),
  ).toEqual(['OK', ['3', null, '1', '2'], rejected("'rename' needs"), rejected('block'), 2]);
  expect(await send(main, ...lines('MULTI', 'DEL a c', 'SMOVE a b x', 'EXEC', 'EXISTS a c'))).toEqual([
    'OK',
    'QUEUED',
    rejected('outside a transaction'),
    expect.stringMatching('^-EXECABORT'),
    1,
  ]);
}

test('a proxy of one shard applies the rules of several once cross-slot-requests is no', expectRules);

test('a proxy of three shards applies the same rules', async () => {
  await sharded.addAll();
  for (const [name, slots] of Object.entries(SLOTS)) await sharded.move(slots, name);
  await expectRules();
});

test('EXEC fails if a watched key has changed in any shard, also in one that it does not write to', async () => {
  const client = await RespClient.connect(main);
  const transaction = lines('MULTI', 'INCR a', 'SELECT 1', 'PING', 'MSET b 1 d 2', 'SELECT 0', 'EXEC');
  for (const changed of ['a', 'b', 'c']) {
    await client.send(lines('WATCH a b c'));
    await call(third, 'SET', changed, '7');
    expect((await client.send(transaction)).at(-1), changed).toBeNull();
  }
  const replies = await client.send([['WATCH', 'a', 'b', 'c'], ...transaction]).finally(() => client.close());
  expect(replies.at(-1)).toEqual([8, 'OK', 'PONG', 'OK', 'OK']);
  expect(await send(third, ...lines('MGET a b d', 'SELECT 1', 'MGET a b d'))).toEqual([
    ['8', '7', null],
    'OK',
    [null, '1', '2'],
  ]);
});

test('a transaction can name a script that it has cached in another shard, and contain local commands', async () => {
  const script = "return redis.call('incr', KEYS[1])";
  const calls = [
    ['EVAL', script, '1', 'a'],
    ['CLIENT', 'GETNAME'],
    ['EVALSHA', sha1(script), '1', 'c'],
  ];
  expect((await send(main, ['MULTI'], ...calls, ['EXEC'])).at(-1)).toEqual([1, null, 1]);
});

test('a command needs its own permissions, and not those of the commands that it is split into', async () => {
  await send(main, ...lines('ACL SETUSER ann on >secret +lmove +mset ~a ~b', 'RPUSH a x y'));
  const denied = expect.stringMatching('^-NOPERM');
  expect(
    await send(main, ...lines('AUTH ann secret', 'LMOVE a b LEFT LEFT', 'LPOP a', 'MSET a 1 c 1')),
  ).toEqual(['OK', 'x', denied, denied]);
  expect(await send(main, ...lines('LRANGE a 0 -1', 'LRANGE b 0 -1', 'GET c'))).toEqual([['y'], ['x'], null]);
});

test('a write of a session runs once, although it is sent to two proxies', async () => {
  const [session] = await send(main, ...lines('KVORUM.SESSION OPEN', 'RPUSH a x y'));
  const move = lines(`KVORUM.SESSION RESUME ${session as number} 1`, 'RPOPLPUSH a b');
  for (const node of [main, third]) expect((await send(node, ...move)).at(-1)).toBe('y');
  expect(await send(main, ...lines('LLEN a', 'LLEN b'))).toEqual([1, 1]);
});

test('over HTTP, conditions in one shard choose the branch in others, once for each idempotency key', async () => {
  const body = {
    if: [{ key: 'b', exists: false }],
    // oxlint-disable-next-line unicorn/no-thenable -- no function, so `await` leaves it alone
    then: lines('SET b 1', 'INCR a'),
    else: lines('INCR c', 'MGET a b'),
  };
  const first = await post('transaction', body, 'first');
  expect(first).toMatchObject({ succeeded: true, results: ['OK', 1], replayed: false });
  expect(await post('transaction', body, 'first')).toEqual({ ...first, replayed: true });
  const second = { succeeded: false, results: [1, ['1', '1']], versions: first['versions'] };
  expect(await post('transaction', { ...body, mode: 'preview' })).toMatchObject(second);
  expect(await post('transaction', body)).toMatchObject(second);
  expect(await post('command', ['MGET', 'a', 'b', 'c'])).toMatchObject({ result: ['1', '1', '1'] });
  expect(await post('command', ['COPY', 'a', 'b'])).toMatchObject({
    status: 400,
    error: { code: 'CROSSSLOT' },
  });
});

test('a request whose slots a migration divides between two shards still runs', async () => {
  const client = await RespClient.connect(third);
  let isMoved = false;
  const moved = sharded.move('3300', 's2').finally(() => (isMoved = true));
  for (let count = 1, isLast = false; !isLast; count++) {
    isLast = isMoved;
    const replies = await client.send(lines(`MSET b ${count} f ${count}`, 'WATCH b f', 'MGET b f'));
    expect(replies).toEqual(['OK', 'OK', [`${count}`, `${count}`]]);
  }
  await moved.finally(() => client.close());
});
