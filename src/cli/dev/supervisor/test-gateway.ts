/** The gateway of `kvorum/testing`, with the default limits. It runs inside the supervisor. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { pino } from 'pino';
import { Gateway } from '../../../gateway/gateway.ts';
import { GATEWAY_DEFAULTS } from '../../gateway/defaults.ts';

const HOST = '127.0.0.1';

/** Returns the port for clients. */
export async function startGateway(nodePorts: readonly number[]): Promise<number> {
  const nodes = nodePorts.map((port) => ({ host: HOST, port }));
  const gateway = new Gateway({ ...GATEWAY_DEFAULTS, nodes, logger: pino({ enabled: false }) });
  await gateway.cluster.checked;
  const server = createServer({ allowHalfOpen: true }, (socket) => gateway.accept(socket));
  await once(server.listen(0, HOST), 'listening');
  return (server.address() as AddressInfo).port;
}
