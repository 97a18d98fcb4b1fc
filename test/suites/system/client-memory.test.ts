/** Checks that no client can exhaust the heap of a real node with little memory. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Redis } from 'ioredis';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Cluster, type NodeProcess } from '../../support/nodes/cluster.ts';

let cluster: Cluster;
let node: NodeProcess;
let redis: Redis;

beforeAll(async () => {
  cluster = await Cluster.start(1, ['--memory', '128mb', '--max-clients', '100', '--fsync', 'never']);
  node = await cluster.leader();
  redis = new Redis(node.port, '127.0.0.1', { retryStrategy: null });
});

afterAll(async () => {
  redis.disconnect();
  await cluster.stop();
});

/** Sends the text on a new connection, which stays open. Resolves to the first chunk of the reply. */
async function send(port: number, text: string): Promise<string> {
  const socket: Socket = connect(port, '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  socket.write(text);
  return String(await once(socket, 'data'));
}

test('a request with two million tiny arguments gets OOM, but one large value is stored', async () => {
  expect(await send(node.port, `*2000001\r\n$3\r\nDEL\r\n${'$2\r\nab\r\n'.repeat(2e6)}`)).toMatch(/^-OOM /);
  expect(await redis.set('large', 'x'.repeat(30e6))).toBe('OK');
  expect(await redis.del('large')).toBe(1);
});

test('SLOWLOG truncates arguments and limits the number of entries', async () => {
  await redis.config('SET', 'slowlog-log-slower-than', '0', 'slowlog-max-len', '100000000');
  for (let at = 0; at < 200; at += 1) await redis.exists('k'.repeat(900_000));
  expect(await redis.slowlog('LEN')).toBe(168);
});

test('MONITOR truncates a long binary argument', async () => {
  const monitor = await redis.monitor();
  onTestFinished(() => monitor.disconnect());
  const shown = once(monitor, 'monitor');
  await redis.exists(Buffer.alloc(20e6, 1));
  expect(((await shown)[1] as string[])[1]?.slice(-30)).toMatch(/\.\.\. \(\d+ more bytes\)$/);
});

test('long replies that are computed for each client count as the memory of that client', async () => {
  await redis.call('JSON.SET', 'document', '$', JSON.stringify(Array(1000).fill(1)));
  const request = `JSON.GET document INDENT ${'x'.repeat(900)}\r\n`;
  const sockets = Array.from({ length: 90 }, () => connect(node.port, '127.0.0.1').on('error', () => {}));
  onTestFinished(() => sockets.forEach((socket) => socket.destroy()));
  for (const socket of sockets) socket.write('PING\r\n');
  await Promise.all(sockets.map((socket) => once(socket, 'data')));
  // The node finds all requests in one turn, and their replies together are larger than its heap.
  node.process!.kill('SIGSTOP');
  await Promise.all(sockets.map((socket) => new Promise((sent) => socket.write(request.repeat(2), sent))));
  node.process!.kill('SIGCONT');
  const receivedBy = (socket: Socket): Promise<number> =>
    new Promise((resolve) => {
      socket.on('data', () => socket.bytesRead > 1_800_000 && resolve(1)).on('close', () => resolve(0));
    });
  expect(await Promise.all(sockets.map(receivedBy))).toEqual(sockets.map(() => 1));
});

test('watchers get 503 when their memory is used up, and new clients can still write', async () => {
  const watch = (): Promise<string> =>
    send(node.httpPort, 'GET /v1/watch?key=k HTTP/1.1\r\nHost: localhost\r\n\r\n');
  let rejected: string | undefined;
  while (rejected === undefined)
    rejected = (await Promise.all(Array.from({ length: 50 }, watch))).find((text) => !text.includes(' 200 '));
  expect(rejected).toMatch(/^HTTP\/1.1 503 /);
  expect(await send(node.httpPort, 'GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n')).toContain(' 200 ');
  expect(await send(node.port, 'SET a 1\r\n')).toBe('+OK\r\n');
});
