/** Nodes with Sentinel ports. */
import { freePort } from '../ports.ts';
import { emptyCluster, emptyInstalled } from '../resources.ts';
import type { Address } from '../resp-client.ts';
import type { Cluster, NodeProcess } from './cluster.ts';

/** Gives the node a Sentinel port from its next start on. */
export async function addSentinel(node: NodeProcess): Promise<void> {
  node.entry = [...node.entry, '--sentinel-port', `${await freePort()}`];
}

export function sentinelOf({ entry }: NodeProcess): Address & { readonly host: string } {
  return { host: '127.0.0.1', port: Number(entry[entry.indexOf('--sentinel-port') + 1]) };
}

/** Starts a cluster for this test in which every node has a Sentinel port. */
export function startWithSentinels(size: number, args: readonly string[] = []): Promise<Cluster> {
  return bootstrapWithSentinels(emptyCluster(args), size);
}

/** Like {@link startWithSentinels}, from the files of `kvorum init`. */
export function startInstalledWithSentinels(args?: readonly string[]): Promise<Cluster> {
  return bootstrapWithSentinels(emptyInstalled(args), 3);
}

async function bootstrapWithSentinels(cluster: Cluster, size: number): Promise<Cluster> {
  for (const node of await cluster.addPeers(size)) await addSentinel(node);
  await cluster.launchAll();
  await cluster.leader();
  await cluster.connected();
  return cluster;
}
