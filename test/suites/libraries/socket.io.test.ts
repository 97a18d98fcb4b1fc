/**
 * Socket.IO: one chat on two servers, connected through the cluster by pub/sub, sharded pub/sub, or a stream.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';
import { createAdapter as createStreamsAdapter } from '@socket.io/redis-streams-adapter';
import { Cluster as ClusterClient, type Redis } from 'ioredis';
import { Server } from 'socket.io';
import { io, type Socket } from 'socket.io-client';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { REDIRECTING } from '../../support/nodes/installed.ts';
import { disconnectAfterTest, ioredisClusterOf, ioredisOf, suiteInstalled } from '../../support/resources.ts';

const TIMEOUT_MS = 20_000;

type Client = Redis | ClusterClient;
type AdapterOf = Parameters<Server['adapter']>[0];

const adapters: readonly [name: string, make: (client: Client) => NonNullable<AdapterOf>][] = [
  ['pub/sub', (client) => createAdapter(client, duplicate(client))],
  ['sharded pub/sub', (client) => createShardedAdapter(client, duplicate(client))],
  ['a stream', (client) => createStreamsAdapter(client)],
];

function duplicate(client: Client): Client {
  return disconnectAfterTest(client instanceof ClusterClient ? client.duplicate() : client.duplicate());
}

const cluster = suiteInstalled();
const redirecting = suiteInstalled(REDIRECTING);

function clusterClient(): Client {
  return ioredisClusterOf(redirecting.nodes, { clusterRetryStrategy: () => 50, shardedSubscribers: true });
}

function plainClient(node: NodeProcess): Client {
  return ioredisOf(node, { retryStrategy: () => 50 });
}

interface Chat {
  readonly server: Server;
  readonly url: string;
}

async function openChat(adapter: NonNullable<AdapterOf>): Promise<Chat> {
  const http = createServer();
  const server = new Server(http, { adapter });
  server.on('connection', (socket) => {
    socket.on('enter', async (room: string, done: () => void) => {
      await socket.join(room);
      done();
    });
    socket.on('say', (room: string, text: string) => server.to(room).emit('said', text));
  });
  server.on('count', (reply: (count: number) => void) => reply(server.engine.clientsCount));
  http.listen(0, '127.0.0.1');
  await once(http, 'listening');
  onTestFinished(() => server.close());
  return { server, url: `http://127.0.0.1:${(http.address() as AddressInfo).port}` };
}

interface Person {
  readonly socket: Socket;
  readonly received: string[];
}

async function enter(chat: Chat, room: string): Promise<Person> {
  const socket = io(chat.url, { transports: ['websocket'], forceNew: true });
  onTestFinished(() => void socket.disconnect());
  const received: string[] = [];
  socket.on('said', (text: string) => received.push(text));
  await socket.emitWithAck('enter', room);
  return { socket, received };
}

describe.each(adapters)('over %s', (_name, makeAdapter) => {
  test("clients in a room receive each other's messages, whichever server and node they use", async () => {
    const [first, second] = await cluster.followers();
    const chat = await openChat(makeAdapter(plainClient(first!)));
    const otherChat = await openChat(makeAdapter(plainClient(second!)));
    const [ann, bob] = [await enter(chat, 'tea'), await enter(otherChat, 'tea')];
    const cy = await enter(otherChat, 'coffee');
    // The servers find each other when they subscribe. Until then messages stay on their own server.
    await expect
      .poll(
        () => {
          ann.socket.emit('say', 'tea', 'hello');
          return bob.received.includes('hello');
        },
        { timeout: TIMEOUT_MS },
      )
      .toBe(true);
    await expectReplyFromBob(bob, ann);
    expect(cy.received).toEqual([]);

    const killed = await cluster.leader();
    await cluster.kill(killed);
    await expect
      .poll(
        () => {
          bob.socket.emit('say', 'tea', 'still there?');
          return ann.received.includes('still there?');
        },
        { timeout: TIMEOUT_MS },
      )
      .toBe(true);
    await cluster.launch(killed);
    await cluster.connected();
    expect(cy.received).toEqual([]);
  });

  test('servers at three different nodes each find the sockets of all', async () => {
    const chats = await Promise.all(cluster.nodes.map((node) => openChat(makeAdapter(plainClient(node)))));
    const people = await Promise.all(chats.map((chat) => enter(chat, 'tea')));
    for (const { server } of chats)
      await expect.poll(() => server.of('/').adapter.serverCount(), { timeout: TIMEOUT_MS }).toBe(3);
    for (const { server } of chats) {
      const found = await server.in('tea').fetchSockets();
      expect(new Set(found.map(({ id }) => id))).toEqual(new Set(people.map(({ socket }) => socket.id)));
      expect(await server.serverSideEmitWithAck('count')).toEqual([1, 1]);
    }
  });

  test("servers with cluster clients discover each other and each other's sockets", async () => {
    // The clients fetch the node list only once.
    await redirecting.connected();
    const chat = await openChat(makeAdapter(clusterClient()));
    const otherChat = await openChat(makeAdapter(clusterClient()));
    await enter(chat, 'tea');
    await enter(otherChat, 'tea');
    await enter(otherChat, 'coffee');
    const inRoom = async (room: string): Promise<number> =>
      (await chat.server.in(room).fetchSockets()).length;
    await expect.poll(() => chat.server.of('/').adapter.serverCount(), { timeout: TIMEOUT_MS }).toBe(2);
    await expect.poll(() => inRoom('tea'), { timeout: TIMEOUT_MS }).toBe(2);
    expect(await inRoom('coffee')).toBe(1);
    otherChat.server.on('who', (reply: (name: string) => void) => reply('other'));
    expect(await chat.server.serverSideEmitWithAck('who')).toEqual(['other']);
    otherChat.server.in('coffee').disconnectSockets(true);
    await expect.poll(() => inRoom('coffee'), { timeout: TIMEOUT_MS }).toBe(0);
  });
});

async function expectReplyFromBob(bob: Person, ann: Person): Promise<void> {
  bob.socket.emit('say', 'tea', 'hello, ann');
  await expect.poll(() => ann.received.includes('hello, ann'), { timeout: TIMEOUT_MS }).toBe(true);
}
