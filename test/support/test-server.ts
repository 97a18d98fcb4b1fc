/** `kvorum/testing` from the build, which starts much faster than the sources. */
import { dirname } from 'node:path';
import { afterAll, beforeAll, beforeEach } from 'vitest';
import type * as source from '../../src/test-server/index.ts';
import { registerLog } from './node-logs.ts';
import { jsonOf } from './nodes/cluster.ts';
import { compareDigests, type Digest } from './nodes/digests.ts';

export const TEST_SERVER: string = new URL('../../dist/test-server/index.js', import.meta.url).href;

const built = (await import(TEST_SERVER)) as typeof source;
export const startServer: typeof source.startServer = built.startServer;
export const startCluster: typeof source.startCluster = built.startCluster;

/**
 * Shares a cluster between the tests of the current file or `describe`, and resets it before each. Prints the
 * logs when a test fails, and compares the data of the nodes at the end.
 */
export function sharedCluster(options?: source.ClusterOptions): () => source.TestCluster {
  let cluster: source.TestCluster;
  beforeAll(async () => {
    cluster = await startCluster(options);
    for (const node of cluster.nodes) registerLog(node.id, () => node.log);
  });
  beforeEach(() => cluster.reset());
  afterAll(async () => {
    await using started = cluster;
    await compareDigests((timeoutMs) => started?.nodes.map((node) => digestOf(node, timeoutMs)) ?? []);
  });
  return () => cluster;
}

function digestOf({ httpUrl }: source.TestNode, timeoutMs: number): Promise<Digest | null> {
  return jsonOf(fetch(`${httpUrl}/v1/digest`, { signal: AbortSignal.timeout(timeoutMs) }));
}

export async function followerOf(cluster: source.TestCluster): Promise<source.TestNode> {
  const leader = await cluster.leader();
  return cluster.nodes.find((node) => node !== leader)!;
}

/** Returns the directory that contains the data of all nodes. */
export function directoryOf({ log }: Pick<source.TestNode, 'log'>): string {
  return dirname(/data in (.+?), fsync/.exec(log)![1]!);
}
