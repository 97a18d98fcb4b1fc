import { expect, test } from 'vitest';
import { AcceptBursts } from '../sockets/accept-bursts.ts';
import { FakeEngine } from '../testing/engine.ts';
import { connectAll, connectTo, openPort } from '../testing/port.ts';

/** Fits into the smallest listen backlog that a kernel has by default. */
const CLIENTS = 120;

test('a busy client gets a few turns during a reconnect storm, not one for each connection', async () => {
  const port = await openPort(new FakeEngine(), { maxClients: 1000, bursts: new AcceptBursts(() => 0) });
  const busy = await connectTo(port);
  await busy.exchange(['SET a 1', '+OK']);
  connectAll(port.settings.port, CLIENTS);
  let replies = 0;
  for (; port.connections.size <= CLIENTS; replies += 1) await busy.exchange(['SET a 1', '+OK']);
  expect(replies).toBeLessThan(10);
});
