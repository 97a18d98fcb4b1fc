/**
 * Limits the connections of the HTTP port. The process can open only a few files for them, and clients that
 * never close their connections would take them all: then the other nodes could not connect, and writes would
 * stop. So connections of nodes are not limited. Of the others, the one that has been idle for longest is
 * closed for each new one. The same happens when the memory for clients is used up.
 */
import type { Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import { type ClientMemory, CONNECTION_BYTES } from '../client-memory.ts';
import { fail } from '../json/http-failure.ts';
import type { LimitLog } from '../activity/limit-log.ts';
import { remoteAddressOf } from '../sockets/remote-address.ts';
import { limitParts } from '../../store/limit-errors.ts';
import { NODE_LIMIT_ERRORS } from '../limit-errors.ts';

/** Prefix of the routes between nodes. */
export const NODE_PATH = '/raft/';
export const UPSTASH_PATH = '/upstash';
/** Watchers, subscribers, and requests that wait for a lock. */
const LONG_LIVED = /^\/(?:v1\/watch|v1\/locks\/.*[?&]wait=|upstash\/p?subscribe\/)/i;

interface Use {
  /** Requests in flight. */
  requests: number;
  /** Whether the connection belongs to a node: its last request was an internal one, and was not rejected. */
  byNode: boolean;
}

/** `max`: connections of clients that are not nodes. Call before the routes are added. */
export function limitConnections(
  app: FastifyInstance,
  max: number,
  memory: ClientMemory,
  limits: LimitLog,
): void {
  const connections = new HttpConnections(max, memory, limits);
  app.server.on('connection', (socket: Socket) => connections.add(socket));
  app.addHook('onRequest', (request, reply, next) => {
    const { socket } = request.raw;
    if (connections.begin(socket, request.url.startsWith(NODE_PATH))) {
      const longLived = LONG_LIVED.test(request.url) ? 1 : 0;
      connections.longLived += longLived;
      reply.raw.once('close', () => {
        connections.longLived -= longLived;
        connections.end(socket, reply.raw.statusCode < 400);
      });
      next();
      return;
    }
    fail(reply.header('connection', 'close'), 503, ...limitParts(NODE_LIMIT_ERRORS.httpConnections));
  });
}

class HttpConnections {
  /**
   * Long-lived requests are admitted by their own route, and must not use up the connections that are
   * reserved for each port.
   */
  longLived = 0;
  readonly #max: number;
  readonly #memory: ClientMemory;
  readonly #limits: LimitLog;
  /** In order of last use. */
  readonly #uses = new Map<Socket, Use>();
  /** Number of connections that nodes have. */
  #nodes = 0;

  constructor(max: number, memory: ClientMemory, limits: LimitLog) {
    this.#memory = memory;
    this.#max = max;
    this.#limits = limits;
  }

  add(socket: Socket): void {
    if (socket.destroyed) return;
    this.#uses.set(socket, { requests: 0, byNode: false });
    this.#memory.countState(CONNECTION_BYTES);
    socket.once('close', () => {
      this.#forget(socket);
      this.#memory.countState(-CONNECTION_BYTES);
    });
    this.#evictIdle(socket);
  }

  /** Records the start of a request. Returns false when all connections are in use, except for nodes. */
  begin(socket: Socket, byNode: boolean): boolean {
    const use = this.#uses.get(socket);
    if (use === undefined) return true;
    if (!byNode && use.requests === 0 && !this.#evictIdle(socket)) return false;
    use.requests += 1;
    this.#moveToEnd(socket, use, byNode);
    return true;
  }

  /** Records the end of a request. `taken`: the request was not rejected. */
  end(socket: Socket, taken: boolean): void {
    const use = this.#uses.get(socket);
    if (use === undefined) return;
    use.requests -= 1;
    this.#moveToEnd(socket, use, use.byNode && taken);
  }

  #moveToEnd(socket: Socket, use: Use, byNode: boolean): void {
    this.#forget(socket);
    use.byNode = byNode;
    this.#uses.set(socket, use);
    if (byNode) this.#nodes += 1;
  }

  #forget(socket: Socket): void {
    if (this.#uses.get(socket)?.byNode === true) this.#nodes -= 1;
    this.#uses.delete(socket);
  }

  /**
   * Closes the connection that has been idle for longest when there are too many. Returns false when none but
   * `newest` is idle.
   */
  #evictIdle(newest: Socket): boolean {
    const clients = this.#uses.size - this.#nodes;
    if (clients <= this.#max && this.#memory.admitsConnection(clients - this.longLived - 1)) return true;
    for (const [socket, { requests, byNode }] of this.#uses) {
      if (requests > 0 || byNode || socket === newest) continue;
      const room = clients > this.#max ? `files for ${this.#max}` : `memory for ${clients - 1}`;
      const detail = `it has ${room}, so the one that was idle longest is closed`;
      this.#limits.add({ cause: 'http_connections', detail }, { remoteAddress: remoteAddressOf(socket) });
      this.#forget(socket);
      socket.destroy();
      return true;
    }
    return false;
  }
}
