/** Valkey GLIDE's standalone client, which connects only to a node that reports itself as the primary. */
import { GlideClient } from '@valkey/valkey-glide';
import { expect, onTestFinished, test } from 'vitest';
import type { Cluster, NodeProcess } from '../../support/nodes/cluster.ts';
import { startInstalledWithSentinels } from '../../support/nodes/sentinels.ts';
import { REDIRECTING } from '../../support/nodes/installed.ts';
import { startInstalled } from '../../support/resources.ts';
import { until } from '../../support/wait.ts';

async function glideOf(...nodes: readonly NodeProcess[]): Promise<GlideClient> {
  const { ca, password } = nodes[0]!.credentials!;
  const client = await GlideClient.createClient({
    addresses: nodes.map(({ port }) => ({ host: '127.0.0.1', port })),
    useTLS: true,
    credentials: { password },
    requestTimeout: 30_000,
    advancedConfiguration: { connectionTimeout: 30_000, tlsAdvancedConfiguration: { rootCertificates: ca } },
  });
  onTestFinished(() => client.close());
  return client;
}

test.for<[string, () => Promise<Cluster>]>([
  ['the generated settings', () => startInstalled()],
  ['a Sentinel port as well', () => startInstalledWithSentinels()],
])('with %s, it works at every node, also after the leader is killed', async ([, start]) => {
  const cluster = await start();
  const clients = new Map<NodeProcess, GlideClient>();
  for (const node of cluster.nodes) clients.set(node, await glideOf(node));
  for (const [{ id }, client] of clients) await client.sadd('nodes', [id]);

  await cluster.kill(await cluster.leader());
  for (const node of cluster.running) {
    const client = clients.get(node)!;
    await until('a write', () => client.set(node.id, 'written').then(Boolean, () => false));
    expect(await client.get(node.id)).toBe('written');
    expect(await client.smembers('nodes')).toEqual(new Set(['n1', 'n2', 'n3']));
  }
});

test('with --sentinel-port alone, it finds the one primary among the addresses of all nodes', async () => {
  const client = await glideOf(...(await startInstalledWithSentinels(REDIRECTING)).nodes);
  expect(await client.set('a', '1')).toBe('OK');
  expect(await client.info()).toContain('raft_role:leader');
});
