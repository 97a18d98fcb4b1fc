/** TLS for the CLI, which connects to nodes as a client. */
import type { Socket } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import { dialWith } from '../../transport/dial.ts';
import { performHandshake } from '../../transport/handshake.ts';
import type { Config } from '../config.ts';
import { ConfigError } from '../config-values.ts';
import { contextOf, pairIn, readTlsFile, trustIn } from './files.ts';

type TlsFiles = Pick<Config, 'tlsCa' | 'tlsCert' | 'tlsKey'>;

/** Starts TLS on a connection to `host`, with a timeout of `msMax`. */
export type Secure = (socket: Socket, host: string, msMax: number) => Promise<Socket>;

/**
 * Enables TLS for all HTTP requests from this process to nodes, and returns a function that does the same for
 * a connection to the client port. Without `ca`, Node's default CAs are trusted.
 */
export function useTls(options: SecureContextOptions): Secure {
  const context = contextOf(options);
  const how = { context: () => context };
  dialWith(how);
  return (socket, host, msMax) => performHandshake(socket, host, how, msMax);
}

/** Reads and validates the files. */
export async function tlsOptionsOf({ tlsCa, tlsCert, tlsKey }: TlsFiles): Promise<SecureContextOptions> {
  if ((tlsCert === null) !== (tlsKey === null))
    throw new ConfigError('--tls-cert and --tls-key belong together; specify both or neither');
  return {
    ...(tlsCa === null ? {} : trustIn(await readTlsFile('--tls-ca', tlsCa))),
    ...(tlsCert === null || tlsKey === null
      ? {}
      : pairIn(await readTlsFile('--tls-cert', tlsCert), await readTlsFile('--tls-key', tlsKey))),
  };
}
