/** Clients that request large replies from a proxy and do not read them, over real sockets. */
import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { call, encode } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { type NodeProcess, urlOf } from '../../support/nodes/cluster.ts';
import { Sharded } from '../../support/nodes/sharded.ts';

const MIB = 2 ** 20;
/** Twice `maxmemory-clients`, beyond which the node closes clients. */
const CLIENT_BYTES_MAX = 16 * MIB;
/** Keys in the proxy's shard and in the other one. */
const [NEAR, FAR] = ['{b}', '{a}'];
const VALUES: Readonly<Record<string, string>> = { [NEAR]: 'n'.repeat(MIB), [FAR]: 'f'.repeat(MIB) };

let sharded: Sharded;
let proxy: NodeProcess;

beforeAll(async () => {
  sharded = await Sharded.start(2, 1, ['--proxy', '--memory', '128mb']);
  await sharded.move('8192-16383', 's2');
  proxy = await sharded.leader('main');
  for (const [key, value] of Object.entries(VALUES)) await call(proxy, 'SET', key, value);
});
afterAll(() => sharded.stop());

async function info(field: string): Promise<number> {
  return Number(new RegExp(`${field}:(\\d+)`).exec(await call<string>(proxy, 'INFO'))?.[1]);
}

/** Sends the bytes on a connection that does not read yet. */
function sendUnread(port: number, bytes: string): Socket {
  const socket = createConnection(port, '127.0.0.1').pause();
  onTestFinished(() => void socket.destroy());
  socket.write(bytes, 'latin1');
  return socket;
}

/**
 * Reads until the server closes the connection. Resolves to the first letter of each value, and any error.
 */
async function readValues(socket: Socket): Promise<string> {
  let [letters, rest] = ['', ''];
  socket.setEncoding('latin1').on('data', (text: string) => {
    // A value is preceded by a line break in RESP and as a body, and by a quote in JSON.
    const all = rest + text;
    for (const [, letter] of all.matchAll(/[\n"]([nf])\1{3}/g)) letters += letter;
    rest = all.slice(-4);
    letters += /^-[A-Z]+ .*|"code":.*/m.exec(text)?.[0] ?? '';
  });
  await once(socket.resume(), 'close');
  return letters;
}

const times = (count: number, ...args: string[][]): string => args.map(encode).join('').repeat(count);
const QUIT = encode(['QUIT']);

test.for([
  ['another shard', [['GET', FAR]], 'f'],
  ["the proxy's own shard", [['GET', NEAR]], 'n'],
  [
    'alternating shards',
    [
      ['GET', NEAR],
      ['GET', FAR],
    ],
    'nf',
  ],
  ['requests across shards', [['MGET', FAR, NEAR]], 'fn'],
  ['transactions across shards', [['MULTI'], ['INCR', 'n'], ['GET', NEAR], ['GET', FAR], ['EXEC']], 'nf'],
] as [string, string[][], string][])(
  'a pipeline to %s costs a few replies',
  async ([, commands, letters]) => {
    const socket = sendUnread(proxy.port, times(16, ...commands) + QUIT);
    await until('the socket to fill', async () => (await info('mem_clients_normal')) > MIB / 2);
    // Each of these takes as many round trips as one of the pipeline's requests.
    for (let left = 16; left > 0; left--) await call(proxy, 'EXISTS', NEAR, FAR);
    expect(await info('mem_clients_normal')).toBeLessThan(5 * MIB);
    expect(await readValues(socket)).toBe(letters.repeat(16));
    expect(await info('evicted_clients')).toBe(0);
  },
);

test('many clients together stay within the budget, and a bystander is served', async () => {
  const pipelines = [times(6, ['GET', FAR]), times(3, ['MGET', FAR, FAR, `${NEAR}missing`])];
  const sockets = Array.from({ length: 20 }, (_, at) => sendUnread(proxy.port, pipelines[at % 2] + QUIT));
  await until('the budget to fill', async () => (await info('mem_clients_normal')) > 4 * MIB);
  expect(await call(proxy, 'STRLEN', FAR)).toBe(MIB);
  expect(await info('mem_clients_normal')).toBeLessThan(CLIENT_BYTES_MAX);
  expect(await Promise.all(sockets.map(readValues))).toEqual(sockets.map(() => 'f'.repeat(6)));
  expect(await info('evicted_clients')).toBe(0);
});

// oxlint-disable-next-line unicorn/no-thenable -- no function, so `await` leaves it alone
const reading = (key: string): object => ({ then: [['GET', key]] });

function http(line: string, body: object | null, isLast: boolean): string {
  const text = body === null ? '' : JSON.stringify(body);
  const type = body === null ? '' : `content-type: application/json\r\ncontent-length: ${text.length}\r\n`;
  return `${line} HTTP/1.1\r\nhost: 127.0.0.1\r\n${type}${isLast ? 'connection: close\r\n' : ''}\r\n${text}`;
}

test.for([
  ['commands for another shard', 'POST /v1/command', ['GET', FAR], 'f'],
  ["commands for the proxy's own shard", 'POST /v1/command', ['GET', NEAR], 'n'],
  ['transactions in another shard', 'POST /v1/transaction', reading(FAR), 'f'],
  ["transactions in the proxy's own shard", 'POST /v1/transaction', reading(NEAR), 'n'],
  ['requests across shards', 'POST /v1/command', ['MGET', NEAR, FAR], 'nf'],
  ['keys of another shard', `GET /v1/kv/${encodeURIComponent(FAR)}`, null, 'f'],
  ['listings', 'GET /v1/kv?values=true&prefix=%7B', null, 'fn'],
] as const)('many HTTP pipelines of %s get all their responses', async ([, line, body, letters]) => {
  const pipeline = http(line, body, false).concat(http(line, body, true));
  const sockets = Array.from({ length: 24 }, () => sendUnread(Number(new URL(urlOf(proxy)).port), pipeline));
  expect(await call(proxy, 'STRLEN', FAR)).toBe(MIB);
  expect(await Promise.all(sockets.map(readValues))).toEqual(sockets.map(() => letters.repeat(2)));
  expect(await info('evicted_clients')).toBe(0);
});

test('concurrent reads of connect() all succeed, although together they exceed the budget', async () => {
  const kv = await connect(urlOf(proxy));
  onTestFinished(() => kv.close());
  const keys = Array.from({ length: 40 }, (_, at) => (at % 2 === 0 ? NEAR : FAR));
  const areRight = await Promise.all(keys.map(async (key) => (await kv.get(key)) === VALUES[key]));
  expect(areRight).toEqual(keys.map(() => true));
});
