/** Gives each HTTP connection a `ClientWait`, so that its abandoned writes are dropped. */
import type { Socket } from 'node:net';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { ClientWait } from '../abandonment/client-wait.ts';
import type { Interruptions } from '../abandonment/interruptions.ts';
import { acceptTimeOf } from '../tls/acceptor.ts';

const waits = new WeakMap<Socket, ClientWait>();

/** Call before any hook is added that can delay a request. */
export function trackClientWaits(app: FastifyInstance, interruptions: Interruptions): void {
  app.server.on('connection', (socket: Socket) => {
    const wait = new ClientWait(interruptions, () => socket.destroy());
    wait.onConnected(acceptTimeOf(socket));
    waits.set(socket, wait);
    for (const event of ['end', 'close']) socket.once(event, () => wait.onEnd());
  });
  app.addHook('onRequest', (request, _reply, next) => {
    // A request is parsed only after the previous response: see `pipelining.ts`.
    const wait = clientWaitOf(request);
    wait?.onIdle();
    wait?.onInput();
    next();
  });
}

export function clientWaitOf({ raw }: FastifyRequest): ClientWait | null {
  return waits.get(raw.socket) ?? null;
}
