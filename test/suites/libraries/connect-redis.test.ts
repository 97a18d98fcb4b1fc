/**
 * connect-redis stores the sessions of a web shop with two servers. The sessions survive the loss of a web
 * server and of the cluster's leader.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { createClient } from 'redis';
import { expect, onTestFinished, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { nodeRedisLoginOf } from '../../support/nodes/credentials.ts';
import { suiteInstalled } from '../../support/resources.ts';

const HOUR_S = 3600;

const cluster = suiteInstalled();

interface Shop {
  readonly url: string;
  readonly store: RedisStore;
  close(): void;
}

/** Starts a web server with a basket per visitor. Its sessions are stored through this node. */
async function openShop(node: NodeProcess): Promise<Shop> {
  const client = createClient(nodeRedisLoginOf(node, { port: node.port, reconnectStrategy: () => 50 }));
  client.on('error', () => {});
  await client.connect();
  const store = new RedisStore({ client, prefix: 'shop:' });
  const app = express();
  app.use(
    session({
      store,
      secret: 'nobody knows',
      resave: false,
      saveUninitialized: false,
      cookie: { maxAge: HOUR_S * 1000 },
    }),
  );
  app.get('/buy', (request, response) => {
    const basket = (request.session['basket'] ?? []) as string[];
    request.session['basket'] = [...basket, request.query['item']];
    response.json(request.session['basket']);
  });
  app.get('/basket', (request, response) => response.json(request.session['basket'] ?? []));
  app.get('/leave', (request, response) => request.session.destroy(() => response.json('bye')));
  const server = createServer(app).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const close = (): void => {
    server.close();
    server.closeAllConnections();
    if (client.isOpen) client.destroy();
  };
  onTestFinished(close);
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, store, close };
}

/** A visitor with a browser that keeps the cookie. */
class Visitor {
  #cookie = '';

  async get(shop: Shop, path: string): Promise<unknown> {
    const response = await fetch(`${shop.url}${path}`, { headers: { cookie: this.#cookie } });
    this.#cookie = response.headers.get('set-cookie')?.split(';')[0] ?? this.#cookie;
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return response.json();
  }
}

test('a session is shared by both web servers, and survives a server restart and a killed leader', async () => {
  const [first, second] = await cluster.followers();
  const [shop, otherShop] = [await openShop(first!), await openShop(second!)];
  const [ann, bob] = [new Visitor(), new Visitor()];
  expect(await ann.get(shop, '/buy?item=tea')).toEqual(['tea']);
  expect(await ann.get(otherShop, '/buy?item=milk')).toEqual(['tea', 'milk']);
  expect(await bob.get(otherShop, '/basket')).toEqual([]);

  shop.close();
  const reopened = await openShop(first!);
  expect(await ann.get(reopened, '/basket')).toEqual(['tea', 'milk']);

  const killed = await cluster.leader();
  await cluster.kill(killed);
  expect(await ann.get(reopened, '/basket')).toEqual(['tea', 'milk']);
  expect(await ann.get(otherShop, '/buy?item=bread')).toEqual(['tea', 'milk', 'bread']);
  await cluster.launch(killed);
  expect(await ann.get(reopened, '/basket')).toEqual(['tea', 'milk', 'bread']);

  await ann.get(reopened, '/leave');
  expect(await ann.get(otherShop, '/basket')).toEqual([]);
});

test('sessions have a TTL, and can be counted, listed and cleared', async () => {
  const node = await cluster.follower();
  const shop = await openShop(node);
  await Promise.all(Array.from({ length: 120 }, (_, at) => new Visitor().get(shop, `/buy?item=${at}`)));
  expect(await shop.store.length()).toBe(120);
  const all = (await shop.store.all()) as { readonly basket: readonly string[] }[];
  expect(new Set(all.map(({ basket }) => basket[0])).size).toBe(120);
  const client = await createClient(nodeRedisLoginOf(node, { port: node.port })).connect();
  const [id] = (await shop.store.ids()) as string[];
  const left = await client.ttl(`shop:${id}`);
  client.destroy();
  expect(left).toBeGreaterThan(HOUR_S - 600);
  expect(left).toBeLessThanOrEqual(HOUR_S);
  await shop.store.clear();
  expect(await shop.store.length()).toBe(0);
});
