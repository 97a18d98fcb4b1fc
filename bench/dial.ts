/** The sockets of the load generator, with or without TLS. */
import { once } from 'node:events';
import { connect, type Socket, type TcpNetConnectOpts } from 'node:net';
import { connect as connectTls, type SecureContext } from 'node:tls';

export interface TlsLogin {
  /** Missing for a gateway, which is reached without TLS. */
  readonly secureContext?: SecureContext;
  readonly password?: string;
}

export function dial(options: TcpNetConnectOpts & { ALPNProtocols?: string[] }, login?: TlsLogin): Socket {
  const socket = login?.secureContext
    ? connectTls({ ...options, secureContext: login.secureContext })
    : connect(options);
  return socket.setNoDelay(true);
}

export async function connected(socket: Socket): Promise<void> {
  await once(socket, 'encrypted' in socket ? 'secureConnect' : 'connect');
}
