/** Rotates the cluster secret while clients use the cluster. */
import { expect, test } from 'vitest';
import { type NodeProcess, request } from '../../support/nodes/cluster.ts';
import { Workload } from '../../support/nodes/workload.ts';
import { emptyCluster } from '../../support/resources.ts';

test('the cluster secret can be rotated one node at a time without isolating any node', async () => {
  const cluster = emptyCluster();
  const nodes = await cluster.addPeers(3);
  for (const node of nodes) node.entry = [...node.entry, '--cluster-secret', 'old'];
  await cluster.launchAll();
  await cluster.connected();
  const workload = Workload.start({ addresses: () => nodes, operationsPerSecond: 300 });
  for (const secret of ['old new', 'new']) {
    for (const node of nodes) {
      node.entry = ['--cluster-secret', secret];
      await cluster.restart(node, 'SIGTERM');
      await cluster.connected();
      await workload.progress(50);
    }
  }
  console.log(`cluster secret changed under load: ${await workload.verify()}`);

  const digest = async (node: NodeProcess, secret: string): Promise<number> =>
    (await request(node, 'GET /v1/digest', undefined, { secret })).status;
  for (const node of nodes)
    expect([await digest(node, 'old'), await digest(node, 'new')]).toEqual([401, 200]);
});
