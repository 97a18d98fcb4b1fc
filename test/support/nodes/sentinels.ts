/** Nodes with Sentinel ports. */
import { freePort } from '../ports.ts';
import { emptyCluster } from '../resources.ts';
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
export async function startWithSentinels(size: number, args: readonly string[] = []): Promise<Cluster> {
  const cluster = emptyCluster(args);
  for (const node of await cluster.addPeers(size)) await addSentinel(node);
  await cluster.launchAll();
  await cluster.leader();
  await cluster.connected();
  return cluster;
}
