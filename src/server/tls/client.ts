/** TLS for the CLI, which connects to nodes as a client. */
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { SecureContextOptions } from 'node:tls';
import { dialWith } from '../../transport/dial.ts';
import { performHandshake } from '../../transport/handshake.ts';
import type { Config } from '../config/config.ts';
import { ConfigError } from '../config/values.ts';
import { contextOf, pairIn, readTlsFile, trustIn } from './files.ts';

type TlsFiles = Pick<Config, 'tlsCa' | 'tlsCert' | 'tlsKey'>;

/** Starts TLS on a connection to `host`, with a timeout of `msMax`. */
export type Secure = (socket: Duplex, host: string, msMax: number) => Promise<Socket>;

/**
 * Enables TLS for all HTTP requests from this process to nodes, and returns a function that does the same for
 * a connection to the client port. Without `ca`, Node's default CAs are trusted.
 */
export function useTls(options: SecureContextOptions): Secure {
  const context = contextOf(options);
  dialWith({ context: () => context });
  return handshakeWith(options);
}

export function handshakeWith(options: SecureContextOptions): Secure {
  const context = contextOf(options);
  return (socket, host, msMax) => performHandshake(socket, host, { context: () => context }, msMax);
}

/** Reads and validates the files. `prefix`: that of their flags. */
export async function tlsOptionsOf(
  { tlsCa, tlsCert, tlsKey }: TlsFiles,
  prefix = '--tls',
): Promise<SecureContextOptions> {
  if ((tlsCert === null) !== (tlsKey === null))
    throw new ConfigError(`${prefix}-cert and ${prefix}-key belong together; specify both or neither`);
  return {
    ...(tlsCa === null ? {} : trustIn(await readTlsFile(`${prefix}-ca`, tlsCa))),
    ...(tlsCert === null || tlsKey === null
      ? {}
      : pairIn(await readTlsFile(`${prefix}-cert`, tlsCert), await readTlsFile(`${prefix}-key`, tlsKey))),
  };
}
