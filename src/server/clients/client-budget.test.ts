/** How the memory budget affects the requests of real connections. */
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { encode, type RawClient } from '../testing/socket.ts';
import { ClientMemory, CONNECTION_BYTES } from '../client-memory.ts';
import { Output } from '../sockets/output.ts';
import type { ClientPort } from './client-port.ts';

const MAX = 200_000;

let memory: ClientMemory;
let port: ClientPort;
let clients: RawClient[];

beforeEach(async () => {
  clients = [];
  memory = new ClientMemory(MAX);
  port = await openPort(new FakeEngine(), { memory });
  // Runs after the clients have disconnected, and before the port is closed.
  onTestFinished(() => expect.poll(() => memory.stateBytes).toBe(0));
});

async function connect(): Promise<RawClient> {
  clients.push(await connectTo(port));
  return clients.at(-1)!;
}

/** Resolves to the first line of the reply. */
function ask(client: RawClient, ...args: string[]): Promise<string> {
  client.send(encode(args));
  return client.through('\r\n');
}

function names(count: number, prefix = 'name'): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}:${at}:`);
}

test.each([
  ['SUBSCRIBE', ...names(600)],
  ['PSUBSCRIBE', ...names(600)],
  ['SSUBSCRIBE', ...names(600, '{slot}')],
  ['WATCH', ...names(1200)],
  ['BLPOP', ...names(600), '0'],
  ['CLIENT', 'TRACKING', 'ON', 'BCAST', ...names(600).flatMap((name) => ['PREFIX', name])],
])(
  '%s with many names is rejected as a whole when it exceeds the memory budget for clients',
  async (...args) => {
    const client = await connect();
    expect(await ask(client, ...args)).toMatch(/^-OOM no memory for /);
    expect(await ask(client, 'PING')).toBe('+PONG\r\n');
    expect(memory.stateBytes).toBe(CONNECTION_BYTES);
  },
);

test('all clients share one memory budget, but each may always keep a little connection state', async () => {
  const [first, second] = [await connect(), await connect()];
  const name = 'n'.repeat(MAX - 2 * CONNECTION_BYTES);
  expect(await ask(first, 'CLIENT', 'SETNAME', name)).toBe('+OK\r\n');
  expect(await ask(second, 'WATCH', ...names(100))).toMatch(/^-OOM /);
  expect(await ask(second, 'CLIENT', 'SETINFO', 'LIB-NAME', name)).toMatch(/^-OOM /);
  expect(await ask(second, 'HELLO', '2', 'SETNAME', name)).toMatch(/^-OOM /);
  expect(await ask(second, 'WATCH', 'one')).toBe('+OK\r\n');
  expect(await ask(await connect(), 'PING')).toBe('+PONG\r\n');
  expect(await ask(first, 'RESET')).toBe('+RESET\r\n');
  expect(await ask(second, 'WATCH', ...names(100))).toBe('+OK\r\n');
});

test('connection state and requests may use memory that the data does not use', async () => {
  memory.unusedByData = () => 10 * MAX;
  const client = await connect();
  expect(await ask(client, 'WATCH', ...names(1200))).toBe('+OK\r\n');
  expect(await ask(client, 'DEL', ...names(10_000))).toBe(':0\r\n');
});

test('new connections are rejected when connections fill the memory budget', async () => {
  for (let at = 0; at < Math.floor(MAX / CONNECTION_BYTES); at += 1) await ask(await connect(), 'PING');
  expect(await (await connect()).through('\r\n')).toMatch(/^-ERR max number of clients reached: .* memory/);
});

test('many tiny arguments are rejected for their memory overhead, but one large value is accepted', async () => {
  const client = await connect();
  expect(await ask(client, 'DEL', ...names(10_000))).toMatch(/^-OOM the request or transaction needs more/);
  expect(await ask(client, 'SET', 'a', 'x'.repeat(10 * MAX))).toBe('+OK\r\n');
});

test('a transaction fails when its queue exceeds the budget', async () => {
  const client = await connect();
  await ask(client, 'MULTI');
  const replies = [];
  for (let at = 0; at < 5; at += 1) replies.push((await ask(client, 'DEL', ...names(1100))).slice(0, 4));
  expect(replies).toEqual(['+QUE', '+QUE', '+QUE', '-OOM', '+QUE']);
  expect(await ask(client, 'EXEC')).toMatch(/^-EXECABORT /);
});

test('concurrent large requests get BUSY instead of being disconnected', async () => {
  const request = encode(['SET', 'a', 'x'.repeat(2_000_000)]);
  const uploads = [await connect(), await connect(), await connect()];
  for (const client of uploads) client.send(request.slice(0, 1_000_000));
  await expect.poll(() => port.statistics.inputBytes).toBe(3_000_000);
  for (const client of uploads) client.send(request.slice(1_000_000));
  const replies = await Promise.all(uploads.map((client) => client.through('\r\n')));
  expect(new Set(replies.map((reply) => reply.split(/\s/)[0]))).toEqual(new Set(['+OK', '-BUSY']));
  expect(memory.evicted).toBe(0);
});

test('transactions that exceed the budget together get BUSY for their EXEC', async () => {
  const replies = [];
  for (let at = 0; at < 8; at += 1) {
    const client = await connect();
    await ask(client, 'MULTI');
    await ask(client, 'SET', 'a', 'x'.repeat(MAX / 2));
  }
  for (const client of clients) replies.push((await ask(client, 'EXEC')).split(/\s/)[0]);
  expect(new Set(replies)).toEqual(new Set(['*1', '-BUSY']));
});

test('large requests get BUSY while requests held by CLIENT PAUSE fill the budget', async () => {
  port.pause('writes', 60_000);
  const request = encode(['SET', 'a', 'x'.repeat(MAX * 0.9)]);
  for (const count of [1, 2]) {
    (await connect()).send(request);
    await expect.poll(() => port.statistics.commands).toBe(count);
  }
  expect(await ask(await connect(), 'SET', 'a', 'x'.repeat(MAX * 0.9))).toMatch(/^-BUSY /);
  port.unpause();
  for (const client of clients.slice(0, 2)) await client.expect('+OK');
});

test('the tracking table evicts keys when it exceeds its share of the budget', async () => {
  const client = await connect();
  await ask(client, 'CLIENT', 'TRACKING', 'ON');
  await ask(client, 'EXISTS', ...names(1000));
  expect(port.tracking.keys).toBeGreaterThan(400);
  expect(port.tracking.keys).toBeLessThan(500);
});

test('a message copied for many patterns counts against the budget before it is written', async () => {
  const subscribers = [await connect(), await connect()];
  for (const [at, client] of subscribers.entries()) {
    client.send(encode(['PSUBSCRIBE', ...names(100, `${at}`).map((name) => `[c${name}]`)]));
    await client.through(':100\r\n');
  }
  port.subscriptions.message('c', 'x'.repeat(MAX), false);
  expect(memory.evicted).toBeGreaterThan(0);
});

test('the replies for a closed connection are dropped without a copy', async () => {
  const client = await connect();
  await ask(client, 'SET', 'k', 'x'.repeat(100_000));
  const put = vi.spyOn(Output.prototype, 'put');
  onTestFinished(() => put.mockRestore());
  const [connection] = port.connections.values();
  client.socket.pause();
  client.send(encode(['MGET', ...Array<string>(500).fill('k')]));
  await expect.poll(() => connection!.outputBytes).toBeGreaterThan(20e6);
  client.socket.destroy();
  await expect.poll(() => connection!.closed).toBe(true);
  connection!.turn();
  expect(connection!.writer.length).toBe(0);
  expect(put.mock.calls.reduce((sum, [, , length]) => sum + length, 0)).toBeLessThan(30e6);
});
