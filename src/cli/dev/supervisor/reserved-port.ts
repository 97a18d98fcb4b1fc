import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { HOST } from '../node-process.ts';

/**
 * Returns a free port that stays reserved until this process exits, so that a parallel test can't take it
 * while a node is down. An open connection keeps Linux from choosing the port for another socket, but
 * allows a server to bind it by its number. Connections are refused while no server listens.
 */
export async function reservePort(): Promise<number> {
  const server = createServer((socket) => socket.on('error', () => {}));
  await once(server.listen(0, HOST), 'listening');
  const { port } = server.address() as AddressInfo;
  connect(port, HOST).on('error', () => {});
  await once(server, 'connection');
  server.close();
  return port;
}
