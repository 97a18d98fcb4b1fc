import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { Connection } from './connection.ts';

/** Connects to a server that sends the next of `replies` for each request. */
async function connectToMock(...replies: string[]): Promise<Connection> {
  const server = createServer((socket) => socket.on('data', () => socket.write(replies.shift() ?? '')));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const connection = await Connection.open({
    host: '127.0.0.1',
    port: (server.address() as AddressInfo).port,
  });
  onTestFinished(() => {
    connection.close();
    server.close();
  });
  return connection;
}

test.each([
  ['RESP2', '*'],
  ['RESP3', '>'],
])('the confirmations of UNSUBSCRIBE are not taken for the next reply in %s', async (_name, type) => {
  const channels = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
  const confirmations = channels.map((name) => `${type}3\r\n$11\r\nunsubscribe\r\n$1\r\n${name}\r\n:0\r\n`);
  const connection = await connectToMock(confirmations.join(''), '+PONG\r\n');
  const received: unknown[] = [];
  connection.onPush = (reply) => received.push(reply);
  const last = await connection.send(['UNSUBSCRIBE', ...channels]);
  expect([...received, last]).toMatchObject(channels.map((text) => ({ items: [{}, { text }, {}] })));
  expect(await connection.send(['PING'])).toEqual({ type: 'status', text: 'PONG' });
});

test('an error is the only reply to SUBSCRIBE with several channels', async () => {
  const connection = await connectToMock('-NOPERM no\r\n');
  expect(await connection.send(['SUBSCRIBE', 'a', 'b'])).toEqual({ type: 'error', text: 'NOPERM no' });
});

test('a reply that is nested more than 1,024 deep closes the connection', async () => {
  const connection = await connectToMock(...[1024, 1025].map((depth) => `${'*1\r\n'.repeat(depth)}:1\r\n`));
  expect((await connection.send(['PING'])).type).toBe('array');
  await expect(connection.send(['PING'])).rejects.toThrow('more than 1024 levels of nesting');
});

test('the error for a string that is too long names the limit', async () => {
  const connection = await connectToMock('$600000000\r\n');
  await expect(connection.send(['PING'])).rejects.toThrow('600000000 bytes, and the limit is');
});
