/** Puts TLS in front of the HTTP server. */
import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import { REJECTION_HEADER } from '../../transport/identity.ts';
import type { AcceptBursts } from '../sockets/accept-bursts.ts';
import { Acceptor } from './acceptor.ts';
import type { NodeTls } from './node-tls.ts';

const MESSAGE = 'this port needs TLS; use https:// and --tls-ca, and start nodes with --tls-cert';
const BODY = JSON.stringify({ error: { code: 'tls', message: MESSAGE } });
const PLAIN_TEXT_ERROR = [
  'HTTP/1.1 400 Bad Request',
  'connection: close',
  'content-type: application/json',
  `content-length: ${BODY.length}`,
  `${REJECTION_HEADER}: certificate`,
  '',
  BODY,
].join('\r\n');

/**
 * Call last before the server listens. It and its listeners then receive each connection after its handshake.
 * `connectionsMax` is the port's connection limit; pending handshakes may use another half as many file
 * descriptors.
 */
export function addTls(
  app: FastifyInstance,
  tls: NodeTls,
  bursts: AcceptBursts,
  connectionsMax: number,
): void {
  const { server } = app;
  const listeners = server.listeners('connection');
  const acceptor = new Acceptor({
    tls,
    bursts,
    plainTextError: PLAIN_TEXT_ERROR,
    room: () => Math.floor(connectionsMax / 2),
    onConnection: (socket) => listeners.forEach((listener) => listener.call(server, socket)),
  });
  server.removeAllListeners('connection');
  server.on('connection', (socket: Socket) => acceptor.accept(socket, tls.allowPlain));
  deferClientErrors(server);
  app.addHook('preClose', async () => acceptor.close());
}

/**
 * Fastify writes the response to an invalid request, and destroys the socket immediately. That discards the
 * response if TLS has already written in this turn of the event loop, as it does at the end of a handshake.
 */
function deferClientErrors(server: Server): void {
  const listeners = server.listeners('clientError');
  server.removeAllListeners('clientError');
  server.on('clientError', (error, socket) => {
    setImmediate(() => listeners.forEach((listener) => listener.call(server, error, socket)));
  });
}
