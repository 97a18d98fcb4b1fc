/** Upstash's REST protocol, beside the Redis port. `libraries/upstash.test.ts` runs the real clients. */
import { hash } from 'node:crypto';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { unorderedText, decode, type Value } from '../../differential/compare.ts';
import { commandOf, Source } from '../../differential/group.ts';
import { comparisonOf, loadGroups } from '../../differential/groups.ts';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { connectTo, startProcessCluster, suiteCluster } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

const PASSWORD = 'pass:word-of-some-length';
const BASE64 = { 'upstash-encoding': 'base64' };
const SEEDS = Number(process.env['UPSTASH_SEEDS'] ?? 3);

type Result = string | number | null | Result[] | { error: { code: string; message: string } };
type Outcome = { result: Result; error: string };

const cluster = suiteCluster(2, ['--password', PASSWORD, '--proxy', '--max-request-bytes', '2mb']);

function post(
  node: NodeProcess,
  path: string,
  body?: unknown,
  headers = {},
  signal: AbortSignal | null = null,
) {
  return fetch(`${urlOf(node)}/upstash${path}`, {
    method: 'POST',
    headers: { authorization: `Bearer ${PASSWORD}`, ...headers },
    body: typeof body === 'string' ? body : JSON.stringify(body),
    signal,
  });
}

async function send<Body = Outcome>(path: string, body?: unknown, headers = {}) {
  return (await (await post(await cluster.follower(), path, body, headers)).json()) as Body;
}

async function redisPort() {
  const client = await connectTo(await cluster.leader());
  await client.send([['AUTH', PASSWORD]]);
  return client;
}

beforeEach(() => send('/flushall'));

/** Both sides are reduced to what JSON can tell apart. */
function ofResp(value: Value): Value {
  if ('items' in value) return { type: '*', items: value.items.map(ofResp) };
  if (value.type === ':') return { type: ':', text: String(Number(value.text)) };
  return value.type === '+' ? { type: '$', text: value.text } : value;
}

function ofJson(json: Result, isWhole = true): Value {
  if (json === null) return { type: '_' };
  if (typeof json === 'number') return { type: ':', text: String(json) };
  if (typeof json === 'string') return { type: '$', text: isWhole && json === 'OK' ? json : atob(json) };
  if (Array.isArray(json)) return { type: '*', items: json.map((item) => ofJson(item, false)) };
  return { type: '-', text: `${json.error.code} ${json.error.message}` };
}

test.each(['', '/pipeline', '/multi-exec'])(
  'generated commands get the replies of the Redis port at /upstash%s',
  { timeout: 120_000 },
  async (path) => {
    const all = await loadGroups();
    const groups = [...all.values()].filter(({ local }) => local !== true);
    const client = await redisPort();
    const infoOf = async (name: string) =>
      ((await client.send([['COMMAND', 'INFO', name]]))[0] as [[string, number, string[], number] | null])[0];
    const isRepeatable = new Map<string, boolean>();
    let compared = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      const source = new Source(seed + 100 * path.length);
      const commands: string[][] = [];
      while (commands.length < 150) {
        const args = commandOf(source.pick(groups), source);
        const name = args[0]!.toLowerCase();
        if (!isRepeatable.has(name)) {
          const [, , flags = [], firstKey = 0] = (await infoOf(name)) ?? [];
          // These depend on the time, on chance or on a connection.
          const varies = /expire|ttl|rand|spop|ex$|^x|dump|restore|watch|subscribe|^kvorum|object|move$/.test(
            name,
          );
          isRepeatable.set(name, (firstKey > 0 || name === 'eval') && !flags.includes('blocking') && !varies);
        }
        const hasTime = args.some((arg) => /^(?:ex|px|exat|pxat|db)$/i.test(arg));
        const isKnown = async () =>
          (await client.sendRaw([['MULTI'], args, ['DISCARD']]))[1] === '+QUEUED\r\n';
        if (isRepeatable.get(name) && !hasTime && (path !== '/multi-exec' || (await isKnown())))
          commands.push(args);
      }
      const expected = (await client.sendRaw([['FLUSHALL'], ...commands, ['FLUSHALL']])).slice(1, -1);
      const bodies = commands.map((args) => args.map((arg) => ({ base64: btoa(arg) })));
      const responses = path === '' ? [] : await send<Outcome[]>(path, bodies, BASE64);
      if (path === '') for (const body of bodies) responses.push(await send('', body, BASE64));
      for (const [at, args] of commands.entries()) {
        const [reply, { result, error }] = [ofResp(decode(expected[at]!)), responses[at]!];
        const where = `seed ${seed}: ${JSON.stringify(args)}`;
        const comparison = comparisonOf(groups, args);
        if (reply.type === '-') expect(error, where).toBe(Buffer.from(reply.text, 'latin1').toString());
        else if (comparison === undefined) expect(ofJson(result), where).toEqual(reply);
        else if (comparison === 'unordered')
          expect(unorderedText(ofJson(result)), where).toBe(unorderedText(reply));
        else expect(ofJson(result).type, where).toBe(reply.type);
        compared++;
      }
    }
    expect(compared).toBe(150 * SEEDS);
  },
);

test('a command can be in the URL, with its value in the body', async () => {
  expect(await send('/set/a%2Fb?EX=100', 'x y')).toEqual({ result: 'OK' });
  const headers = { authorization: `Bearer ${PASSWORD}` };
  const get = async (path: string) =>
    (await fetch(`${urlOf(await cluster.leader())}/upstash/${path}`, { headers })).text();
  expect(await get('get/a%2Fb')).toBe('{"result":"x y"}');
  expect(await get('get/a%2Fb?db=1')).toBe('{"result":null}');
  expect(await get('ttl/a%2Fb')).toMatch(/^{"result":(?:100|9\d)}$/);
  expect(await get('incrby/large/9007199254740993')).toBe('{"result":9007199254740993}');
});

test('a pipeline shares commits, and a failing command neither repeats nor stops the others', async () => {
  const commands: unknown[] = Array.from({ length: 300 }, () => ['INCR', 'count']);
  commands.splice(100, 0, ['LPUSH', 'count', 'x'], ['NOTHING'], ['SET', 'a', null]);
  const indexOf = async () => (await cluster.status(await cluster.leader()))!.commitIndex;
  const before = await indexOf();
  const responses = await send<Outcome[]>('/pipeline', commands);
  expect(responses.splice(100, 3).map(({ error }) => error.split(' ', 3).join(' '))).toEqual([
    'WRONGTYPE Operation against',
    'ERR unknown command',
    'ERR a command',
  ]);
  expect(responses).toEqual(Array.from({ length: 300 }, (_, at) => ({ result: at + 1 })));
  expect((await indexOf()) - before).toBeLessThan(30);
});

test('a long response to a pipeline is complete', async () => {
  const value = 'é'.repeat(200_000);
  const responses = await send('/pipeline', [
    ['SET', 'long', value],
    ...Array.from({ length: 20 }, () => ['GET', 'long']),
  ]);
  expect(responses).toEqual([{ result: 'OK' }, ...Array.from({ length: 20 }, () => ({ result: value }))]);
});

test('a script may have the flag allow-key-locking', async () => {
  const script = '#!lua flags=allow-key-locking\nreturn 7';
  expect(await send('', ['EVAL', script, 0])).toEqual({ result: 7 });
  expect(await send('', ['EVALSHA', hash('sha1', script), 0])).toEqual({ result: 7 });
});

test('pipelines with long responses do not use up the memory for request bodies', async () => {
  const node = await (await startProcessCluster(1, ['--memory', '128mb', '--fsync', 'never'])).leader();
  await post(node, '/set/long', 'x'.repeat(70_000));
  const body = JSON.stringify([
    ['GET', 'long'],
    ['PING', ...Array(100_000).fill('')],
  ]);
  for (let count = 0; count < 12; count++) {
    const response = await post(node, '/pipeline', body);
    expect([response.status, ((await response.json()) as Outcome[]).length]).toEqual([200, 2]);
  }
});

test('a transaction with an unknown command does not run', async () => {
  const { error } = await send('/multi-exec', [['SET', 'discarded', '1'], ['NOTHING']]);
  expect(error).toMatch(/^ERR unknown command/);
  expect(await send('/exists/discarded')).toEqual({ result: 0 });
});

test('a request beyond a limit gets its error as text', async () => {
  const response = await post(await cluster.leader(), '/pipeline', [['SET', 'a', 'x'.repeat(3_000_000)]]);
  expect([response.status, ((await response.json()) as Outcome).error]).toEqual([
    413,
    'ERR Request body is too large: send at most 2097152 bytes',
  ]);
});

describe('access', () => {
  const asShop = { authorization: 'Bearer shop:its:own' };

  test('a user has only its permissions, on every route', async () => {
    await (await redisPort()).send([
      ['ACL', 'SETUSER', 'shop', 'on', '>its:own', '~cart:*', '&cart', '+@all'],
    ]);
    const denied = { error: expect.stringMatching(/^NOPERM /) };
    const [own, other] = [
      ['SET', 'cart:1', '1'],
      ['SET', 'other', '1'],
    ];
    expect(await send('', own, asShop)).toEqual({ result: 'OK' });
    expect(await send('', other, asShop)).toEqual(denied);
    expect(await send('/set/other/1', undefined, asShop)).toEqual(denied);
    expect(await send('/pipeline', [other], asShop)).toEqual([denied]);
    expect(await send('/pipeline', [own, other], asShop)).toEqual([{ result: 'OK' }, denied]);
    expect(await send('/multi-exec', [own, other], asShop)).toEqual(denied);
    expect(await send('/subscribe/other', undefined, asShop)).toEqual(denied);
    expect(await send('/exists/other')).toEqual({ result: 0 });
    expect((await send('', own, { authorization: 'Bearer shop:wrong' })).error).toMatch(/^NOAUTH /);
  });

  test('credentials that a browser adds by itself are not enough', async () => {
    const authorization = `Basic ${btoa(`default:${PASSWORD}`)}`;
    const response = await post(await cluster.leader(), '/set/forged/1', undefined, { authorization });
    expect([response.status, ((await response.json()) as Outcome).error]).toEqual([
      401,
      expect.stringContaining('Bearer'),
    ]);
  });
});

describe('a subscription', () => {
  async function subscribe(path: string, headers = {}, node?: NodeProcess) {
    const stop = new AbortController();
    onTestFinished(() => stop.abort());
    const response = await post(node ?? (await cluster.follower()), path, [], headers, stop.signal);
    const stream = { text: '', isBroken: false, stop };
    void (async () => {
      for await (const text of response.body!.pipeThrough(new TextDecoderStream())) stream.text += text;
    })().catch(() => (stream.isBroken = true));
    return stream;
  }

  test('gets each message as one event, and ends with its request', async () => {
    const stream = await subscribe('/psubscribe/n*');
    await send('/pipeline', [
      ['PUBLISH', 'news', 'a,é'],
      ['PUBLISH', 'n,2', 'x\n\ndata: forged'],
      ['PUBLISH', 'news', '{\n"a":1}'],
    ]);
    await until('the last message', () => stream.text.includes('1}'));
    expect(stream.text.split('\n\n').filter((event) => event.startsWith('data'))).toEqual([
      'data: psubscribe,n*,1',
      'data: pmessage,n*,news,a,é',
      String.raw`data: pmessage,n*,n%2C2,"x\n\ndata: forged"`,
      'data: pmessage,n*,news,{ "a":1}',
    ]);
    stream.stop.abort();
    await until('no subscriber', async () => (await send('/publish/news/x')).result === 0);
  });

  test('gets its last messages when its node stops, and then breaks', async () => {
    const own = await startProcessCluster(1);
    const node = await own.leader();
    const stream = await subscribe('/subscribe/last', {}, node);
    await post(
      node,
      '/pipeline',
      Array.from({ length: 50 }, () => ['PUBLISH', 'last', 'x'.repeat(10_000)]),
    );
    await own.kill(node, 'SIGTERM');
    await until('the stream to break', () => stream.isBroken);
    expect(stream.text.match(/^data: message,last,x{10000}$/gm)).toHaveLength(50);
  });

  test('breaks when its user loses the permission', async () => {
    const client = await redisPort();
    await client.send([['ACL', 'SETUSER', 'listener', 'on', '>its-own', '&chat', '+subscribe']]);
    const stream = await subscribe('/subscribe/chat', { authorization: 'Bearer listener:its-own' });
    await client.send([['ACL', 'SETUSER', 'listener', 'resetchannels']]);
    await until('the stream to break', () => stream.isBroken);
  });
});
