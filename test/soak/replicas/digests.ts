/** Compares the nodes' digests at the same index, and finds the keys that differ. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, NodeProcess } from '../../support/nodes/cluster.ts';
import { RespClient } from '../../support/resp-client.ts';

/** Timeout for the nodes of an idle cluster to reach the same index, in ms. */
const CONVERGENCE_TIMEOUT_MS = 60_000;
const DIGEST_TIMEOUT_MS = 10_000;
const POLL_MS = 50;

/** The nodes' digests at an index where they differ. */
export interface Difference {
  readonly index: number;
  readonly digests: ReadonlyMap<string, string>;
}

/**
 * Waits until all nodes reach the same index, and compares them there. Resolves to that index, or to the
 * first difference found. Keys expire meanwhile, which increases the index.
 */
export async function compare(
  cluster: Cluster,
  nodes: readonly NodeProcess[],
  timeoutMs: number = CONVERGENCE_TIMEOUT_MS,
): Promise<number | Difference> {
  const seen = new Map<number, Map<string, string>>();
  const deadline = performance.now() + timeoutMs;
  while (performance.now() < deadline) {
    const holdings = await Promise.all(nodes.map((node) => cluster.digest(node, DIGEST_TIMEOUT_MS)));
    for (const [at, { id }] of nodes.entries()) {
      const holding = holdings[at];
      if (holding === null || holding === undefined) continue;
      const digests = seen.get(holding.index) ?? new Map<string, string>();
      seen.set(holding.index, digests.set(id, holding.digest));
      if (new Set(digests.values()).size > 1) return { index: holding.index, digests };
      if (digests.size === nodes.length) return holding.index;
    }
    await sleep(POLL_MS);
  }
  const indexes = [...seen].map(([index, digests]) => `${index} (${[...digests.keys()].join(' ')})`);
  throw new Error(`the nodes did not reach the same index within ${timeoutMs} ms: ${indexes.join(', ')}`);
}

/** Returns one line for each key or other part of the state that differs between the nodes. */
export async function differences(nodes: readonly NodeProcess[]): Promise<string[]> {
  const clients = await Promise.all(nodes.map((node) => RespClient.connect(node)));
  const ask = async (...args: readonly string[]): Promise<string[]> =>
    Promise.all(clients.map(async (client) => JSON.stringify(await client.call(...args))));
  try {
    await ask('READONLY');
    const keys = new Set((await ask('KEYS', '*')).flatMap((reply) => JSON.parse(reply) as string[]));
    const lines: string[] = [];
    const concerns = [
      ['FUNCTION', 'DUMP'],
      ['FUNCTION', 'LIST', 'WITHCODE'],
      ['ACL', 'LIST'],
      ['CONFIG', 'GET', 'maxmemory*', 'notify-*'],
    ];
    for (const args of [
      ...[...keys].flatMap((key) => [
        ['PEXPIRETIME', key],
        ['DUMP', key],
      ]),
      ...concerns,
    ]) {
      const replies = await ask(...args);
      if (new Set(replies).size === 1) continue;
      const each = replies.map((reply, at) => `  ${nodes[at]?.id}: ${reply.slice(0, 500)}`);
      lines.push([args.map((arg) => JSON.stringify(arg)).join(' '), ...each].join('\n'));
    }
    if (lines.length > 0) return lines;
    return ['no key differs; check key versions, session writes, cached scripts and other hidden state'];
  } finally {
    for (const client of clients) client.close();
  }
}
