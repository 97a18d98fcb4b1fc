/** The test that every client library must pass: the leader is killed while the library is in use. */
import { expect } from 'vitest';
import type { Cluster } from '../../support/nodes/cluster.ts';

export interface Counter {
  incr(key: string): Promise<number>;
  get(key: string): Promise<string | null>;
}

/**
 * Increments a counter through a client until 200 increments are acknowledged, while the leader is killed and
 * restarted. Every acknowledged increment must be counted. Failed ones have an unknown outcome, so they may
 * be counted. A client that automatically retries requests without a reply may count twice.
 */
export async function countThroughFailover(
  cluster: Cluster,
  client: Counter,
  { retries }: { readonly retries: boolean },
): Promise<void> {
  const outcomes = { acknowledged: 0, failed: 0 };
  const count = async (upTo: number): Promise<void> => {
    while (outcomes.acknowledged < upTo)
      await client.incr('visits').then(
        () => (outcomes.acknowledged += 1),
        () => (outcomes.failed += 1),
      );
  };
  await count(50);
  const killed = await cluster.leader();
  await Promise.all([cluster.kill(killed), count(150)]);
  await cluster.launch(killed);
  await count(200);
  const counted = Number(await client.get('visits'));
  expect(counted).toBeGreaterThanOrEqual(outcomes.acknowledged);
  if (!retries) expect(counted).toBeLessThanOrEqual(outcomes.acknowledged + outcomes.failed);
}
