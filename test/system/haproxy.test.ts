/** Standalone clients behind deploy/haproxy/haproxy.cfg, in which only the addresses are replaced. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import { describe, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { type Cluster, isReady, type NodeProcess } from '../integration/cluster.ts';
import { hasTool } from '../integration/tools.ts';
import { freePort } from '../support/ports.ts';
import { Program } from '../support/processes.ts';
import { folder, ioredisOf, RECONNECTING, stopAfterTest, suiteCluster } from '../support/resources.ts';
import { RespClient } from '../support/resp-client.ts';
import { until } from '../support/wait.ts';

const CONFIG = readFileSync('deploy/haproxy/haproxy.cfg', 'utf8');

async function startHaproxy({ nodes }: Cluster) {
  const [port, httpPort] = [await freePort(), await freePort()];
  const file = join(folder(), 'haproxy.cfg');
  let text = CONFIG.replace(':6379', `127.0.0.1:${port}`).replace(':7379', `127.0.0.1:${httpPort}`);
  for (const node of nodes)
    text = text
      .replaceAll(`${node.id}:6380`, `127.0.0.1:${node.port}`)
      .replaceAll(`${node.id}:7380`, `127.0.0.1:${node.httpPort}`);
  writeFileSync(file, text);
  const program = stopAfterTest(new Program('haproxy', ['-db', '-f', file]));
  await until('HAProxy to listen', async () => {
    expect(program.child.exitCode, program.err).toBeNull();
    const client = await RespClient.connect({ port }).catch(() => null);
    client?.close();
    return client !== null;
  });
  return { port, httpPort, program };
}

describe.runIf(hasTool('haproxy'))('the shipped HAProxy configuration', () => {
  const cluster = suiteCluster(3, ['--standalone']);

  test.each(['SIGKILL', 'SIGSTOP'] as const)(
    'moves the clients of a leader that gets %s to other nodes, and no write is lost',
    async (signal) => {
      for (const node of cluster.nodes) await until('readiness', () => isReady(node));
      const haproxy = await startHaproxy(cluster);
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
