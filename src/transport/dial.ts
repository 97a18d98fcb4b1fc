/**
 * Outgoing connections to nodes. A process is one node or one command, so it has one setting for TLS. With
 * that setting every connection uses TLS, also to an `http://` URL: the log keeps the URLs from the time
 * before TLS, and no URL, whatever its source, can make this process send plain text.
 */
import type { Socket } from 'node:net';
import type { SecureContext } from 'node:tls';
import { callbackify, promisify } from 'node:util';
import type { Agent, buildConnector } from 'undici';
import { type TlsDialOptions, HandshakeError, performHandshake } from './handshake.ts';
import { names } from './names.ts';
import { undici } from './undici.ts';

/** Timeout for the TLS handshake, once there is a TCP connection. */
const HANDSHAKE_MS_MAX = 2000;

/** A connector with the callback signature that `promisify` expects. */
export type Connect = (
  options: buildConnector.Options,
  done: (error: Error | null, socket: Socket) => void,
) => void;

let dialling: TlsDialOptions | null = null;

/** Sets how new connections of this process use TLS; `null`: only for `https://`, with Node's default CAs. */
export function dialWith(how: TlsDialOptions | null): void {
  dialling = how;
}

/** Returns this node's certificate and CAs, as an object that is replaced when they are. */
export function tlsContext(): SecureContext | undefined {
  return dialling?.context?.();
}

/** Returns the `connect` option for undici. `connectMsMax`: timeout for the TCP connection. */
export function connector(connectMsMax: number): buildConnector.connector {
  const connect = undici().buildConnector({ timeout: connectMsMax, lookup: names.lookup });
  const open = promisify<buildConnector.Options, Socket>(connect as Connect);
  const dial = callbackify(async (options: buildConnector.Options): Promise<Socket> => {
    const how = dialling ?? {};
    const https = options.protocol === 'https:';
    const plain = { ...options, protocol: 'http:', port: options.port || (https ? '443' : '80') };
    try {
      return await performHandshake(await open(plain), options.hostname, how, HANDSHAKE_MS_MAX);
    } catch (error) {
      const needsTls = error instanceof HandshakeError && error.kind === 'plain';
      if (needsTls && !https && how.allowPlain === true) return open(plain);
      throw error;
    }
  });
  return (options, callback) => {
    if (dialling === null && options.protocol === 'http:') return connect(options, callback);
    return dial(options, (error, socket) => (error ? callback(error, null) : callback(null, socket)));
  };
}

/** Returns a connection pool for requests to nodes. */
export function newAgent(
  connectMsMax: number,
  connect: buildConnector.connector = connector(connectMsMax),
): Agent {
  // With HTTP/2 allowed, requests to a dead https:// address would wait for their timeouts one after another.
  return new (undici().Agent)({ connect, allowH2: false });
}
