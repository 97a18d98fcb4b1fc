/**
 * A subscription as server-sent events. The subscriber is an ordinary connection of the client port, so it
 * has the same permissions and limits, and is closed whenever it may have missed a message.
 */
import type { Socket } from 'node:net';
import { Duplex, PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { Input, RECORD_BYTES_MAX } from '../../formats/input.ts';
import { toText } from '../../formats/text.ts';
import { readReply, type Reply } from '../../resp-client/reply.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { type ApiServices, freeLongRequests, reserveMemory } from '../api/route.ts';
import { beginStream } from '../api/watch.ts';
import type { Caller } from '../http/admission.ts';
import { HttpError } from '../http/errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/** Node's `fetch` and most proxies end a response that is silent for some minutes. */
const HEARTBEAT_MS = 15_000;
/** The streams between the connection and the response. */
const STREAM_BYTES = 16 * 1024;

/** `args`: a SUBSCRIBE or PSUBSCRIBE. Resolves when the response has ended. */
export async function subscribe(
  caller: Caller,
  services: ApiServices,
  args: readonly string[],
): Promise<void> {
  const { request, reply, user, users, clientPort = null } = caller;
  if (clientPort === null || freeLongRequests(services) <= 0)
    throw new HttpError(503, ...limitParts(NODE_LIMIT_ERRORS.httpConnections));
  reserveMemory(services.memory, reply.raw, STREAM_BYTES, 'another subscriber');
  if (reply.raw.closed) return;
  // A client that does not read must not keep its memory when its connection is closed.
  const output = new PassThrough().on('error', () => reply.raw.headersSent && reply.raw.destroy());
  const socket = socketFor(request.socket, output);
  const password = users.credentialsOf(request.headers.authorization)?.password ?? null;
  const rejection = clientPort.addSubscriber(socket, user, password);
  if (rejection !== null) throw new HttpError(503, 'BUSY', HttpError.of(rejection).message);
  services.subscribers.count++;
  reply.raw.once('close', () => {
    services.subscribers.count--;
    socket.destroy();
  });
  socket.push(`*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`, 'latin1');
  const input = new Input('the subscription', output, RECORD_BYTES_MAX, false);
  const next = (): Promise<Reply | null> => readReply(input).catch(() => null);
  const first = await next();
  if (first === null) throw new HttpError(503, 'CLUSTERDOWN', 'this node cannot serve subscribers now');
  if (first.type === 'error') throw HttpError.of(first.text);

  const response = beginStream(reply);
  request.socket.setTimeout(0);
  using _heartbeat = setInterval(() => response.writableNeedDrain || response.write(':\n\n'), HEARTBEAT_MS);
  async function* events(): AsyncGenerator<string> {
    for (let push = first; push !== null; push = await next()) yield eventOf(push);
  }
  // The response never ends cleanly, because the client would take that silently.
  await pipeline(events, response, { end: false }).catch(() => {});
  request.socket.destroySoon();
}

/** Returns the socket of the connection, which has the addresses of `peer`, and writes to `output`. */
function socketFor(peer: Socket, output: PassThrough): Socket {
  const { remoteAddress, remotePort, localAddress, localPort } = peer;
  const stream = new Duplex({
    read() {},
    // The connection reuses its buffer.
    write: (bytes: Buffer, _encoding, done) => void output.write(Buffer.from(bytes), done),
    // The stream is destroyed with the response, after the last message.
    final: () => void output.end(),
    destroy(_error, done) {
      output.destroy(new Error('the subscriber was closed'));
      done();
    },
  });
  const destroySoon = (): unknown => stream.end();
  return Object.assign(stream, { remoteAddress, remotePort, localAddress, localPort, destroySoon }) as Socket;
}

/** The protocol has no escapes: an event is one line, with commas between its fields. */
function eventOf(push: Reply): string {
  const fields = ('items' in push ? push.items : []).map((item) => ('text' in item ? toText(item.text) : ''));
  const message = oneLineOf(fields.pop() ?? '');
  const names = fields.map((name) => name.replaceAll(/[,\r\n]/g, encodeURIComponent));
  return `data: ${names.join(',')},${message}\n\n`;
}

/** Clients parse a message as JSON if they can, so they get the same value from the result. */
function oneLineOf(message: string): string {
  if (!/[\r\n]/.test(message)) return message;
  try {
    JSON.parse(message);
    return message.replaceAll(/[\r\n]/g, ' ');
  } catch {
    return JSON.stringify(message);
  }
}
