/**
 * Three nodes with TLS behind HAProxy: kvorum from `kvorum init`, and Redis and etcd with its certificates.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createSecureContext } from 'node:tls';
import { HAPROXY_CONFIG, startHaproxy } from '../../test/support/nodes/haproxy.ts';
import { InstalledCluster } from '../../test/support/nodes/installed.ts';
import { run } from '../../test/support/processes.ts';
import { call } from '../../test/support/resp-client.ts';
import type { TlsLogin } from '../dial.ts';
import { connectEtcd } from '../etcd-load.ts';
import type { Connection } from '../load.ts';
import { programAt } from '../options.ts';
import { adopt, CLI, freshFolder, HOST, until } from '../processes.ts';
import { connectResp, fillResp } from '../resp-load.ts';
import {
  type Running,
  startEtcd,
  startReplicatedRedis,
  type TlsPaths,
  WAIT_FOR_A_MAJORITY,
} from '../systems.ts';
import type { Workload } from '../workloads.ts';

/** Until HAProxy has checked the nodes, it spreads connections over all of them. */
const FIRST_CHECKS_MS = 1000;

export type Route = 'gateway' | 'HAProxy' | 'leader' | 'follower';

export interface Deployment extends Pick<Running, 'fillKeys' | 'settle' | 'stop'> {
  /** The leader's comes first. */
  readonly pids: readonly (number | undefined)[];
  readonly haproxyPid: number | undefined;
  readonly gatewayPid?: number | undefined;
  /** Redis has no route through a follower, and only this build of kvorum has a gateway. */
  readonly ports: Readonly<Partial<Record<Route, number | undefined>>>;
  readonly connect: (port: number, workload: Workload, client: number) => Promise<Connection>;
}

export async function deployKvorum(program: string, readLease?: string): Promise<Deployment> {
  const cluster = await new InstalledCluster([], program).bootstrap();
  const children = cluster.nodes.flatMap((node) => node.process ?? []);
  adopt(children, cluster.root);
  const haproxy = await cluster.startHaproxy();
  const gateway = program === programAt(CLI) ? await cluster.startGateway() : undefined;
  if (gateway !== undefined) adopt([gateway.program.child], cluster.root);
  await sleep(FIRST_CHECKS_MS);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  if (readLease !== undefined && (await call(leader, 'CONFIG', 'SET', 'read-lease', readLease)) !== 'OK')
    throw new Error('the read lease was rejected');
  const { ca, password } = cluster.credentials;
  const login = { secureContext: createSecureContext({ ca }), password };
  return {
    pids: [leader, ...cluster.nodes.filter((node) => node !== leader)].map((node) => node.process?.pid),
    gatewayPid: gateway?.program.child.pid,
    haproxyPid: haproxy.program.child.pid,
    ports: { gateway: gateway?.port, HAProxy: haproxy.port, leader: leader.port, follower: follower.port },
    connect: (port, workload, client) =>
      connectResp(HOST, port, workload, client, [], port === gateway?.port ? { password } : login),
    fillKeys: (workload) => fillResp(HOST, leader.port, workload, login),
    async settle() {
      if ((await cluster.leader()) !== leader) throw new Error('the leader has changed; repeat the run');
      for (const node of cluster.nodes)
        await until('a snapshot ends', async () =>
          /aof_rewrite_in_progress:0/.exec(JSON.stringify(await call(node, 'INFO', 'persistence'))),
        );
    },
    async stop() {
      await haproxy[Symbol.asyncDispose]();
      await gateway?.[Symbol.asyncDispose]();
      await cluster.destroy();
    },
  };
}

export async function deployRedis(program: string): Promise<Deployment> {
  const { paths, login } = await createCertificates();
  const deployment = await behindHaproxy(await startReplicatedRedis(program, 0, paths));
  return {
    ...deployment,
    ports: { ...deployment.ports, follower: undefined },
    connect: (port, workload, client) =>
      connectResp(HOST, port, workload, client, workload.verb === 'GET' ? [] : WAIT_FOR_A_MAJORITY, login),
  };
}

export async function deployEtcd(): Promise<Deployment> {
  const { paths, login } = await createCertificates();
  return {
    ...(await behindHaproxy(await startEtcd(paths))),
    connect: (port, workload, client) => connectEtcd(HOST, port, workload, client, login),
  };
}

async function createCertificates(): Promise<{ paths: TlsPaths; login: TlsLogin }> {
  const folder = join(freshFolder('certificates'), 'cluster');
  await run(process.execPath, [CLI, 'init', '--dir', folder, 'n1', 'n2', 'n3']);
  const file = (name: string): string => join(folder, 'n1', name);
  const paths = { cert: file('node.crt'), key: file('node.key'), ca: file('ca.crt') };
  return { paths, login: { secureContext: createSecureContext({ ca: readFileSync(paths.ca) }) } };
}

/** HAProxy has kvorum's settings, but sends all connections to the leader without checking any node. */
async function behindHaproxy(running: Running): Promise<Omit<Deployment, 'connect'>> {
  const { leader, followers, fillKeys, settle } = running;
  const listener = `listen clients\n  bind :6379\n  server leader ${HOST}:${leader.tlsPort}\n`;
  const config = HAPROXY_CONFIG.replace(/^listen .*/ms, listener);
  const haproxy = await startHaproxy({ nodes: [], root: freshFolder('haproxy') }, config);
  return {
    pids: [leader, ...followers].map((server) => server.process.pid),
    haproxyPid: haproxy.program.child.pid,
    ports: { HAProxy: haproxy.port, leader: leader.tlsPort, follower: followers[0]?.tlsPort },
    fillKeys,
    settle,
    async stop() {
      await haproxy[Symbol.asyncDispose]();
      await running.stop();
    },
  };
}
