/** Counts long requests and answers over HTTP in the memory limit for all clients; see `client-memory.ts`. */
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import type { ClientMemory, Holder } from '../clients/client-memory.ts';
import { NODE_PATH } from './connections.ts';

/** Shorter requests and answers are not counted. */
const LONG_BYTES: number = 16 * 1024;

/** Returns the client of an answer, as the limit sees it. */
export type ClientOf = (response: ServerResponse, socket: Socket) => HttpClient;

/** Call before the routes are added. */
export function countRequests(app: FastifyInstance, memory: ClientMemory): ClientOf {
  const clients = new WeakMap<ServerResponse, HttpClient>();
  const clientOf = (response: ServerResponse, socket: Socket): HttpClient => {
    const known = clients.get(response);
    if (known !== undefined) return known;
    const client = new HttpClient(memory, socket, (message) =>
      app.log.warn({ address: `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}` }, message),
    );
    clients.set(response, client);
    response.once('close', () => client.hold(0));
    return client;
  };
  app.addHook('preParsing', (request, reply, payload, next) => {
    const length = Number(request.headers['content-length'] ?? Infinity);
    const hasBody = length < Infinity || request.headers['transfer-encoding'] !== undefined;
    if (hasBody && length >= LONG_BYTES && !request.url.startsWith(NODE_PATH)) {
      const client = clientOf(reply.raw, request.raw.socket);
      let arrived = 0;
      payload.on('data', (chunk: Buffer) => client.hold((arrived += chunk.length)));
    }
    next(null, payload);
  });
  app.addHook('onSend', (request, reply, payload, next) => {
    const { socket } = request.raw;
    if (typeof payload === 'string' && payload.length >= LONG_BYTES && !socket.destroyed)
      clientOf(reply.raw, socket).answer(payload.length);
    next();
  });
  return clientOf;
}

export class HttpClient implements Holder {
  sharedBytes = 0;
  countedBytes = 0;
  heldBytes = 0;
  #answered = false;
  readonly #memory: ClientMemory;
  readonly #socket: Socket;
  readonly #warn: (message: string) => void;

  constructor(memory: ClientMemory, socket: Socket, warn: (message: string) => void) {
    this.#memory = memory;
    this.#socket = socket;
    this.#warn = warn;
  }

  hold(bytes: number): void {
    this.heldBytes = bytes;
    this.#memory.count(this);
  }

  /** The answer takes the place of the request. */
  answer(bytes: number): void {
    this.#answered = true;
    this.hold(bytes);
  }

  get progress(): number {
    const { bytesRead, bytesWritten, writableLength } = this.#socket;
    return bytesRead + bytesWritten - writableLength;
  }

  get holds(): string {
    return this.#answered
      ? 'an answer that the client does not read'
      : 'a request that the client does not finish';
  }

  evict(message: string): void {
    this.#warn(message);
    this.heldBytes = 0;
    this.#socket.destroy();
  }

  /** Reads over HTTP wait in `long-answers.ts`. */
  retryRead(): void {}
}
