import { createHash } from 'node:crypto';
import fastify, { type FastifyInstance } from 'fastify';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ClientMemory } from '../client-memory.ts';
import { Router } from '../routing/router.ts';
import type { CommandTarget } from './admission.ts';
import { addErrorHandlers } from './errors.ts';
import { addJsonParser } from './json-body.ts';
import { addCommandEndpoint } from './command-endpoint.ts';
import { countRequests } from './memory.ts';
import { LimitLog } from '../activity/limit-log.ts';
import { systemClock } from '../clock.ts';
import { LEADER_WAIT_MS } from '../engine/engine.ts';
import { NOT_LEADER, replied } from '../engine/outcome.ts';
import type { Request } from '../engine/request.ts';
import { JsonReply } from '../json/json-reply.ts';
import { catalogue } from '../commands/table.ts';
import { Users } from '../access/users.ts';
import { FakeEngine, OTHER } from '../testing/engine.ts';
import { until } from '../testing/until.ts';
import { requestOf, routeOf } from '../testing/requests.ts';

let engine: FakeEngine;
let forwarded: Request[];
let target: CommandTarget | null;
let app: FastifyInstance;
let users: Users;

function start(password: string | null = null): void {
  app = fastify();
  addErrorHandlers(app);
  addJsonParser(app);
  users = new Users(password, catalogue);
  users.attach(engine);
  addCommandEndpoint(
    app,
    {
      users,
      maxRequestBytes: 1000,
      target: () => target,
      waiting: () => 'founding: waiting for n2',
    },
    countRequests(app, new ClientMemory(), new LimitLog(systemClock, app.log)),
  );
}

beforeEach(() => {
  engine = new FakeEngine();
  forwarded = [];
  target = {
    engine,
    router: new Router(
      engine,
      routeOf((request) => forwarded.push(request)),
    ),
    memory: new ClientMemory(),
  };
  start();
});

async function post(
  body: unknown,
  headers: Record<string, string> = {},
): Promise<{ status: number; body: unknown; headers: Record<string, unknown> }> {
  const response = await app.inject({
    method: 'POST',
    url: '/v1/command',
    headers: { 'content-type': 'application/json', ...headers },
    payload: typeof body === 'string' ? body : JSON.stringify(body),
  });
  return { status: response.statusCode, body: response.json(), headers: response.headers };
}

/** Applies an ACL change in the form that it has in the log. */
function change(...args: string[]): void {
  engine.submit('log', requestOf(args));
  engine.settle();
}

const hashOf = (password: string): string => `#${createHash('sha256').update(password).digest('hex')}`;
const basic = (text: string) => ({ authorization: `Basic ${Buffer.from(text).toString('base64')}` });

const errorCode = (response: { body: unknown }): string =>
  (response.body as { error: { code: string } }).error.code;

describe('a command', () => {
  test('accepts text and base64 arguments, and responds with JSON', async () => {
    expect(await post(['SET', 'ä', 'grün'])).toMatchObject({ status: 200, body: { result: 'OK' } });
    expect((await post(['get', 'ä'])).body).toEqual({ result: 'grün' });
    expect((await post(['APPEND', 'b', { base64: '/wA=' }])).body).toEqual({ result: 2 });
    expect((await post(['MGET', 'b', 'none'])).body).toEqual({ result: [{ base64: '/wA=' }, null] });
    expect((await post(['PING'])).body).toEqual({ result: 'PONG' });
    expect((await post(['KVORUM.SESSION', 'OPEN'])).body).toEqual({ result: 3 });
    expect((await post(['KVORUM.SESSION', 'INFO', '3'])).body).toEqual({
      result: { id: 3, next: 1, oldest: 1 },
    });
  });

  test('with a lone surrogate is rejected, because different bytes would be stored', async () => {
    expect(await post('["SET","cut","\\ud83d"]')).toMatchObject({
      status: 400,
      body: { error: { code: 'ERR', message: expect.stringContaining('half of a character') } },
    });
    expect(engine.taken).toEqual([]);
  });

  test('that would block responds immediately', async () => {
    expect((await post(['BLPOP', 'k', '0'])).body).toEqual({ result: null });
    expect((await post(['XREAD', 'BLOCK', '0', 'STREAMS', 's', '$'])).body).toEqual({ result: null });
    await post(['RPUSH', 'k', 'v']);
    expect((await post(['BLPOP', 'k', '0'], { 'idempotency-key': 'x' })).body).toEqual({
      result: ['k', 'v'],
    });
    expect((await post(['BLPOP', 'k', '0'], { 'idempotency-key': 'x' })).body).toEqual({
      result: ['k', 'v'],
    });
    expect(engine.blocked.size).toBe(0);
  });

  test('that fails returns the error and a matching HTTP status', async () => {
    await post(['SET', 'a', 'x']);
    expect(await post(['INCR', 'a'])).toMatchObject({
      status: 400,
      body: { error: { code: 'ERR', message: 'value is not an integer or out of range' } },
    });
    for (const wrong of [
      ['NOPE'],
      ['GET'],
      ['CLIENT', 'ID'],
      ['MULTI'],
      [],
      {},
      'null',
      [1],
      [{ base64: 1 }],
      ['SET', 'a', { base64: 'AA*A' }],
      ['SET', 'a', { base64: 'AAAAA' }],
      ['SET', 'a', { base64: 'A=AA' }],
    ])
      expect(await post(wrong), JSON.stringify(wrong)).toMatchObject({ status: 400, body: {} });
    expect((await post(['SET', 'a', 'x'.repeat(1000)])).status).toBe(413);
  });

  test('may have numbers as arguments, which are passed exactly as written', async () => {
    const numbers = ['9007199254740993', '1.50', '-0', '1E+2'];
    expect((await post(`["RPUSH", "l",${numbers.join(' ,\n')}, "\\",1,[2]", 7]`)).body).toEqual({
      result: 6,
    });
    expect((await post(['LRANGE', 'l', 0, -1])).body).toEqual({ result: [...numbers, '",1,[2]', '7'] });
    for (const invalid of ['01', '1.', 'true', 'null', '[1]'])
      expect((await post(`["SET", "a", ${invalid}]`)).status).toBe(400);
  });

  test('that changes settings or users is validated before it goes into the log', async () => {
    expect((await post(['CONFIG', 'SET', 'maxmemory', '1gb'])).body).toEqual({ result: 'OK' });
    expect(engine.store.setting('maxmemory')).toBe('1073741824');
    expect((await post(['CONFIG', 'SET', 'masterauth', 's3cret'])).status).toBe(400);
    expect((await post(['ACL', 'SETUSER', 'ann', 'on', '>s3cret'])).body).toEqual({ result: 'OK' });
    expect(
      JSON.stringify(engine.taken.map(({ request }) => 'args' in request && request.args)),
    ).not.toContain('s3cret');
  });

  test('is rejected while the node is not part of a cluster', async () => {
    target = null;
    expect(await post(['GET', 'a'])).toMatchObject({
      status: 503,
      body: { error: { code: 'CLUSTERDOWN', message: 'founding: waiting for n2' } },
    });
  });
});

test('a node that has not caught up since its start rejects all requests', async () => {
  await post(['SET', 'a', '1']);
  engine.caughtUp = false;
  vi.useFakeTimers({ toFake: ['performance'] });
  const fastForward = setInterval(() => vi.advanceTimersByTime(LEADER_WAIT_MS), 10);
  onTestFinished(() => {
    clearInterval(fastForward);
    vi.useRealTimers();
  });
  for (const response of await Promise.all([post(['GET', 'a']), post(['PING'])]))
    expect(response).toMatchObject({ status: 503, body: { error: { code: 'CLUSTERDOWN' } } });
  engine.catchUp();
  expect((await post(['GET', 'a'])).body).toEqual({ result: '1' });
});

test("a request waits for a node that catches up just after the request's ReadIndex round", async () => {
  engine.caughtUp = false;
  engine.holding = true;
  const response = post(['PING']);
  await engine.whenOpen(1);
  engine.settle();
  engine.holding = false;
  await new Promise((resolve) => setImmediate(resolve));
  engine.catchUp();
  expect(await response).toMatchObject({ status: 200 });
});

describe('an idempotency key', () => {
  test('makes a write run once, and marks a replayed response', async () => {
    const headers = { 'idempotency-key': 'k' };
    const first = await post(['INCR', 'n'], headers);
    expect(first.headers['idempotency-replayed']).toBeUndefined();
    const again = await post(['INCR', 'n'], headers);
    expect(again.body).toEqual({ result: 1 });
    expect(again.headers['idempotency-replayed']).toBe('true');
    expect(await post(['INCR', 'm'], headers)).toMatchObject({
      status: 422,
      body: { error: { code: 'KEYREUSED' } },
    });
    // The same letters, split into other arguments.
    await post(['SET', 'ab', 'c'], { 'idempotency-key': 'l' });
    expect((await post(['SET', 'a', 'bc'], { 'idempotency-key': 'l' })).status).toBe(422);
  });

  test('is ignored for a read, and has a length limit', async () => {
    const headers = { 'idempotency-key': 'k' };
    expect((await post(['GET', 'n'], headers)).body).toEqual({ result: null });
    expect((await post(['INCR', 'n'], headers)).body).toEqual({ result: 1 });
    expect((await post(['GET', 'n'], headers)).body).toEqual({ result: '1' });
    for (const key of ['', 'x'.repeat(256)])
      expect((await post(['INCR', 'n'], { 'idempotency-key': key })).status).toBe(400);
  });
});

test('does not return the stored reply of a script to another user', async () => {
  for (const [name, key] of [
    ['ann', 'secret'],
    ['bob', 'b'],
  ] as const)
    change('ACL', 'SETUSER', name, 'on', hashOf('pw'), `~${key}`, '+@all');
  await post(['SET', 'secret', 'x']);
  const ask = (name: string): ReturnType<typeof post> =>
    post(['EVAL', "return redis.call('GET', 'secret')", '0'], {
      'idempotency-key': 'k',
      ...basic(`${name}:pw`),
    });
  expect((await ask('ann')).body).toEqual({ result: 'x' });
  expect(errorCode(await ask('bob'))).toBe('KEYREUSED');
});

describe('on a follower', () => {
  test('the command is forwarded to the leader with its idempotency key', async () => {
    engine.depose(OTHER);
    const response = post(['INCR', 'n'], { 'idempotency-key': 'k' });
    await until(() => forwarded.length > 0);
    const [request] = forwarded;
    expect(request).toMatchObject({ kind: 'command', args: ['INCR', 'n'], once: { kind: 'key', key: 'k' } });
    request!.client.reply.integer(7);
    request!.client.complete(request!, replied(true));
    expect(await response).toMatchObject({
      body: { result: 7 },
      headers: { 'idempotency-replayed': 'true' },
    });
  });

  test('a command is forwarded to the next leader if this node steps down before running it', async () => {
    engine.holding = true;
    const response = post(['GET', 'n']);
    await engine.whenOpen(1);
    engine.depose(null);
    engine.holding = false;
    await until(() => forwarded.length === 1);
    forwarded[0]!.client.complete(forwarded[0]!, NOT_LEADER);
    expect(await response).toMatchObject({ status: 503, body: { error: { code: 'CLUSTERDOWN' } } });
  });

  test('a write that this node proposed before it stepped down has an unknown outcome', async () => {
    engine.holding = true;
    const response = post(['INCR', 'n']);
    await engine.whenOpen(1);
    engine.depose(null);
    expect(await response).toMatchObject({ status: 504, body: { error: { code: 'UNKNOWN' } } });
  });
});

describe('authorization', () => {
  test('requires the password when one is set', async () => {
    start('s3cret:x');
    for (const authorization of [
      'Bearer s3cret:x',
      basic('default:s3cret:x').authorization,
      basic(':s3cret:x').authorization,
    ])
      expect((await post(['PING'], { authorization })).status, authorization).toBe(200);
    for (const authorization of [
      '',
      'Bearer',
      'Bearer no',
      basic('default:no').authorization,
      basic('root:s3cret:x').authorization,
      's3cret:x',
    ]) {
      const response = await post(['PING'], { authorization });
      expect([response.status, errorCode(response)], authorization).toEqual([401, 'NOAUTH']);
    }
  });

  test('accepts any user, limited to its permissions', async () => {
    start('secret');
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~a', '+@all');
    expect((await post(['SET', 'a', '1'], basic('ann:pw'))).body).toEqual({ result: 'OK' });
    const response = await post(['SET', 'b', '1'], basic('ann:pw'));
    expect([response.status, errorCode(response)]).toEqual([403, 'NOPERM']);
    expect((await post(['SORT', 'a', 'BY', 'w_*'], basic('ann:pw'))).status).toBe(400);
    expect((await post(['SET', 'a', '1'], basic('ann:no'))).status).toBe(401);
    expect((await post(['SET', 'b', '1'], basic('default:secret'))).status).toBe(200);
    expect((await post(['SET', 'b', '1'])).status).toBe(401);
  });

  test('everything after "Bearer " is the password, in UTF-8 or Latin-1', async () => {
    change('ACL', 'SETUSER', 'default', 'resetpass', hashOf('two words'), hashOf('grün'), hashOf('one'));
    const status = async (authorization: string): Promise<number> =>
      (await post(['PING'], { authorization })).status;
    for (const text of ['Bearer two words', 'bearer grün', 'BEARER one'])
      for (const encoding of ['latin1', 'utf8'] as const) {
        const sent = Buffer.from(text, encoding).toString('latin1');
        expect([text, encoding, await status(sent)]).toEqual([text, encoding, 200]);
      }
    expect(await status(`Basic ${Buffer.from('default:grün', 'latin1').toString('base64')}`)).toBe(200);
    expect(await status(`basic ${Buffer.from('default:grün', 'utf8').toString('base64')}`)).toBe(200);
    expect(await status('Bearer one and-more')).toBe(401);
    expect(await status('Bearer two')).toBe(401);
  });

  test('is checked when the command runs, not when the request started', async () => {
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~*', '+@all');
    engine.holding = true;
    const [removed, restricted] = [post(['SET', 'a', '1'], basic('ann:pw')), post(['SET', 'b', '1'])];
    await engine.whenOpen(2);
    engine.submitFirst(requestOf(['ACL', 'DELUSER', 'ann']));
    engine.submitFirst(requestOf(['ACL', 'SETUSER', 'default', '-set']));
    engine.holding = false;
    engine.settle();
    expect([(await removed).status, (await restricted).status]).toEqual([401, 403]);
    expect(engine.store.size).toBe(0);
  });

  test('costs the leader no ReadIndex round of its own', async () => {
    await post(['SET', 'a', '1']);
    await post(['GET', 'a']);
    const taken = engine.taken.map(({ lane, request }) => `${request.kind} in ${lane}`);
    expect(taken).toEqual(['command in log', 'command in read']);
  });

  test.for(['off', 'resetpass'])('fails if the user is changed to %s before the write runs', async (rule) => {
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~*', '+@all');
    engine.holding = true;
    const response = post(['SET', 'a', '1'], basic('ann:pw'));
    await engine.whenOpen(1);
    engine.submitFirst(requestOf(['ACL', 'SETUSER', 'ann', rule]));
    engine.holding = false;
    engine.settle();
    expect((await response).status).toBe(401);
    expect(engine.store.size).toBe(0);
  });

  test('lets a write run exactly once if another user changes before it runs', async () => {
    engine.holding = true;
    const response = post(['INCR', 'n']);
    await engine.whenOpen(1);
    engine.submitFirst(requestOf(['ACL', 'SETUSER', 'bob']));
    engine.holding = false;
    engine.settle();
    expect((await response).body).toEqual({ result: 1 });
  });

  test('is repeated before a deposed leader forwards a command', async () => {
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~*', '+@all');
    engine.holding = true;
    const response = post(['SET', 'a', '1'], basic('ann:pw'));
    await engine.whenOpen(1);
    engine.rejectPending();
    engine.depose(OTHER);
    await engine.whenOpen(1);
    change('ACL', 'SETUSER', 'ann', 'resetpass');
    expect((await response).status).toBe(401);
    expect(forwarded).toEqual([]);
  });

  test('does not deny a command by the outdated rules of a leader', async () => {
    change('ACL', 'SETUSER', 'default', '-set');
    engine.holding = true;
    const response = post(['SET', 'a', '1']);
    await engine.whenOpen(1);
    engine.holding = false;
    change('ACL', 'SETUSER', 'default', '+set');
    expect((await response).status).toBe(200);
  });

  test('is checked when the command runs, even if it changes while the command is in flight', async () => {
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~*', '+@all');
    engine.holding = true;
    const [removed, restricted] = [post(['SET', 'a', '1'], basic('ann:pw')), post(['SET', 'b', '1'])];
    await engine.whenOpen(2);
    engine.rejectPending();
    await engine.whenOpen(2);
    // These two requests only bring this node up to date.
    engine.settle();
    await engine.whenOpen(2);
    engine.submitFirst(requestOf(['ACL', 'DELUSER', 'ann']));
    engine.submitFirst(requestOf(['ACL', 'SETUSER', 'default', '-set']));
    engine.settle();
    expect([(await removed).status, (await restricted).status]).toEqual([401, 403]);
    expect(engine.store.size).toBe(0);
  });

  test('is also checked on a follower, which first catches up with the leader', async () => {
    engine.depose(OTHER);
    engine.holding = true;
    const response = post(['SET', 'a', '1'], basic('ann:pw'));
    await engine.whenOpen(1);
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~*', '+@all');
    await engine.whenOpen(1);
    change('ACL', 'SETUSER', 'ann', '-set');
    expect((await response).status).toBe(403);
    expect(forwarded).toEqual([]);
  });

  test('rejects form posts and, without a password, pages served from a domain name', async () => {
    for (const type of ['text/plain', 'application/x-www-form-urlencoded', 'multipart/form-data'])
      expect((await post(['PING'], { 'content-type': type })).status, type).toBe(415);
    for (const origin of ['http://rebound.example:7380', 'null'])
      expect((await post(['PING'], { origin })).status, origin).toBe(403);
    for (const origin of ['http://localhost:7380', 'http://127.0.0.1:7380', 'http://[::1]:7380'])
      expect((await post(['PING'], { origin })).status, origin).toBe(200);
    start('password');
    const headers = { origin: 'http://kv.example', authorization: 'Bearer password' };
    expect((await post(['PING'], headers)).status).toBe(200);
  });
});

describe('logging and statistics of commands over HTTP', () => {
  test("ACL LOG and the node's log record wrong passwords and denied commands", async () => {
    start('secret');
    const lines: string[] = [];
    users.denialLogger.logTo({ warn: (_fields, text) => void lines.push(text) });
    change('ACL', 'SETUSER', 'ann', 'on', hashOf('pw'), '~a', '+@all');
    await post(['PING']);
    expect(users.aclLog.entries).toEqual([]);
    await post(['PING'], { authorization: 'Bearer wrong' });
    await post(['PING'], basic('ann:wrong'));
    await post(['GET', 'b'], basic('ann:pw'));
    await post(['GET', 'b'], basic('ann:pw'));
    expect(users.aclLog.entries).toMatchObject([
      {
        reason: 'key',
        object: 'b',
        user: 'ann',
        count: 2,
        client: expect.stringContaining('addr=127.0.0.1:'),
      },
      { reason: 'auth', object: 'HTTP', user: 'ann', count: 1 },
      { reason: 'auth', object: 'HTTP', user: 'default', count: 1 },
    ]);
    expect(lines).toEqual(['refused: a wrong password over HTTP']);
  });

  test('commands appear in MONITOR, SLOWLOG and the counters', async () => {
    const { activity } = engine;
    const shown: string[] = [];
    activity.monitors.add({ push: ({ resp2 }) => void shown.push(resp2) });
    await post(['CONFIG', 'SET', 'slowlog-log-slower-than', '0']);
    activity.reset();
    await post(['SET', 'a', 'x']);
    await post(['INCR', 'a']);
    await post(['PING']);
    await post(['ACL', 'SETUSER', 'ann', '>s3cret']);
    await post(['CLIENT', 'ID']);
    expect(shown.map((line) => line.replace(/^.*\[0 127\.0\.0\.1:\d+\] /, ''))).toEqual([
      '"SET" "a" "x"\r\n',
      '"INCR" "a"\r\n',
      '"PING"\r\n',
    ]);
    expect(activity.commands.get('incr')).toMatchObject({ calls: 1, failed: 1 });
    expect(activity.commands.get('ping')).toMatchObject({ calls: 1 });
    expect(activity.commands.get('client|id')).toMatchObject({ calls: 0, rejected: 1 });
    expect(activity.errors.get('ERR')).toBe(2);
    const { entries } = activity.slowLog;
    expect(entries.at(-2)).toMatchObject({ address: expect.stringMatching(/^127\.0\.0\.1:/) });
    expect(JSON.stringify(entries)).not.toContain('s3cret');
  });
});

test('replies of every kind become JSON', () => {
  const json = new JsonReply();
  json.array(6);
  json.map(2);
  json.bulk('a');
  json.integer(2n ** 60n);
  json.bulk('b');
  json.set(1);
  json.boolean(true);
  json.double(0.5);
  json.double(Infinity);
  json.error('WRONGTYPE not that');
  json.array(0);
  json.verbatim('txt', 'text');
  expect(json.result).toEqual([
    { a: '1152921504606846976', b: [true] },
    0.5,
    'inf',
    { error: { code: 'WRONGTYPE', message: 'not that' } },
    [],
    'text',
  ]);
  const failure = new JsonReply();
  failure.error('LONELY');
  expect(failure.failure).toEqual({ code: 'LONELY', message: 'LONELY' });
});

test('a reply that exceeds its limit is dropped while it is written', () => {
  const json = new JsonReply(undefined, 1000);
  json.array(3);
  json.bulk('a'.repeat(200));
  expect(json.unread).toBe(false);
  json.bulk('\0'.repeat(200));
  json.integer(1);
  expect([json.result, json.failure?.code]).toEqual([undefined, 'TOOLONG']);
});

test('errors use application/problem+json when the client accepts it, whatever error code a script returns', async () => {
  const accept = 'application/problem+json';
  const { body, headers } = await post(['EVAL', 'return {err="constructor x"}', '0'], { accept });
  expect(headers['content-type']).toContain(accept);
  expect(body).toEqual({ title: 'Bad Request', status: 400, code: 'constructor', detail: 'x' });
});

test('Idempotency-Since takes the time of a response, and rejects anything but a time', async () => {
  const increment = (since: unknown) =>
    post(['INCR', 'n'], { 'idempotency-key': 'k', 'idempotency-since': String(since) });
  for (const since of ['', '0', '-1', '1.5', 'now', '9'.repeat(16)])
    expect((await increment(since)).status).toBe(400);
  expect((await post(['INCR', 'n'], { 'idempotency-since': '1' })).status).toBe(400);
  expect((await increment((await post(['PING'])).headers['kvorum-time'])).body).toEqual({ result: 1 });
});
