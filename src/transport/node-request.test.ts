import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';
import { expect, onTestFinished, test } from 'vitest';
import { requestNode } from './node-request.ts';

/**
 * Listens and never accepts a connection. Once its queue is full, connections hang as with a machine that is
 * switched off.
 */
const SILENT = `
  const { parentPort } = require('node:worker_threads');
  const server = require('node:net').createServer().listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
    parentPort.postMessage(server.address().port);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });`;

async function silentPort(): Promise<number> {
  const worker = new Worker(SILENT, { eval: true });
  const sockets: Socket[] = [];
  onTestFinished(async () => {
    for (const socket of sockets) socket.destroy();
    await worker.terminate();
  });
  const port = await new Promise<number>((resolve) => worker.once('message', resolve));
  for (let count = 0; count < 4; count += 1)
    sockets.push(connect(port, '127.0.0.1').on('error', () => undefined));
  // The kernel completes the first connection, so that one is in the backlog before the request is sent.
  await new Promise((resolve) => sockets[0]?.once('connect', resolve));
  return port;
}

test('the timeout also covers connecting to an unresponsive machine', async () => {
  const url = `http://127.0.0.1:${await silentPort()}`;
  await expect(requestNode(url, { method: 'GET', path: '/', timeoutMs: 300 })).rejects.toThrow(
    'no response within 300 ms',
  );
});

test('requests to a silent TLS port do not wait for each other', async () => {
  let connections = 0;
  const server = createServer((socket) => {
    connections++;
    socket.on('error', () => {}).resume();
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const attempt = () =>
    requestNode(url, { method: 'GET', path: '/', timeoutMs: 30_000 }).catch(() => connections);
  expect(await Promise.all([attempt(), attempt(), attempt()])).toEqual([3, 3, 3]);
});
