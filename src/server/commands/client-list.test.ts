/** CLIENT LIST at a port whose shard has a second one. */
import { expect, test, vi } from 'vitest';
import { ClientMemory } from '../client-memory.ts';
import { systemClock } from '../clock.ts';
import { encodeNamedClients, RemoteClients } from '../routing/remote-clients.ts';
import { FakeEngine, OTHER } from '../testing/engine.ts';
import { connectTo, openPort, type TestPortOptions } from '../testing/port.ts';
import type { RawClient } from '../testing/socket.ts';
import { until } from '../testing/until.ts';
import { namedClientsOf, SHARED_LINE_BYTES_MAX, SHARED_LINES_BYTES_MAX } from './client-list.ts';

const FIRST_ID = 10 ** 13;

async function setUp(options: TestPortOptions = {}) {
  const other = await openPort(new FakeEngine(), { firstId: FIRST_ID });
  const ask = vi.fn(async () => encodeNamedClients(namedClientsOf(other)));
  const members = () => [{ id: OTHER.id, self: false, connected: true }];
  const remoteClients = new RemoteClients({ clock: systemClock, members, ask });
  const port = await openPort(new FakeEngine(), { clusterEnabled: false, remoteClients, ...options });
  const addRemote = async (name: string): Promise<RawClient> => {
    const client = await connectTo(other);
    await client.exchange(name === '' ? ['PING', '+PONG'] : [`CLIENT SETNAME ${name}`, '+OK']);
    return client;
  };
  const dashboard = await connectTo(port);
  await dashboard.exchange(['CLIENT SETNAME here', '+OK']);
  const list = async (filters = ''): Promise<string[]> => {
    dashboard.request(`CLIENT LIST ${filters}`.trim());
    return namesIn(await dashboard.bulk());
  };
  return { port, other, ask, addRemote, dashboard, list };
}

function namesIn(list: string): string[] {
  return Array.from(list.matchAll(/ name=(\S*)/g), ([, name]) => name!);
}

test('has the named clients of other nodes as they are now', async () => {
  const { addRemote, list } = await setUp();
  await addRemote('');
  const worker = await addRemote('worker');
  expect(await list()).toEqual(['here', 'worker']);
  await worker.exchange(['CLIENT SETNAME a="\\,{id=1}', '+OK']);
  expect(await list()).toEqual(['here', 'a="\\,{id=1}']);
});

test('covers one node if clients see the cluster', async () => {
  const { addRemote, list } = await setUp({ clusterEnabled: true });
  await addRemote('worker');
  expect(await list()).toEqual(['here']);
});

test.for([
  ['TYPE normal', ['here', 'worker']],
  ['TYPE pubsub', ['listener']],
  [`ID ${FIRST_ID + 1} 7 1 ${FIRST_ID}`, ['listener', 'here', 'worker']],
  [`ID ${FIRST_ID} 1 TYPE normal`, ['here', 'worker']],
  ['NOT-NAME worker', ['here', 'listener']],
  ['SKIPME yes', ['worker', 'listener']],
  ['CAPA r', ['worker']],
  ['DB 0', ['here', 'worker', 'listener']],
  ['USER default IP 127.0.0.1 FLAGS P', ['listener']],
  ['MAXAGE 1000', []],
] as const)('applies %s to all nodes', async ([filters, names]) => {
  const { addRemote, list } = await setUp();
  await (await addRemote('worker')).exchange(['CLIENT CAPA redirect', '+OK']);
  const listener = await addRemote('listener');
  listener.request('SUBSCRIBE news');
  await listener.through(':1\r\n');
  expect(await list(filters)).toEqual(names);
});

test('keeps its place in a pipeline, also if its reply is skipped', async () => {
  const { addRemote, dashboard } = await setUp();
  await addRemote('worker');
  dashboard.request('INCR a', 'CLIENT LIST', 'CLIENT REPLY SKIP', 'CLIENT LIST', 'INCR a', 'CLIENT LIST x');
  await dashboard.expect(':1');
  expect(namesIn(await dashboard.bulk())).toEqual(['here', 'worker']);
  await dashboard.expect(':2', '-ERR syntax error');
});

test('covers other nodes in a transaction', async () => {
  const { addRemote, dashboard } = await setUp();
  await addRemote('worker');
  dashboard.request('MULTI', 'CLIENT SETNAME renamed', 'CLIENT LIST', 'INCR a', 'EXEC');
  await dashboard.expect('+OK', '+QUEUED', '+QUEUED', '+QUEUED', '*3', '+OK');
  expect(namesIn(await dashboard.bulk())).toEqual(['renamed', 'worker']);
  await dashboard.expect(':1');
});

test('asks no other node for local ids, or for a user without the permission', async () => {
  const { port, ask, dashboard, list } = await setUp();
  port.users.attach(port.engine);
  expect(await list('ID 1')).toEqual(['here']);
  await dashboard.exchange(['ACL SETUSER default -client|list', '+OK']);
  dashboard.request('CLIENT LIST');
  expect(await dashboard.through('\r\n')).toContain('-NOPERM');
  expect(ask).not.toHaveBeenCalled();
});

test('leaves out a very long name, and what exceeds the size limit', async () => {
  const { other, addRemote } = await setUp();
  await addRemote('x'.repeat(SHARED_LINE_BYTES_MAX));
  await addRemote('worker');
  expect(namedClientsOf(other).map(({ name }) => name)).toEqual(['worker']);
  const worker = other.connections.get(FIRST_ID + 1)!;
  const connections = new Map(Array.from({ length: 20_000 }, (_, id) => [id, worker]));
  const clients = namedClientsOf({ connections });
  expect(clients).toHaveLength(Math.floor(SHARED_LINES_BYTES_MAX / clients[0]!.line.length));
});

test('waits for memory if other nodes make it long', async () => {
  const memory = new ClientMemory();
  const admits = vi.spyOn(memory, 'admits').mockReturnValue(false);
  const { port, addRemote, list } = await setUp({ memory });
  for (let at = 0; at < 20; at++) await addRemote('x'.repeat(3500));
  const names = list();
  await until(() => admits.mock.calls.length > 0);
  expect(port.connections.get(1)!.outputBytes).toBe(0);
  admits.mockRestore();
  port.connections.get(1)!.retryRead(true);
  expect(await names).toHaveLength(21);
});
