/** The gateway's listeners, certificates and memory. */
import { once } from 'node:events';
import { copyFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { expect, test } from 'vitest';
import { flagsForMemoryLimit } from '../../support/memory-cgroup.ts';
import { GatewayProcess } from '../../support/nodes/gateway.ts';
import { kvorum, startKvorum, tryKvorum } from '../../support/processes.ts';
import {
  disconnectAfterTest,
  emptyCluster,
  folder,
  stopAfterTest,
  suiteInstalled,
} from '../../support/resources.ts';
import { call, encode } from '../../support/resp-client.ts';
import { startCluster } from '../../support/test-server.ts';
import { until } from '../../support/wait.ts';

const MiB = 2 ** 20;
const cluster = suiteInstalled([], 1);
const ca = () => cluster.file('operator', 'ca.crt');
const url = () => `127.0.0.1:${cluster.nodes[0]!.port}`;

async function otherCa() {
  const dir = join(folder(), 'cluster');
  await kvorum('init', '--dir', dir, '127.0.0.1');
  return join(dir, 'operator/ca.crt');
}

test('a wrong or missing CA is named', async () => {
  const wrong = await tryKvorum('gateway', '--url', url(), '--tls-ca', await otherCa());
  expect(wrong).toEqual({ code: 1, output: expect.stringMatching(/not signed by a trusted CA.*--tls-ca/) });
  const plain = await tryKvorum('gateway', '--url', url());
  expect(plain).toEqual({ code: 1, output: expect.stringMatching(/needs TLS.*--tls-ca/) });
});

test('a changed CA is used without a restart', async () => {
  const [file, node] = [await otherCa(), cluster.nodes[0]!];
  await cluster.kill(node, 'SIGTERM');
  await using gateway = await GatewayProcess.listen([node], ['--tls-ca', file]);
  await cluster.launch(node);
  await gateway.program.prints('not signed by a trusted CA');
  copyFileSync(ca(), file);
  await until('a ready gateway', async () => (await gateway.get('/readyz')).ok);
});

test('clients must log in, and can use TLS', async () => {
  const pair = [
    '--listen-cert',
    cluster.file('n1', 'node.crt'),
    '--listen-key',
    cluster.file('n1', 'node.key'),
  ];
  await using gateway = await GatewayProcess.start(cluster.nodes, ['--tls-ca', ca(), ...pair]);
  const { password, ca: trusted } = cluster.credentials;
  const client = disconnectAfterTest(
    new Redis({ host: '127.0.0.1', port: gateway.port, password, tls: { ca: trusted } }),
  );
  expect(await client.set('a', 'v'.repeat(5 * MiB))).toBe('OK');
  await client.call('RESET');
  await expect(client.get('a')).rejects.toThrow('NOAUTH');
});

test('a Unix socket is taken over from a killed gateway, but not from a running one', async () => {
  const path = join(folder(), 'redis.sock');
  const args = ['gateway', '--url', url(), '--tls-ca', ca(), '--socket', path];
  for (let start = 0; start < 2; start++) {
    const gateway = stopAfterTest(startKvorum(args));
    await gateway.prints('is listening');
    expect((await tryKvorum(...args)).output).toContain('choose another --socket');
    const client = new Redis({ path, password: cluster.credentials.password });
    expect(await client.ping()).toBe('PONG');
    client.disconnect();
    await gateway.stop();
  }
});

test('a client counts exactly while its leader is cut off from the other nodes', async () => {
  await using nodes = await startCluster();
  const client = disconnectAfterTest(new Redis((await nodes.gateway()).url, { maxRetriesPerRequest: 0 }));
  await client.set('n', 0);
  await nodes.isolate(await nodes.leader());
  expect(await client.incr('n')).toBe(1);
  await nodes.heal();
  expect(await client.incr('n')).toBe(2);
});

test('5,000 clients, a flood and one that never reads stay within the documented memory', async (context) => {
  const flags = flagsForMemoryLimit(768 * MiB);
  context.skip(flags.length === 0, 'this machine allows no cgroup');
  const nodeArgs = flagsForMemoryLimit(2048 * MiB);
  const nodes = emptyCluster(['--memory', '2gb']);
  const server = Object.assign(await nodes.add('n1'), { nodeArgs });
  await nodes.launch(server);
  await nodes.leader();
  await using gateway = await GatewayProcess.start([server], [], {
    env: { ...process.env, NODE_OPTIONS: flags.join(' ') },
  });
  await call(server, 'SET', 'long', 'v'.repeat(MiB));
  using sockets = new DisposableStack();
  const open = async () => {
    const socket = sockets.adopt(connect(gateway.port), (each) => each.destroy());
    await once(socket, 'connect');
    return socket;
  };
  (await open()).on('error', () => {}).write(encode(['GET', 'long']).repeat(100_000));
  const clients = [];
  for (let count = 0; count < 5000; count++) clients.push(await open());
  const request = Buffer.from(encode(['SET', 'flood', 'v'.repeat(10_000)]).repeat(10));
  await Promise.all(
    clients.map(async (socket) => {
      let replies = '';
      socket.write(request);
      for await (const bytes of socket.iterator({ destroyOnReturn: false }))
        if ((replies += bytes).split('\n').length > 10) break;
      expect(replies).toMatch(/^(?:\+OK\r\n|-BUSY .*\r\n){10}$/);
    }),
  );
  expect(gateway.program.child.exitCode ?? gateway.program.child.signalCode).toBeNull();
  expect(await call(server, 'PING')).toBe('PONG');
});
