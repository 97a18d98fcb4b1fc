/** Helpers for the backup tests. Everything that they start is stopped when the test finishes. */
import { type Cluster, type NodeProcess, urlOf } from './nodes/cluster.ts';
import { Sharded } from './nodes/sharded.ts';
import { kvorum } from './processes.ts';
import { emptyCluster, startProcessCluster } from './resources.ts';
import { until, waitFor } from './wait.ts';

/** Starts a cluster with `--proxy`, so that every node accepts every request. */
export function started(size: number, args: readonly string[] = []): Promise<Cluster> {
  return startProcessCluster(size, ['--proxy', ...args]);
}

/** Returns the flags that make `kvorum restore` create this node's data directory. */
export function into(node: NodeProcess): string[] {
  return ['--id', node.id, '--data-dir', node.directory, '--http-url', urlOf(node)];
}

/** Runs `kvorum restore`, and starts the node. */
export async function restored(...args: readonly string[]): Promise<{ cluster: Cluster; node: NodeProcess }> {
  const cluster = emptyCluster(['--proxy']);
  const node = await cluster.add('n1');
  await kvorum('restore', ...args, ...into(node));
  await cluster.launch(node);
  return { cluster, node };
}

/** Waits until the archive has all writes up to now. Resolves to the node that writes it. */
export function archived(cluster: Cluster): Promise<NodeProcess> {
  const now = Date.now();
  return waitFor('the archive to catch up', async () => {
    const all = await Promise.all(cluster.running.map(async (node) => (await cluster.status(node))?.backup));
    return cluster.running.find(({ id }, at) => all[at]?.writer === id && (all[at].lastArchiveAt ?? 0) > now);
  });
}

/** Runs `kvorum restore --shard` for each shard, starts one node of each, and waits until all serve keys. */
export async function restoredShards(names: readonly string[], ...args: readonly string[]): Promise<Sharded> {
  const clusters = names.map(() => emptyCluster(['--proxy']));
  const nodes = await Promise.all(clusters.map((cluster) => cluster.add('n1')));
  const mainUrl = ['--main-url', urlOf(nodes[0]!)];
  await Promise.all(
    nodes.map(async (node, at) => {
      await kvorum('restore', ...args, '--shard', names[at]!, ...mainUrl, ...into(node));
      await clusters[at]!.launch(node);
    }),
  );
  const sharded = new Sharded(...clusters);
  await until('the restored shards to connect', async () => {
    const status = await sharded.status().catch(() => null);
    return status?.shards.every(({ state }) => state === 'ok') === true;
  });
  return sharded;
}
