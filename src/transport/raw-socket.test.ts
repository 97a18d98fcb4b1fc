import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { connect as connectTls, createServer as createTlsServer } from 'node:tls';
import { expect, test } from 'vitest';
import { afterRead } from './callback-end.ts';
import { descriptorOf, NO_DESCRIPTOR, readFrom, writeNow } from './raw-socket.ts';

test("this Node version supports reading into a shared buffer and writing to a socket's descriptor", async () => {
  await using server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const buffers = new Set<Buffer>();
  server.on('connection', (socket) => {
    const fd = descriptorOf(socket, () => {});
    readFrom(socket, (length, bytes) => {
      buffers.add(bytes);
      writeNow(fd, bytes, 0, length);
    });
  });
  for (const text of ['the first', 'second']) {
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1').end(text);
    expect((await client.toArray()).join('')).toBe(text);
  }
  expect(buffers.size).toBe(1);
});

test('a TLS socket reads into the shared buffer, runs tasks after its last record, and has no descriptor', async () => {
  const psk = Buffer.alloc(32, 1);
  const options = { ciphers: 'PSK+HIGH', maxVersion: 'TLSv1.2' } as const;
  await using server = createTlsServer({ ...options, pskCallback: () => psk }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const reads: unknown[] = [];
  server.on('secureConnection', (socket) => {
    readFrom(socket, (length, bytes) => void reads.push([length, bytes.length, afterRead(() => {})]));
    socket.write(`${descriptorOf(socket, () => {})}`);
  });
  const client = connectTls((server.address() as AddressInfo).port, '127.0.0.1', {
    ...options,
    pskCallback: () => ({ psk, identity: 'client' }),
    checkServerIdentity: () => undefined,
  });
  expect((await client.end(Buffer.alloc(20_000)).toArray()).join('')).toBe(`${NO_DESCRIPTOR}`);
  expect(reads).toEqual([
    [16_384, 65_536, false],
    [3616, 65_536, true],
  ]);
});

test("falls back to the stream for a socket without Node's internals", async () => {
  const socket = new PassThrough() as unknown as Socket;
  expect(descriptorOf(socket, () => {})).toBe(NO_DESCRIPTOR);
  socket.write('PING');
  const text = await new Promise((resolve) => {
    readFrom(socket, (length, bytes) => resolve(bytes.toString('latin1', 0, length)));
  });
  expect(text).toBe('PING');
});
