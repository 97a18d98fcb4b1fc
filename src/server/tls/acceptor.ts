/**
 * New connections of a port with TLS, until their handshake is done. The first byte tells TLS from plain
 * text: neither a command nor an HTTP request begins with the type of a handshake record.
 */
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Credentials } from './credentials.ts';
import type { NodeTls } from './node-tls.ts';

/** Time from the TCP connection to the end of the handshake, however the bytes trickle. */
export const HANDSHAKE_MS_MAX = 10_000;
/** Handshakes under way on a port. Beyond this, the address that has the most loses its oldest. */
const HANDSHAKES_MAX = 1024;
/** Handshakes that a port without room still makes, to tell the clients that it is full. */
export const HANDSHAKES_MIN = 16;
const HANDSHAKE_RECORD = 0x16;

export interface AcceptorOptions {
  readonly tls: NodeTls;
  /** The answer to plain text where that is not allowed, in the protocol of the port. */
  readonly plainRefusal: string;
  /** Returns how many more files the port may open. */
  readonly room: () => number;
  readonly onConnection: (socket: Socket) => void;
}

interface Arrival {
  readonly socket: Socket;
  readonly address: string;
  readonly timer: NodeJS.Timeout;
  /** Passes the socket on as a plain one. `null` when that is not allowed, or the client has begun TLS. */
  asPlain: (() => void) | null;
}

export class Acceptor {
  readonly #options: AcceptorOptions;
  /** Never listens: it is given the sockets that begin with a handshake. */
  readonly #server: Server;
  /** By the two ends of the connection, which a socket shares with the TLS socket around it. Oldest first. */
  readonly #arrivals = new Map<string, Arrival>();
  #credentials: Credentials;
  #closed = false;

  constructor(options: AcceptorOptions) {
    this.#options = options;
    this.#credentials = options.tls.credentials;
    // Clients with a password need no certificate. One that is not trusted proves nothing: `certificateOf`.
    const settings = { ...this.#credentials.options, requestCert: true, rejectUnauthorized: false };
    this.#server = createServer(settings, (socket) => this.#onSecure(socket));
    this.#server.on('tlsClientError', ({ code, message }: NodeJS.ErrnoException, socket) => {
      const what = `a TLS handshake (${code ?? message}); the client may not trust the certificate of this node`;
      if (!this.#closed) options.tls.refusals.note(socket.remoteAddress ?? '?', what);
      socket.destroy();
    });
  }

  accept(socket: Socket, allowPlain: boolean): void {
    const { remoteAddress: address } = socket;
    if (this.#closed || address === undefined) return void socket.destroy();
    this.#makeRoom();
    const ends = endsOf(socket);
    const onEnd = (): void => void socket.destroy();
    const asPlain = (): void => {
      this.#forget(ends);
      socket.off('data', onData).off('end', onEnd);
      this.#options.tls.notePlain(socket);
      this.#options.onConnection(socket);
      socket.resume();
    };
    const onData = (chunk: Buffer): void => {
      const secure = chunk[0] === HANDSHAKE_RECORD;
      if (!secure && !allowPlain) return this.#refusePlain(arrival);
      socket.pause().unshift(chunk);
      if (secure) this.#shakeHands(arrival);
      else asPlain();
    };
    const late = `a connection without a TLS handshake in ${HANDSHAKE_MS_MAX} ms`;
    const timer = setTimeout(() => this.#giveUp(ends, late), HANDSHAKE_MS_MAX).unref();
    const arrival: Arrival = { socket, address, timer, asPlain: allowPlain ? asPlain : null };
    this.#arrivals.set(ends, arrival);
    socket.once('data', onData).once('end', onEnd).on('error', onEnd);
    socket.once('close', () => {
      clearTimeout(timer);
      if (this.#arrivals.get(ends) === arrival) this.#forget(ends);
    });
  }

  /** Closes the connections that were not passed on, and all that still come. */
  close(): void {
    this.#closed = true;
    for (const { socket } of this.#arrivals.values()) socket.destroy();
  }

  #shakeHands(arrival: Arrival): void {
    arrival.asPlain = null;
    const { credentials } = this.#options.tls;
    if (credentials !== this.#credentials) this.#server.setSecureContext(credentials.options);
    this.#credentials = credentials;
    // A client that leaves during the handshake frees its place at once.
    arrival.socket.allowHalfOpen = false;
    this.#server.emit('connection', arrival.socket);
  }

  #onSecure(socket: TLSSocket): void {
    this.#forget(endsOf(socket));
    socket.allowHalfOpen = true;
    // Unlike a plain socket, a TLS socket stays open after a damaged record.
    socket.on('error', () => socket.destroy());
    if (!socket.authorized && socket.getPeerX509Certificate() !== undefined) {
      const what = `the certificate of a client (${String(socket.authorizationError)}); it counts as none`;
      this.#options.tls.refusals.note(socket.remoteAddress ?? '?', what);
    }
    this.#options.onConnection(socket);
  }

  /** Further input is discarded until the client leaves or its time is over. */
  #refusePlain({ socket, address }: Arrival): void {
    this.#options.tls.refusals.note(address, `plain text on the TLS port ${socket.localPort}`);
    socket.end(this.#options.plainRefusal);
  }

  #makeRoom(): void {
    const max = Math.min(HANDSHAKES_MAX, Math.max(HANDSHAKES_MIN, this.#options.room()));
    if (this.#arrivals.size < max) return;
    const byAddress = Map.groupBy(this.#arrivals, ([, { address }]) => address);
    const [oldest] = [...byAddress.values()].reduce((most, each) =>
      each.length > most.length ? each : most,
    );
    if (oldest !== undefined) this.#giveUp(oldest[0], `one of more than ${max} TLS handshakes at a time`);
  }

  /** A silent client counts as a plain one where those are allowed: pools connect long before they send. */
  #giveUp(ends: string, what: string): void {
    const arrival = this.#arrivals.get(ends);
    if (arrival === undefined) return;
    if (arrival.asPlain !== null && !arrival.socket.destroyed) return arrival.asPlain();
    this.#forget(ends);
    this.#options.tls.refusals.note(arrival.address, what);
    arrival.socket.destroy();
  }

  #forget(ends: string): void {
    clearTimeout(this.#arrivals.get(ends)?.timer);
    this.#arrivals.delete(ends);
  }
}

function endsOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
