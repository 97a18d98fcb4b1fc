import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { Output } from './output.ts';

async function connectedPair(): Promise<{ socket: Socket; client: Socket }> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [socket] = (await once(server, 'connection')) as [Socket];
  onTestFinished(() => {
    client.destroy();
    socket.destroy();
    server.close();
  });
  return { socket, client };
}

test('sends all bytes in order when the socket fills up', async () => {
  const { socket, client } = await connectedPair();
  const output = new Output(socket);
  const sent: Buffer[] = [];
  while (output.direct) {
    const bytes = Buffer.from(`${sent.length}:`.padEnd(30_001, '0123456789abcdefg'));
    output.put(bytes, 1, 30_000);
    sent.push(bytes.subarray(1));
  }
  expect(output.unsent).toBeGreaterThan(0);
  sent.push(Buffer.from('last'));
  output.write(Buffer.from('last'));
  socket.end();
  expect(Buffer.concat(await client.toArray()).equals(Buffer.concat(sent))).toBe(true);
});

test('stops using the descriptor as soon as the socket is destroyed', async () => {
  const { socket } = await connectedPair();
  const output = new Output(socket);
  expect(output.direct).toBe(true);
  socket.destroy();
  expect(output.direct).toBe(false);
});
