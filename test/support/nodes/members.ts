/** Changes the membership of a cluster of processes, and waits for the result. */
import type { ClusterView } from '../../../src/server/engine/status-view.ts';
import { until } from '../wait.ts';
import { type Cluster, type HttpAddress, jsonOf, nodeIdOf, type NodeProcess, request } from './cluster.ts';

/** Requests a membership change from the leader's HTTP API, and retries until the change is done. */
export async function change(cluster: Cluster, line: string): Promise<void> {
  await until(line, async () => {
    const response = await cluster.request(await cluster.leader(), line, {}).catch(() => null);
    // Status 422 means that an earlier attempt made the change and its reply was lost.
    return response?.ok === true || response?.status === 422;
  });
}

/** Waits until exactly these nodes are the voters. */
export async function voters(
  cluster: { leader(): Promise<HttpAddress> },
  ids: readonly string[],
): Promise<void> {
  await until(`${ids.join(', ')} to be the voters`, async () => {
    const view = await jsonOf<ClusterView>(request(await cluster.leader(), 'GET /v1/cluster'));
    const now = view?.configuration.voters.map(({ id }) => nodeIdOf(id));
    return view?.changing === false && now?.sort().join() === ids.toSorted().join();
  });
}

/** Makes a node the leader, unless it is already. */
export async function transferTo(cluster: Cluster, to: NodeProcess): Promise<void> {
  await until(`${to.id} to lead`, async () => {
    const leader = await cluster.leader();
    if (leader !== to)
      await cluster.request(leader, 'POST /v1/cluster/transfer', { to: to.id }).catch(() => {});
    return leader === to;
  });
}
