/** What a caller without credentials gets from the ports of a node, and who may join and manage a cluster. */
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { describe, expect, test } from 'vitest';
import type { LoginsResponse } from '../../../src/server/http/logins-route.ts';
import { catalogue } from '../../../src/server/commands/table.ts';
import { SENTINEL_COMMANDS } from '../../../src/server/sentinel/commands.ts';
import { PROTOCOL_VERSION } from '../../../src/transport/identity.ts';
import {
  type Cluster,
  isReady,
  jsonOf,
  type NodeProcess,
  request,
  urlOf,
} from '../../support/nodes/cluster.ts';
import { freePort } from '../../support/ports.ts';
import { kvorum, tryKvorum } from '../../support/processes.ts';
import { connectTo, emptyCluster, emptyInstalled, startProcessCluster } from '../../support/resources.ts';
import { type Args, call, encode, replyEnd } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { connect } from 'node:net';
import { createHash } from 'node:crypto';

const PASSWORD = 'a-password-of-some-length';
const SECRET = 'a-secret-of-some-length';
const WITH_PASSWORD = ['--password', PASSWORD];

/** They respond with one word. */
const PROBES = ['GET /health', 'GET /livez', 'GET /readyz'];
/** The same files on every node of a release. */
const STATIC = /^GET \/(?:|console\/.*|favicon\.\w+|docs(?:\/.*)?|v1\/openapi\.json)$/;
const LOGIN_COMMANDS = ['auth', 'hello', 'kvorum.link', 'quit', 'reset'];

/** Bodies that are valid for the routes that validate before they authenticate. */
const BODIES: Record<string, object> = {
  '/v1/console/clients': { order: 'Newest', text: '' },
  '/v1/console/disconnect': { node: 'n1', id: 1 },
  '/v1/console/local': { args: ['INFO'] },
};

/** Makes the node write each route that it registers into the file. An RPC between members is a route too. */
function recordingRoutes(file: string): string[] {
  const source = `import { subscribe } from 'node:diagnostics_channel';
    import { appendFileSync } from 'node:fs';
    subscribe('fastify.initialization', ({ fastify }) => fastify.addHook('onRoute', ({ method, url }) => {
      for (const each of [method].flat()) appendFileSync(${JSON.stringify(file)}, each + ' ' + url + '\\n');
    }));`;
  return ['--import', `data:text/javascript,${encodeURIComponent(source)}`];
}

/** Returns the headers of another member, with everything but its credentials. */
async function headersOfMember(cluster: Cluster, to: NodeProcess): Promise<Record<string, string>> {
  const view = await (await cluster.request(to, 'GET /v1/cluster')).json();
  const { clusterId, node, configuration } = view as {
    clusterId: string;
    node: string;
    configuration: { voters: { id: string; url: string; incarnation: string }[] };
  };
  const { id, url, incarnation } = configuration.voters.find((voter) => voter.id !== node)!;
  const fields = {
    cluster: clusterId,
    group: 'main',
    node: id,
    incarnation,
    url,
    to: node,
    version: PROTOCOL_VERSION,
  };
  const claims = { ...fields, client: '127.0.0.1:1', settings: 'password=none', 'log-format': 13 };
  return Object.fromEntries(Object.entries(claims).map(([name, value]) => [`x-kvorum-${name}`, `${value}`]));
}

/** Returns the reply of a new connection that does not log in. */
async function anonymousReply(port: number, ca: string | undefined, args: Args): Promise<string> {
  const address = { host: '127.0.0.1', port };
  const socket = ca === undefined ? connect(address) : connectTls({ ...address, ca });
  socket.write(encode(args));
  let reply = '';
  for await (const chunk of socket) if (replyEnd((reply += String(chunk)), 0) >= 0) break;
  return reply;
}

function callOf(name: string, arity: number): string[] {
  const words = name.split('|');
  return [...words, ...Array.from({ length: Math.abs(arity) - words.length }, () => '1')];
}

describe.each([
  ['a password alone', () => emptyCluster(WITH_PASSWORD)],
  ['a password and a secret', () => emptyCluster([...WITH_PASSWORD, '--cluster-secret', SECRET])],
  ['TLS', () => emptyInstalled()],
])('with %s', (_, create) => {
  test('only probes, static files and logins respond without credentials', async () => {
    const cluster = create();
    const [node, other] = (await cluster.addPeers(2)) as [NodeProcess, NodeProcess];
    const [file, sentinelPort] = [join(cluster.root, 'routes'), await freePort()];
    node.nodeArgs = recordingRoutes(file);
    node.entry = [...node.entry, '--sentinel-port', `${sentinelPort}`];
    await cluster.launchAll([node, other]);
    await cluster.leader();
    await cluster.connected();
    const ca = node.credentials?.ca;

    const routes = readFileSync(file, 'utf8').trim().split('\n');
    expect(routes).toEqual(
      expect.arrayContaining([
        'POST /raft/v1/main/forward',
        'GET /metrics',
        'PUT /v1/kv/:key',
        'GET /upstash/*',
      ]),
    );
    const responding = new Set<string>();
    for (const headers of [{}, await headersOfMember(cluster, node)])
      for (const route of routes) {
        const [method = '', path = ''] = route.split(' ');
        const body = method === 'POST' ? (BODIES[path] ?? {}) : undefined;
        const line = `${method} ${path.replaceAll(/:\w+|\*/g, 'control')}`;
        const response = await request({ httpPort: node.httpPort }, line, body, { ca, headers });
        const text = await response.text();
        expect(text, route).not.toContain(headers['x-kvorum-cluster' as keyof typeof headers] ?? '\0');
        if (PROBES.includes(route)) expect(text).toMatch(/^(?:ok|degraded|unavailable)\n$/);
        if (response.status !== 401 && response.status !== 403) responding.add(route.replace('HEAD', 'GET'));
      }
    expect([...responding].filter((route) => !STATIC.test(route)).sort()).toEqual(PROBES);

    const commands = catalogue.all.filter(({ subcommands }) => subcommands.length === 0);
    for (const [port, table, open] of [
      [node.port, commands.map(({ spec }) => [spec.name, spec] as const), LOGIN_COMMANDS],
      [sentinelPort, [...SENTINEL_COMMANDS], ['auth', 'hello', 'quit']],
    ] as const) {
      const replying: string[] = [];
      for (const [name, { arity }] of table)
        if (
          !/^-(?:NOAUTH|EXECABORT .*NOAUTH|ERR unknown)/.test(
            await anonymousReply(port, ca, name === 'hello' ? [name, '9'] : callOf(name, arity)),
          )
        )
          replying.push(name);
      expect(replying.sort()).toEqual(open);
    }
  });
});

/** Resolves to the cluster's reply when every node has the write. */
async function expectReplication(cluster: Cluster, password: string): Promise<void> {
  await cluster.connected();
  const client = await connectTo(await cluster.leader());
  const replicas = cluster.running.length - 1;
  const replies = await client.send([
    ['AUTH', password],
    ['SET', 'a', '1'],
    ['WAIT', `${replicas}`, '20000'],
  ]);
  expect(replies.at(-1)).toBe(replicas);
}

describe('without a cluster secret', () => {
  test('a node joins, and an operator manages the cluster, only with the password of an administrator', async () => {
    const cluster = emptyCluster();
    const first = await cluster.add('n1', WITH_PASSWORD);
    await cluster.launch(first);
    const outsider = await cluster.add('outsider', ['--join', urlOf(first)]);
    await expect(cluster.launch(outsider)).rejects.toThrow(
      'needs the password of a user with all permissions',
    );
    await cluster.discard(outsider);
    const second = await cluster.join('n2', first, WITH_PASSWORD);
    await expectReplication(cluster, PASSWORD);

    const client = await connectTo(await cluster.leader());
    await client.send([
      ['AUTH', PASSWORD],
      ['ACL', 'SETUSER', 'shop', 'on', '>its-own', '~cart:*', '+@all'],
    ]);
    const [url, asShop] = [
      ['--url', urlOf(second)],
      ['--user', 'shop', '--password', 'its-own'],
    ];
    expect((await tryKvorum('status', ...url)).output).toContain('pass --password or --cluster-secret');
    expect((await tryKvorum('cluster', 'remove', 'n1', ...url, ...asShop)).output).toContain(
      'needs a user with all permissions',
    );
    expect(await kvorum('status', ...url, ...asShop)).toMatch(/n1 +leader/);
    await until('n2 to vote', async () => (await cluster.status(second))?.role === 'follower');
    await kvorum('cluster', 'transfer', 'n2', ...url, ...WITH_PASSWORD);
    expect(await cluster.leader()).toBe(second);
  });

  test('a node joins a leader whose address has changed, and whose user default is off', async () => {
    const cluster = await startProcessCluster(1, WITH_PASSWORD);
    const first = await cluster.leader();
    const client = await connectTo(first);
    await client.send([
      ['AUTH', PASSWORD],
      ['ACL', 'SETUSER', 'default', 'off'],
    ]);
    await cluster.kill(first);
    Object.assign(first, { httpPort: await freePort() });
    cluster.spawn(first);
    const second = await cluster.add('n2', ['--join', urlOf(first)]);
    cluster.spawn(second);
    await until('n2 to be ready', () => isReady(second));
    await cluster.killAll();
  });

  test.each([[[]], [WITH_PASSWORD]])(
    'the id of the cluster opens nothing on a single node with %j',
    async (args) => {
      const cluster = await startProcessCluster(1, args);
      const node = await cluster.leader();
      const headers = { 'x-kvorum-cluster': (await cluster.status(node))!.clusterId };
      await call(node, 'CONFIG', 'SET', 'requirepass', (cluster.password = PASSWORD));
      expect((await request(node, 'GET /v1/digest', undefined, { headers })).status).toBe(401);
    },
  );

  test('an empty variable starts no node without a password', async () => {
    const cluster = emptyCluster();
    const node = Object.assign(await cluster.add('n1'), { env: { KVORUM_PASSWORD: '' } });
    await expect(cluster.launch(node)).rejects.toThrow('KVORUM_PASSWORD is empty');
    await cluster.discard(node);
  });

  test('a password that is set by a command closes the HTTP port, and a node that was down returns', async () => {
    const cluster = await startProcessCluster(3);
    const down = await cluster.follower();
    await cluster.kill(down);
    const leader = await cluster.leader();
    expect(await call(leader, 'CONFIG', 'SET', 'requirepass', PASSWORD)).toBe('OK');
    cluster.password = PASSWORD;
    for (const line of ['GET /metrics', 'POST /v1/cluster/transfer', 'GET /raft/v1/main/stream/control'])
      expect((await request(leader, line)).status, line).toBe(401);
    await cluster.launch(down);
    await expectReplication(cluster, PASSWORD);
    await cluster.join('n4', down, WITH_PASSWORD);
    await expectReplication(cluster, PASSWORD);
    const { output } = await tryKvorum('doctor', '--url', urlOf(leader), ...WITH_PASSWORD);
    expect(output).toContain("the nodes recognize each other by the cluster's id");
  });

  test('the nodes get a password one at a time, and keep working when it is revoked', async () => {
    const cluster = await startProcessCluster(2);
    for (const node of cluster.nodes) {
      node.entry = [...node.entry, ...WITH_PASSWORD];
      await cluster.restart(node, 'SIGTERM');
      await cluster.connected();
    }
    const client = await connectTo(await cluster.leader());
    await client.send([
      ['AUTH', PASSWORD],
      ['ACL', 'SETUSER', 'default', 'resetpass', '>next'],
    ]);
    for (const node of cluster.nodes)
      expect((await cluster.request(node, 'POST /v1/cluster/transfer', {})).status).toBe(401);
    cluster.password = 'next';
    await cluster.restart(await cluster.follower());
    await expectReplication(cluster, 'next');
  });
});

test('a web page with a domain name gets nothing for a published secret, or as a user with nopass', async () => {
  const cluster = await startProcessCluster(1, [
    '--password',
    'kvorum-dev',
    '--cluster-secret',
    'kvorum-dev-cluster',
  ]);
  const node = await cluster.leader();
  const rules = ['on', '~*', '+@all'];
  await (await connectTo(node)).send([
    ['AUTH', 'kvorum-dev'],
    ['ACL', 'SETUSER', 'guest', 'nopass', ...rules],
    ['ACL', 'SETUSER', 'ann', '>own', ...rules],
  ]);
  const statusFrom = (host: string, path: string, authorization: string): Promise<number | undefined> =>
    new Promise((resolve) => {
      const headers = { host, authorization, 'accept-language': 'en' };
      get({ host: '127.0.0.1', port: node.httpPort, path, headers }, (response) =>
        resolve(response.resume().statusCode),
      );
    });
  for (const [path, authorization, status] of [
    ['/v1/kv', 'Bearer kvorum-dev', 403],
    ['/v1/snapshot', 'Bearer kvorum-dev-cluster', 403],
    ['/v1/kv', `Basic ${btoa('guest:')}`, 403],
    ['/v1/kv', `Basic ${btoa('ann:own')}`, 200],
  ] as const)
    expect([
      await statusFrom('page.example', path, authorization),
      await statusFrom('localhost', path, authorization),
    ]).toEqual([status, 200]);
});

test('an operator sees and closes the connections that have used a password, on every port', async () => {
  const sentinelPort = await freePort();
  const cluster = await startProcessCluster(1, [
    ...WITH_PASSWORD,
    '--cluster-secret',
    SECRET,
    '--sentinel-port',
    `${sentinelPort}`,
  ]);
  const node = await cluster.leader();
  const [admin, old, renewed] = [await connectTo(node), await connectTo(node), await connectTo(node)];
  const sentinel = await connectTo({ port: sentinelPort });
  await admin.send([
    ['AUTH', PASSWORD],
    ['ACL', 'SETUSER', 'shop', 'on', '>old', '>new', '~*', '+@all'],
  ]);
  await old.send([
    ['AUTH', 'shop', 'old'],
    ['CLIENT', 'SETNAME', 'cart'],
  ]);
  await renewed.call('AUTH', 'shop', 'new');
  await sentinel.call('AUTH', 'shop', 'old');
  const watcher = await request(node, 'GET /v1/watch?prefix=a', undefined, {
    headers: { authorization: `Basic ${btoa('shop:old')}` },
  });
  const watched = watcher.text().catch(() => 'closed');

  const login = { user: 'shop', credential: createHash('sha256').update('old').digest('hex') };
  const loginsAfter = async (close: object[]): Promise<LoginsResponse['logins']> =>
    (await jsonOf<LoginsResponse>(cluster.request(node, 'POST /v1/cluster/logins', { close })))!.logins;
  const examples = ['(cart)', '(Sentinel)', '(HTTP)'].map((label) => expect.stringContaining(label));
  expect(await loginsAfter([])).toContainEqual({ ...login, count: 3, examples });

  await admin.call('ACL', 'SETUSER', 'shop', '<old');
  expect(await loginsAfter([login])).not.toContainEqual(expect.objectContaining(login));
  expect(await watched).toBe('closed');
  await until('the connections to close', () => old.closed && sentinel.closed);
  expect(await renewed.call('PING')).toBe('PONG');
});

test('ACL SETUSER leaves the connections of a removed password open, as in Redis', async () => {
  const node = await (await startProcessCluster(1)).leader();
  const client = await connectTo(node);
  await client.send([
    ['ACL', 'SETUSER', 'shop', 'on', '>old', '~*', '+@all'],
    ['AUTH', 'shop', 'old'],
  ]);
  expect(await call(node, 'ACL', 'SETUSER', 'shop', 'resetpass', '>new')).toBe('OK');
  expect(await client.call('SET', 'a', '1')).toBe('OK');
});
