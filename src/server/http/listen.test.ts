import dns from 'node:dns/promises';
import { syncBuiltinESMExports } from 'node:module';
import { type AddressInfo, connect } from 'node:net';
import fastify, { type FastifyInstance } from 'fastify';
import { expect, onTestFinished, test, vi } from 'vitest';
import { AcceptBursts } from '../sockets/accept-bursts.ts';
import { connectAll } from '../testing/port.ts';
import { until } from '../testing/until.ts';
import { NODE_PATH } from './connections.ts';
import { deferDuringBursts, listen } from './listen.ts';

let app: FastifyInstance;
let port: number;
let accepted: number;
/** By URL: the number of accepted connections when the request was served. */
let served: Record<string, number>;

async function start(host: string): Promise<void> {
  [app, accepted, served] = [fastify({ forceCloseConnections: true }), 0, {}];
  onTestFinished(() => app.close());
  const bursts = new AcceptBursts(() => 0);
  deferDuringBursts(app, bursts);
  app.server.on('connection', () => (accepted += 1));
  app.get('/*', async ({ url }) => (served[url] = accepted));
  await listen(app, null, bursts, { host, port: 0, connectionsMax: 1000 });
  port = (app.server.address() as AddressInfo).port;
}

test('waiting connections are accepted before requests of clients are served, but not before those of nodes', async () => {
  await start('127.0.0.1');
  const sockets = connectAll(port, 40);
  sockets[5]!.write('GET /client HTTP/1.1\r\nHost: a\r\n\r\n');
  sockets[6]!.write(`GET ${NODE_PATH} HTTP/1.1\r\nHost: a\r\n\r\n`);
  await until(() => Object.keys(served).length === 2);
  expect(served['/client']).toBe(40);
  expect(served[NODE_PATH]).toBeLessThan(20);
});

// Only Linux has 127.0.0.2.
test.runIf(process.platform === 'linux')(
  'one server gets the connections to all addresses of localhost',
  async () => {
    const addresses = ['127.0.0.1', '127.0.0.2'];
    const lookup = vi.spyOn(dns, 'lookup');
    // A mock's type can't express all overloads of `lookup`.
    lookup.mockResolvedValue(addresses.map((address) => ({ address, family: 4 })) as never);
    syncBuiltinESMExports();
    onTestFinished(() => {
      lookup.mockRestore();
      syncBuiltinESMExports();
    });
    await start('localhost');
    for (const host of addresses) {
      const socket = connect(port, host);
      socket.write(`GET /${host} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`);
      await socket.toArray();
    }
    expect(served).toEqual({ '/127.0.0.1': 1, '/127.0.0.2': 2 });
  },
);
