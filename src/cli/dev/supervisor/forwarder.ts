/** Forwards the TCP connections of one port to nodes, and closes them on request. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { HOST } from '../node-process.ts';

/** A node names itself in the head of each request to a peer. */
const CALLER = /\r\nx-kvorum-node: (\w+)\r\n/;
const HEAD_BYTES_MAX = 4096;
const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true };

export interface Target {
  readonly id: string;
  readonly port: number;
}

export interface ForwarderOptions {
  readonly port: number;
  /** Returns the node for a new connection. The connection is closed if this rejects. */
  readonly target: () => Target | Promise<Target>;
  /** Whether a connection must be closed. `from`: the node that has opened it, or null for a client. */
  readonly isCut: (from: string | null, to: string) => boolean;
}

export class Forwarder {
  readonly #options: ForwarderOptions;
  readonly #server: Server;
  /** For each connection, a function that closes it if it is cut. */
  readonly #checks = new Set<() => void>();

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#server = createServer(SOCKET_OPTIONS, (client) => {
      client.on('error', () => {});
      this.#forward(client).catch(() => client.destroy());
    });
  }

  async listen(): Promise<void> {
    if (!this.#server.listening) await once(this.#server.listen(this.#options.port, HOST), 'listening');
  }

  /** Refuses new connections, as the port of a process that has exited does. */
  refuse(): void {
    if (this.#server.listening) this.#server.close();
  }

  /** Call when the result of `isCut` may have changed. */
  closeCutConnections(): void {
    for (const check of this.#checks) check();
  }

  async #forward(client: Socket): Promise<void> {
    const { id, port } = await this.#options.target();
    if (client.destroyed) return;
    const node = connect({ host: HOST, port, ...SOCKET_OPTIONS }).on('error', () => {});
    let from: string | null = null;
    const check = (): void => {
      if (this.#options.isCut(from, id)) for (const socket of [client, node]) socket.destroy();
    };
    this.#checks.add(check);
    client.on('data', (data: Buffer) => {
      from ??= CALLER.exec(data.toString('latin1', 0, HEAD_BYTES_MAX))?.[1] ?? null;
      check();
    });
    client.on('close', () => {
      this.#checks.delete(check);
      node.destroySoon();
    });
    node.on('close', () => client.destroySoon());
    client.pipe(node).pipe(client);
  }
}
