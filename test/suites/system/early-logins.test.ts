/** Whom a node serves before it knows its users. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { NodeProcess } from '../../support/nodes/cluster.ts';
import { emptyCluster, folder, startProcessCluster } from '../../support/resources.ts';
import { call } from '../../support/resp-client.ts';
import { waitFor } from '../../support/wait.ts';

function firstPing(node: NodeProcess): Promise<string> {
  return waitFor('a reply', () => call<string>(node, 'PING').catch(() => null));
}

test('the nodes of a new cluster whose file turns off the default user never reply without a login', async () => {
  const file = join(folder(), 'kvorum.conf');
  writeFileSync(file, 'user default off\nuser app on >word ~* +@all\n');
  const cluster = emptyCluster(['--config', file]);
  await cluster.addPeers(2);
  for (const node of cluster.nodes) cluster.spawn(node);
  for (const reply of await Promise.all(cluster.nodes.map(firstPing)))
    expect(reply).toMatch(/^-(NOAUTH|LOADING|CLUSTERDOWN) /);
});

test('a node whose file needs no login replies to PING when it restarts without a majority', async () => {
  const cluster = await startProcessCluster(2);
  await cluster.killAll();
  cluster.spawn(cluster.nodes[0]!);
  expect(await firstPing(cluster.nodes[0]!)).toBe('PONG');
  await cluster.killAll();
});
