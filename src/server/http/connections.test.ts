import { once } from 'node:events';
import { type AddressInfo, connect, type Socket } from 'node:net';
import fastify, { type FastifyInstance } from 'fastify';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { ClientMemory } from '../client-memory.ts';
import { limitConnections } from './connections.ts';
import { LimitLog } from '../activity/limit-log.ts';
import { systemClock } from '../clock.ts';

const MAX = 3;

let app: FastifyInstance;
let port: number;
let warnings: string[];
/** Requests to /slow that have arrived. `release` ends them. */
let slowRequests: number;
let release: () => void;

beforeEach(async () => {
  warnings = [];
  slowRequests = 0;
  const stream = { write: (line: string) => void warnings.push((JSON.parse(line) as { msg: string }).msg) };
  app = fastify({ logger: { level: 'warn', stream }, forceCloseConnections: true });
  limitConnections(app, MAX, new ClientMemory(), new LimitLog(systemClock, app.log));
  const released = new Promise<void>((resolve) => (release = resolve));
  app.get('/health', () => 'ok');
  app.get('/raft/ask', () => 'ok');
  app.get('/raft/refused', (_request, reply) => reply.code(403).send('no'));
  app.get('/slow', async () => {
    slowRequests += 1;
    await released;
    return 'ok';
  });
  await app.listen({ host: '127.0.0.1', port: 0 });
  port = (app.server.address() as AddressInfo).port;
});

afterEach(async () => {
  release();
  await app.close();
});

async function open(): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {});
  await once(socket, 'connect');
  return socket;
}

/** Returns the status of the response; 0 when the connection was closed instead. */
async function ask(socket: Socket, path: string): Promise<number> {
  if (socket.destroyed) return 0;
  const response = new Promise<string>((resolve) => {
    const end = (data: unknown): void => {
      socket.off('data', end).off('close', end);
      resolve(String(data));
    };
    socket.on('data', end).on('close', end);
  });
  socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
  return Number((await response).split(' ')[1] ?? 0);
}

async function use(path: string): Promise<Socket> {
  const socket = await open();
  expect(await ask(socket, path)).toBe(200);
  return socket;
}

test('idle client connections are closed for new ones, and those of nodes stay open', async () => {
  const node = await use('/raft/ask');
  const first = await use('/health');
  const leaked: Socket[] = [];
  for (let at = 0; at < 4 * MAX; at += 1) {
    leaked.push(await use('/health'));
    // This connection is used again and again, so it is never the one that has been idle for longest.
    expect(await ask(first, '/health')).toBe(200);
  }
  await expect.poll(() => leaked.filter(({ destroyed }) => !destroyed).length).toBe(MAX - 1);
  expect(leaked.at(-1)!.destroyed).toBe(false);
  expect(await ask(node, '/raft/ask')).toBe(200);
  expect(warnings).toHaveLength(1);
  expect(warnings[0]).toMatch(/^the HTTP port has too many connections \(it has files for 3, /);
});

test('a client that only pretends to be a node is not exempt from the limit', async () => {
  const sockets: Socket[] = [];
  for (let at = 0; at < 2 * MAX; at += 1) {
    const socket = await open();
    expect(await ask(socket, '/raft/refused')).toBe(403);
    sockets.push(socket);
  }
  await expect.poll(() => sockets.filter(({ destroyed }) => !destroyed).length).toBe(MAX);
});

test('when all connections are busy, nodes are still admitted and other clients get 503', async () => {
  const slow = await Promise.all(Array.from({ length: MAX }, open));
  const responses = slow.map((socket) => ask(socket, '/slow'));
  await expect.poll(() => slowRequests).toBe(MAX);
  await use('/raft/ask');
  expect(await ask(await open(), '/health')).toBe(503);
  release();
  expect(await Promise.all(responses)).toEqual(slow.map(() => 200));
  await use('/health');
});
