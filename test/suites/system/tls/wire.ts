/** Helpers that send single requests with or without TLS, and a proxy that records traffic. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { Agent, request } from 'undici';
import type { Pair } from './certificates.ts';

export type Trust = { readonly ca: string } & Partial<Pair>;

/**
 * Sends inline commands and QUIT on a new connection, and returns the replies. Uses plaintext if `trust` is
 * `null`.
 */
export async function resp(port: number, trust: Trust | null, ...lines: string[]): Promise<string> {
  const address = { host: '127.0.0.1', port };
  const socket = trust === null ? connect(address) : connectTls({ ...address, ...trust });
  socket.write([...lines, 'QUIT', ''].join('\r\n'));
  return (await socket.toArray())
    .join('')
    .replace(/\+OK\r\n$/, '')
    .trim();
}

/** Sends a request on a new connection: a POST if there is a body. */
export async function http(
  url: string,
  trust: Trust,
  headers: Record<string, string> = {},
  body?: unknown,
): Promise<{ status: number; text: string }> {
  const dispatcher = new Agent({ connect: trust });
  const post = {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { ...headers, 'content-type': 'application/json' },
  };
  try {
    const response = await request(url, { dispatcher, headers, ...(body === undefined ? {} : post) });
    return { status: response.statusCode, text: await response.body.text() };
  } finally {
    await dispatcher.destroy();
  }
}

export function basic(login: string): Record<string, string> {
  return { authorization: `Basic ${btoa(login)}` };
}

/** A recording TCP proxy in front of a port of the test's own. */
export class Tap {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  #streams: Buffer[][] = [];

  private constructor(target: number) {
    this.#server = createServer({ noDelay: true }, (near) => {
      const far = connect({ port: target, host: '127.0.0.1', noDelay: true });
      this.#pass(near, far);
      this.#pass(far, near);
    });
  }

  static async before(target: number): Promise<Tap> {
    const tap = new Tap(target);
    await once(tap.#server.listen(0, '127.0.0.1'), 'listening');
    return tap;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** The bytes of each direction of each connection. */
  get streams(): Buffer[] {
    return this.#streams.filter((chunks) => chunks.length > 0).map((chunks) => Buffer.concat(chunks));
  }

  /** Destroys all connections, and discards the recorded traffic. */
  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#streams = [];
  }

  close(): void {
    this.#server.close();
    this.cut();
  }

  #pass(from: Socket, to: Socket): void {
    const chunks: Buffer[] = [];
    this.#streams.push(chunks);
    this.#sockets.add(from);
    from.on('data', (chunk: Buffer) => chunks.push(chunk)).pipe(to);
    from.on('error', () => to.destroy()).on('close', () => this.#sockets.delete(from));
  }
}

/** Whether the bytes consist entirely of TLS records. */
export function isTls(bytes: Buffer): boolean {
  for (let at = 0; at + 5 <= bytes.length; at += 5 + bytes.readUInt16BE(at + 3))
    if (bytes[at]! < 20 || bytes[at]! > 23 || bytes[at + 1] !== 3) return false;
  return bytes[0] === 22;
}
