/** Tests the benchmark's gRPC client against Node's HTTP/2 server, which enforces the protocol. */
import { once } from 'node:events';
import { constants, createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { GrpcConnection } from '../../../bench/grpc.ts';

const PATH = '/test.Service/Echo';
const GRPC = { 'content-type': 'application/grpc' };

/** `respond` gets each request's body: the message with its head. */
async function connectTo(respond: (stream: ServerHttp2Stream, body: Buffer) => void) {
  const headers: unknown[] = [];
  const server = createServer({ settings: { initialWindowSize: 20_000 } }).listen(0, '127.0.0.1');
  server.on('stream', (stream: ServerHttp2Stream, received) => {
    headers.push(received);
    stream.on('error', () => undefined);
    const chunks: Buffer[] = [];
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    stream.on('end', () => respond(stream, Buffer.concat(chunks)));
  });
  await once(server, 'listening');
  const connection = await GrpcConnection.open('127.0.0.1', (server.address() as AddressInfo).port, PATH);
  onTestFinished(() => {
    connection.close();
    server.close();
  });
  const call = (messages: Buffer[]) =>
    new Promise<(Buffer | Error)[]>((resolve) => {
      const replies: (Buffer | Error)[] = [];
      connection.call(messages, (reply) => {
        if (replies.push(reply) === messages.length) resolve(replies);
      });
    });
  return { call, headers };
}

test('gRPC calls return their messages, also those larger than a frame or a flow-control window', async () => {
  const { call, headers } = await connectTo((stream, body) => {
    stream.respond(GRPC, { waitForTrailers: true });
    stream.once('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' })).end(body);
  });
  for (const sizes of [[0], [1, 100, 20_000], [70_000, 300_000]]) {
    const messages = sizes.map((size) => Buffer.alloc(size, `${size}.`));
    const replies = await call(messages);
    expect(replies.map(String).sort()).toEqual(messages.map(String).sort());
  }
  const expected = expect.objectContaining({ ':method': 'POST', ':path': PATH, te: 'trailers', ...GRPC });
  expect(headers).toEqual(Array(6).fill(expected));
});

test.each<[string, (stream: ServerHttp2Stream) => void]>([
  ['an error status', (stream) => stream.respond({ ...GRPC, 'grpc-status': '14' }, { endStream: true })],
  ['a reset stream', (stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM)],
  ['a closed connection', (stream) => stream.session?.destroy()],
])('a gRPC call fails on %s', async (_, respond) => {
  const { call } = await connectTo(respond);
  expect(await call([Buffer.from('a')])).toEqual([expect.any(Error)]);
});
