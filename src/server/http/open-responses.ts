/** Tracks the HTTP responses that a node has to complete before it stops. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { acceptsFrames } from '../../common/frame.ts';
import { REJECTION_HEADER } from '../../transport/identity.ts';
import { systemClock } from '../clock.ts';
import { drain } from '../sockets/drain.ts';
import { fail } from '../json/http-failure.ts';
import { sentBytes } from '../sockets/sent-bytes.ts';
import { NODE_PATH, UPSTASH_PATH } from './connections.ts';

const API = /^\/(?:v1\/|upstash)/;
const STATUS_PATH = '/v1/status';
/** Their clients resume at another node. */
const ENDLESS = /^\/(?:v1\/watch|upstash\/p?subscribe\/)/i;
/** These requests may wait for long, and carry no message. */
const WAITING = /^\/v1\/(?:locks|cluster|shards|snapshot|console)/;

export class OpenResponses {
  readonly #open = new Set<ServerResponse>();
  #isStopping = false;

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** Call before the routes are added. */
  track(app: FastifyInstance): void {
    const open = this.#open;
    function onClose(this: ServerResponse): void {
      open.delete(this);
    }
    app.addHook('onRequest', ({ url }, reply, next) => {
      if (this.#isStopping && API.test(url) && url !== STATUS_PATH) return reject(reply);
      if (!reply.raw.closed) open.add(reply.raw.on('close', onClose));
      next();
    });
    // The body may have arrived after the stop began.
    app.addHook('preValidation', ({ raw }, reply, next) =>
      this.#isStopping && mayPublish(raw) ? reject(reply) : next(),
    );
  }

  /** From now on, new requests of clients are not run. */
  rejectNew(): void {
    this.#isStopping = true;
  }

  /** Whether a write of a client is running. */
  get hasWrites(): boolean {
    return [...this.#open].some(isRunningWrite);
  }

  /** Closes the connections of the running writes, whose outcome is then unknown to their clients. */
  abortWrites(): void {
    for (const response of this.#open) if (isRunningWrite(response)) response.destroy();
  }

  /** Waits for the responses that are owed now. */
  drain(deadline: number): Promise<void> {
    const owed = [...this.#open].filter(isOwed);
    const backlog = {
      isEmpty: () => owed.every(({ closed }) => closed),
      progress: () => owed.reduce((sum, { socket }) => sum + (socket === null ? 0 : sentBytes(socket)), 0),
    };
    return drain(backlog, systemClock, deadline);
  }
}

function reject(reply: FastifyReply): void {
  reply.header(REJECTION_HEADER, 'closing').header('connection', 'close');
  fail(reply, 503, 'CLUSTERDOWN', 'the node is shutting down; use another node');
}

/** A shared request or a pipeline sends its first replies while other commands still run. */
function isRunningWrite({ req, headersSent, writableEnded }: ServerResponse): boolean {
  const hasSeveral = acceptsFrames(req.headers) || req.url?.startsWith(UPSTASH_PATH) === true;
  const isAnswered = hasSeveral ? writableEnded : headersSent;
  return !isAnswered && req.complete && mayPublish(req);
}

function mayPublish({ method, url = '' }: IncomingMessage): boolean {
  if (url.startsWith(UPSTASH_PATH)) return !ENDLESS.test(url);
  return method !== 'GET' && API.test(url) && !WAITING.test(url);
}

/**
 * Other nodes keep streams and long polls open, so only their complete responses count. An incomplete request
 * has not run.
 */
function isOwed({ req: { url = '', complete }, writableEnded }: ServerResponse): boolean {
  return url.startsWith(NODE_PATH) ? writableEnded : complete && !ENDLESS.test(url);
}
