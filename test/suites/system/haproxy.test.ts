/** Standalone clients behind deploy/haproxy/haproxy.cfg, in which only the addresses are replaced. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createConnection } from 'node:net';
import type { Redis } from 'ioredis';
import { describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { isReady, type NodeProcess } from '../../support/nodes/cluster.ts';
import { HAPROXY_CONFIG, startHaproxy } from '../../support/nodes/haproxy.ts';
import { hasTool } from '../../support/tools.ts';
import { emptyCluster, folder, ioredisOf, RECONNECTING, suiteCluster } from '../../support/resources.ts';
import { RespClient, send } from '../../support/resp-client.ts';
import { until } from '../../support/wait.ts';
import { AS_CA, AS_NODE, flagsFor, issue, saved } from './tls/certificates.ts';
import { http, resp } from './tls/wire.ts';

/** Starts a DNS server that resolves every name to 127.0.0.1 and ::1. Resolves to its port. */
async function startNameServer(): Promise<number> {
  const socket = createSocket('udp4');
  onTestFinished(() => void socket.close());
  socket.on('message', (query, { port, address }) => {
    const lookup = query.subarray(12, query.indexOf(0, 12) + 5);
    const type = lookup.readUInt16BE(lookup.length - 4);
    const data = type === 1 ? [127, 0, 0, 1] : [...Array<number>(15).fill(0), 1];
    const header = [...query.subarray(0, 2), 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
    const record = [0xc0, 12, 0, type, 0, 1, 0, 0, 0, 1, 0, data.length, ...data];
    socket.send(Buffer.from([...header, ...lookup, ...record]), port, address);
  });
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  return socket.address().port;
}

const hasHaproxy = hasTool('haproxy');

test.runIf(hasHaproxy && hasTool('openssl'))(
  'HAProxy reaches a node with TLS and passwords by a name that also has an IPv6 address',
  async () => {
    const root = folder();
    const ca = issue(root, null, 'ca', AS_CA);
    const trust = { ca: ca.cert };
    const files = saved(root, { ...trust, ...issue(root, ca, 'node', AS_NODE) });
    const cluster = emptyCluster([...flagsFor(files), '--password', 'word', '--cluster-secret', 'secret']);
    cluster.ca = ca.cert;
    await cluster.bootstrap(1);
    // The addition is that of docs/operations/load-balancers.md.
    const config = HAPROXY_CONFIG.replace(
      'default-server check',
      `$& check-ssl verify required ca-file ${files}/ca`,
    )
      .replace('parse-resolv-conf', `nameserver test 127.0.0.1:${await startNameServer()}`)
      .replace('option httpchk', 'option log-health-checks\n  $&');
    await using haproxy = await startHaproxy(cluster, config, 'node.test');
    const { port, httpPort, program } = haproxy;
    await program.prints('Health check for server http/n1');
    expect(program.out + program.err).toMatch(/succeeded.*code: 200/);
    expect(await resp(port, trust, 'AUTH word', 'INCR a')).toBe('+OK\r\n:1');
    expect(await http(`https://127.0.0.1:${httpPort}/readyz`, trust)).toMatchObject({ status: 200 });
  },
);

describe.runIf(hasHaproxy)('the shipped HAProxy configuration', () => {
  const cluster = suiteCluster(3, ['--cluster-enabled', 'no']);

  test.each(['destroy', 'resetAndDestroy'] as const)(
    "closes the node's connection when a waiting client calls %s()",
    async (leave) => {
      for (const node of cluster.nodes) await until('readiness', () => isReady(node));
      // Without this timeout, only the end of the client's connection can close that of the node.
      await using haproxy = await startHaproxy(cluster, HAPROXY_CONFIG.replace(/timeout client-fin.*/, ''));
      const listClients = async () =>
        JSON.stringify(await Promise.all(cluster.nodes.map((node) => send(node, ['CLIENT', 'LIST']))));
      const socket = createConnection(haproxy.port, '127.0.0.1').resume();
      socket.write('BLPOP nothing 0\r\n');
      await until('the client to block', async () => (await listClients()).includes('cmd=blpop'));
      socket[leave]();
      await until('the node to lose the client', async () => !(await listClients()).includes('cmd=blpop'));
    },
  );

  test('closes the connections of the old process after a reload, because it checks no nodes', async () => {
    await using haproxy = await startHaproxy(cluster);
    const client = await RespClient.connect({ port: haproxy.port });
    await client.send([['PING']]);
    // A reload sends this signal to the old process.
    haproxy.program.child.kill('SIGUSR1');
    await until('the connection to close', () => client.closed);
    const { out, err } = await haproxy.program.ended;
    expect(out + err).toContain('hard-stop');
  });

  test.each(['SIGKILL', 'SIGSTOP'] as const)(
    'moves the clients of a leader that gets %s to other nodes, and no write is lost',
    async (signal) => {
      for (const node of cluster.nodes) await until('readiness', () => isReady(node));
      await using haproxy = await startHaproxy(cluster);
      const leader = await cluster.leader();
      const isAt = async (client: Redis, { port }: NodeProcess): Promise<boolean> =>
        (await client.info('server')).includes(`tcp_port:${port}\r`);
      const clientAt = async (node: NodeProcess): Promise<Redis> => {
        for (;;) {
          const client = ioredisOf(haproxy, RECONNECTING);
          if (await isAt(client, node)) return client;
        }
      };
      const writers: Redis[] = [];
      for (const node of cluster.nodes) writers.push(await clientAt(node));
      const [subscriber, idle] = [await clientAt(leader), await clientAt(await cluster.follower())];
      const idleId = await idle.client('ID');
      const messages: string[] = [];
      await subscriber.on('message', (_, message) => messages.push(message)).subscribe('news');

      const acknowledged: string[] = [];
      const write = async (client: Redis, prefix: string): Promise<void> => {
        for (let at = 0; at < 100; at += 1) {
          await client.set(`${prefix}:${at}`, 'kept');
          if (acknowledged.push(`${prefix}:${at}`) === 50) leader.process!.kill(signal);
        }
      };
      await Promise.all(writers.map((client, at) => write(client, `${signal}:${at}`)));
      await haproxy.program.prints(`redis/${leader.id} is DOWN`);
      await until('a message', async () => (await idle.publish('news', 'hello')) >= 0 && messages.length > 0);
      expect(await idle.client('ID')).toBe(idleId);
      await using kv = await connect(`http://127.0.0.1:${haproxy.httpPort}`);
      expect(await kv.execute(['EXISTS', ...acknowledged])).toBe(300);

      await cluster.restart(leader);
      await haproxy.program.prints(`redis/${leader.id} is UP`);
      expect(await (await clientAt(leader)).get(`${signal}:0:99`)).toBe('kept');
    },
  );
});
