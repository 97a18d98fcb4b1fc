import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { DRAIN_STALL_MS } from '../sockets/drain.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectTo, openPort } from '../testing/port.ts';
import { applyEntry } from '../testing/requests.ts';
import type { RawClient } from '../testing/socket.ts';
import { until } from '../testing/until.ts';
import type { ClientPort } from './client-port.ts';
import type { Connection } from './connection.ts';

const MESSAGE = '3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n';

let engine: FakeEngine;
let port: ClientPort;
let subscriber: RawClient;
let publisher: RawClient;

beforeEach(async () => {
  engine = new FakeEngine();
  port = await openPort(engine);
  [subscriber, publisher] = [await connectTo(port), await connectTo(port)];
  subscriber.request('HELLO 3', 'SUBSCRIBE c');
  await subscriber.through('$1\r\nc\r\n:1\r\n');
});

afterEach(() => void vi.useRealTimers());

/** Resolves when the port has closed a connection that has nothing to wait for. */
async function begin(close: () => unknown): Promise<void> {
  const idle = await connectTo(port);
  await idle.exchange(['PING', '+PONG']);
  close();
  await idle.closed();
}

function settle(): void {
  engine.holding = false;
  engine.settle();
}

/** Sends the subscriber more than the network can buffer, while it does not read. */
async function fillSubscriber(): Promise<Connection> {
  const [connection] = port.connections.values();
  subscriber.socket.pause();
  port.deliver([['c', 'x'.repeat(16_000_000), false]]);
  await until(() => connection!.outputBytes > 0);
  return connection!;
}

test.each(['close', 'closeClients'] as const)(
  '%s finishes the publishers before the subscribers',
  async (method) => {
    engine.holding = true;
    publisher.request('PUBLISH c m');
    await engine.whenOpen(1);
    await begin(() => port[method]());
    subscriber.request('PUBLISH c late');
    settle();
    expect(await publisher.closed()).toBe(':1\r\n');
    expect(await subscriber.closed()).toBe(`>${MESSAGE}`);
  },
);

test('a subscriber that is also blocked gets the last message', async () => {
  subscriber.request('BLPOP jobs 0');
  await until(() => engine.blocked.size === 1);
  engine.holding = true;
  publisher.request('PUBLISH c m');
  await engine.whenOpen(1);
  await begin(() => port.close());
  settle();
  expect(await subscriber.closed()).toBe(`>${MESSAGE}`);
});

test('a node applies what was acknowledged before it closes its subscribers', async () => {
  engine.holding = true;
  await begin(() => port.close());
  await engine.whenOpen(1);
  applyEntry(engine.store, 1, ['PUBLISH', 'c', 'm']);
  settle();
  expect(await subscriber.closed()).toBe(`>${MESSAGE}`);
});

test('subscribers wait for the writes over HTTP', async () => {
  const http = { hasWrites: true, abortWrites() {} };
  await begin(() => port.close(undefined, http));
  await expect.poll(() => port.connections.size).toBe(1);
  applyEntry(engine.store, 1, ['PUBLISH', 'c', 'm']);
  http.hasWrites = false;
  expect(await subscriber.closed()).toBe(`>${MESSAGE}`);
});

test('requests that outlast the deadline are not acknowledged', async () => {
  const http = { hasWrites: true, abortWrites: vi.fn() };
  engine.holding = true;
  publisher.request('PUBLISH c m');
  await engine.whenOpen(1);
  await begin(() => port.close(0, http));
  await until(() => http.abortWrites.mock.calls.length === 1);
  settle();
  expect(await publisher.closed()).toBe('');
  await subscriber.closed();
});

test('on a node that keeps running, a slow request keeps its reply and does not hold the subscribers', async () => {
  const submit = vi.spyOn(engine, 'submit').mockImplementationOnce(() => {});
  publisher.request('SET a 1');
  await until(() => submit.mock.calls.length === 1);
  await begin(() => port.closeClients());
  await subscriber.closed();
  engine.submit(...submit.mock.calls[0]!);
  expect(await publisher.closed()).toBe('+OK\r\n');
});

test('a subscriber that does not read holds up a stop only once, although messages keep arriving', async () => {
  const connection = await fillSubscriber();
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const closed = port.close(Infinity);
  await until(() => connection.closing);
  for (let ms = 0; port.connections.has(connection.id); ms += 100) {
    expect(ms).toBeLessThan(2 * DRAIN_STALL_MS);
    port.deliver([['c', 'm', false]]);
    await vi.advanceTimersByTimeAsync(100);
  }
  await vi.advanceTimersByTimeAsync(100);
  await closed;
});

/**
 * Stops the port on a fake clock, while `client` seems to read all the time. Returns the time of that clock.
 */
async function stopWhileReading(client: Connection, deadlineMs: number): Promise<number> {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  vi.spyOn(client, 'progress', 'get').mockImplementation(() => performance.now());
  const startedAt = performance.now();
  const onClosed = vi.fn();
  void port.close(startedAt + deadlineMs).then(onClosed);
  while (onClosed.mock.calls.length === 0) await vi.advanceTimersByTimeAsync(100);
  return performance.now() - startedAt;
}

test('a subscriber that reads slowly does not extend a stop', async () => {
  const ms = await stopWhileReading(await fillSubscriber(), 3 * DRAIN_STALL_MS);
  expect(Math.round(ms / DRAIN_STALL_MS)).toBe(1);
});

test('a subscriber extends a stop if the reply to a write is among its messages', async () => {
  engine.holding = true;
  subscriber.request('SET a 1');
  await engine.whenOpen(1);
  const connection = await fillSubscriber();
  settle();
  expect(await stopWhileReading(connection, 3 * DRAIN_STALL_MS)).toBeGreaterThanOrEqual(3 * DRAIN_STALL_MS);
});

test('a request and a subscriber that both stall hold up a stop only once', async () => {
  const connection = await fillSubscriber();
  const submit = vi.spyOn(engine, 'submit').mockImplementationOnce(() => {});
  publisher.request('PUBLISH c m');
  await until(() => submit.mock.calls.length === 1);
  const ms = await stopWhileReading(connection, 3 * DRAIN_STALL_MS);
  expect(Math.floor(ms / DRAIN_STALL_MS)).toBe(1);
});
