/**
 * Checks what an application sees when its libraries time out and retry: see `checker.ts`. Each deployment
 * needs other flags on the nodes, and therefore has a run of its own. Partitions affect only the traffic
 * between nodes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import { isReady, urlOf } from '../../support/nodes/cluster.ts';
import { HAPROXY_CONFIG, startHaproxy } from '../../support/nodes/haproxy.ts';
import type { PlannedFault } from '../injector.ts';
import type { Soak, SoakWorkload } from '../run.ts';
import { freePort } from '../../support/ports.ts';
import { SoakError } from '../../support/soak.ts';
import { until } from '../../support/wait.ts';
import { Clients } from './clients.ts';
import { clusterRoute, plainRoute, REPLY_TIMEOUT_MS, type Route, sentinelRoute } from './routes.ts';

export const DEPLOYMENTS: readonly string[] = ['haproxy', 'sentinel', 'cluster'];

const WRITERS_PER_LIBRARY = 3;
/** Long enough for a client to time out, and to write newer values at another node. */
const HANG_MS_MIN = REPLY_TIMEOUT_MS + 3000;
const FAULT_MS_MIN = 1000;
/** Above the timeout of `connect()`, and below `UNSERVED_MS_MAX`: a frozen node cannot disconnect clients. */
const FAULT_MS_MAX = 12_000;

export async function applications(deployment: string, shards: number, size: number): Promise<SoakWorkload> {
  if (!DEPLOYMENTS.includes(deployment))
    throw new SoakError(`--through: '${deployment}' is not one of ${DEPLOYMENTS.join(', ')}`);
  const firstPort = await freePort(shards * size);
  const sentinelPortOf = (id: string): number => firstPort + Number(id.slice(1)) - 1;
  return {
    defaults: { faultMs: FAULT_MS_MAX },
    nodes: {
      clusters: shards,
      args: deployment === 'haproxy' ? ['--cluster-enabled', 'no'] : [],
      settings: (id) => (deployment === 'sentinel' ? { KVORUM_SENTINEL_PORT: `${sentinelPortOf(id)}` } : {}),
    },
    async run(soak) {
      const { all, clusters } = soak.machines;
      const [main, urls] = [clusters[0]!, all.map(urlOf).join()];
      if (shards > 1) await soak.injector.rebalance();
      for (const node of all) await until(`${node.id} to be ready`, () => isReady(node));
      if (deployment === 'cluster') return run(soak, clusterRoute(all.map(({ port }) => port)), urls, false);
      if (deployment === 'sentinel')
        return run(soak, sentinelRoute(main.nodes.map(({ id }) => sentinelPortOf(id))), urls, true);
      const config = shards > 1 ? HAPROXY_CONFIG.replace('/readyz', '$&?shard=main') : HAPROXY_CONFIG;
      await using haproxy = await startHaproxy(main, config);
      return await run(soak, plainRoute(haproxy.port), urlOf(haproxy), true);
    },
  };
}

async function run(soak: Soak, route: Route, urls: string, hasProxies: boolean): Promise<number> {
  await using control = await connect(soak.machines.all.map(urlOf).join());
  await using clients = new Clients(soak, control);
  const round = async ({ name, begin, end, random }: PlannedFault): Promise<void> => {
    await begin();
    await sleep(
      random.between(
        name === 'freeze' || name === 'hung-disk' ? HANG_MS_MIN : FAULT_MS_MIN,
        soak.options.faultMs,
      ),
    );
    // The end of the fault must not rescue the clients that a running node has stranded.
    if (name !== 'freeze') await clients.released();
    await end();
    await soak.pause(500, 3000);
    await clients.advance();
  };
  const runRounds = async (): Promise<number> => {
    for (let count = 0; count < WRITERS_PER_LIBRARY; count++) await clients.addWriters(route, urls);
    await addListeners(soak, clients, route, hasProxies);
    await clients.advance();
    await soak.inRounds(round);
    return clients.finish();
  };
  return await Promise.race([clients.violation, runRounds()]);
}

/** Besides those on the route, each node gets clients of its own, so that every fault affects some. */
async function addListeners(
  { machines }: Soak,
  clients: Clients,
  route: Route,
  hasProxies: boolean,
): Promise<void> {
  const direct = machines.all.map(({ id, port }) => [`@${id}`, plainRoute(port)] as const);
  for (const [node, each] of [['', route] as const, ...direct]) {
    const isDirect = each !== route;
    // A cluster client subscribes at any one node, and does not report when it loses that connection.
    if (hasProxies || isDirect) await clients.addSubscriber(`subscriber${node}`, each);
    if (!hasProxies && isDirect) continue;
    clients.addWorker(`worker${node}`, each);
    // A proxy of several shards rejects CLIENT TRACKING.
    if (!hasProxies || machines.clusters.length === 1) await clients.addCache(`cache${node}`, each);
  }
}
