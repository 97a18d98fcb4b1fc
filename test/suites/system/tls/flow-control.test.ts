/** TLS sockets share one read buffer, and still deliver the records of their last read when paused. */
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createConnection } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { NodeProcess } from '../../../support/nodes/cluster.ts';
import { suiteInstalled } from '../../../support/resources.ts';
import { call, encode } from '../../../support/resp-client.ts';

const cluster = suiteInstalled();
const textOf = (bytes: number): string => randomBytes(bytes).toString('hex').slice(0, bytes);
const hashOf = (data: string | Buffer): string => createHash('sha1').update(data).digest('hex');

async function open(port: number) {
  const socket = connect({ host: '127.0.0.1', port, ca: cluster.credentials.ca });
  onTestFinished(() => void socket.destroy());
  await once(socket, 'secureConnect');
  return socket;
}

async function inputBytesOf(node: NodeProcess): Promise<number> {
  return Number(/total_net_input_bytes:(\d+)/.exec(await call<string>(node, 'INFO', 'stats'))![1]);
}

describe.each(['leader', 'follower'] as const)('with TLS at a %s', (role) => {
  test('concurrent values of any size arrive unchanged', async () => {
    const node = await cluster[role]();
    await Promise.all(
      [16_383, 16_384, 16_385, 65_537, 1e6, 7e6].map(async (bytes) => {
        const value = textOf(bytes);
        expect(await call(node, 'SET', `${bytes}`, value)).toBe('OK');
        expect(hashOf(await call<string>(node, 'GET', `${bytes}`))).toBe(hashOf(value));
      }),
    );
    await cluster.compareDigests();
  });

  test('the node stops reading from a client that reads nothing, which later gets every reply', async () => {
    const node = await cluster[role]();
    const values = Array.from({ length: 1000 }, () => textOf(50_000));
    const [socket, start] = [await open(node.port), await inputBytesOf(node)];
    socket.write(encode(['AUTH', cluster.credentials.password]));
    for (const value of values) socket.write(encode(['SET', 'slow', value]) + encode(['GET', 'slow']));
    socket.write('QUIT\r\n');
    let [before, received] = [-Infinity, 0];
    while (received - before > 1000) {
      await sleep(500);
      [before, received] = [received, (await inputBytesOf(node)) - start];
    }
    expect(received).toBeLessThan(40e6);
    const replies = values.map((value) => `+OK\r\n$${value.length}\r\n${value}\r\n`).join('');
    expect(hashOf(Buffer.concat(await socket.toArray()))).toBe(hashOf(`+OK\r\n${replies}+OK\r\n`));
  });

  test('a connection that is reset within a request does not affect the node', async () => {
    const node = await cluster[role]();
    for (const port of [node.port, node.httpPort]) {
      const socket = createConnection(port, '127.0.0.1');
      const secure = connect({ socket, host: '127.0.0.1', ca: cluster.credentials.ca }).on('error', () => {});
      secure.write(port === node.port ? 'PING\r\nGET' : 'GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\nGET');
      await once(secure, 'data');
      await once(socket.resetAndDestroy(), 'close');
      expect(await call(node, 'PING')).toBe('PONG');
    }
  });

  test('pipelined HTTP requests with long bodies keep their order and content', async () => {
    const socket = await open((await cluster[role]()).httpPort);
    const values = Array.from({ length: 20 }, (_, at) => textOf(1 + at * 7001));
    const head = `Host: 127.0.0.1\r\nAuthorization: Bearer ${cluster.credentials.password}\r\nContent-Type: application/json`;
    for (const value of values) {
      const body = JSON.stringify(['APPEND', `http:${role}`, value]);
      socket.write(`POST /v1/command HTTP/1.1\r\n${head}\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    }
    socket.write('GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n');
    expect((await socket.toArray()).join('').match(/HTTP\/1.1 \d+/g)).toEqual(Array(21).fill('HTTP/1.1 200'));
    expect(hashOf(await call<string>(await cluster.leader(), 'GET', `http:${role}`))).toBe(
      hashOf(values.join('')),
    );
  });
});
