/** Addresses of servers, and connections to them. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Secure } from '../server/tls/client.ts';

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Time for a connection, and for the first answer on it: a machine that is off does not even refuse. */
export const CONNECT_MS_MAX = 5000;

let secure: Secure | null = null;

/** Makes all further connections use TLS. */
export function secureWith(how: Secure): void {
  secure = how;
}

/** Connects to the client port of a server. For the errors see {@link reasonOf}. */
export async function connectTo(address: Address): Promise<Socket> {
  const socket = connect({ ...address, noDelay: true, keepAlive: true });
  const timer = setTimeout(
    () => socket.destroy(new Error(`no answer in ${CONNECT_MS_MAX} ms`)),
    CONNECT_MS_MAX,
  );
  await once(socket, 'connect').finally(() => clearTimeout(timer));
  return secure === null ? socket : secure(socket, address.host, CONNECT_MS_MAX);
}

/** Beginning of the last words of a node with TLS to a client without. */
export const NEEDS_TLS = 'ERR this port needs TLS';

/** Remedy when no server answers. */
export const ADDRESS_REMEDY = 'give the address for clients of a running node, <host>:<port>';

/** No answer will come. `unsent`: nothing was sent, so nothing was run. */
export class ConnectionLost extends Error {
  override readonly name = 'ConnectionLost';
  readonly unsent: boolean;

  constructor(message: string, unsent: boolean) {
    super(message);
    this.unsent = unsent;
  }
}

/**
 * Returns why there is no connection. The error of a name with several addresses has no message of its own.
 */
export function reasonOf(error: Error & { readonly code?: string }): string {
  return error.message || (error.code ?? 'failed');
}

/** `host:port`, IPv6 in brackets. */
export function nameOf({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * Parses `host:port`, `[::1]:port`, and `:port` with `host` for the missing one. Returns null for anything
 * else.
 */
export function addressOf(text: string, host: string): Address | null {
  const match = /^(?:\[([0-9a-f:.]+)\]|([^\s:/[\]]*)):(\d{1,5})$/i.exec(text);
  const port = Number(match?.[3]);
  if (match === null || port < 1 || port > 65_535) return null;
  return { host: match[1] ?? (match[2] || host), port };
}
