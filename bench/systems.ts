/** The systems that are compared: how each is started, what it guarantees, and how clients connect to it. */
import { execFileSync } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { stopProcess } from '../test/support/processes.ts';
import { connectEtcd, fillEtcd, leadsEtcd } from './etcd-load.ts';
import type { Connection } from './load.ts';
import {
  freePorts,
  freshFolder,
  HOST,
  type Launch,
  removeFolder,
  start,
  startKvorum,
  until,
} from './processes.ts';
import { askResp, connectResp, fillResp } from './resp-load.ts';
import { slowLink } from './slow-link.ts';
import type { Command, Workload } from './workloads.ts';

/** One process of a system. */
export interface Server {
  /** Port for clients. */
  readonly port: number;
  /** A second port for clients, if Redis or etcd was given {@link TlsPaths}. */
  readonly tlsPort?: number;
  /** HTTP address; only kvorum has one. */
  readonly url?: string;
  /** The data directory; only for kvorum. */
  readonly directory?: string;
  process: ChildProcess;
  /** Restarts the server on the same data, after its process has exited. Only kvorum takes a `program`. */
  restart(program?: string): void;
}

/** PEM files with which servers encrypt the traffic between them, and that on their `tlsPort`. */
export type TlsPaths = Readonly<Record<'cert' | 'key' | 'ca', string>>;

/** A running system, started on fresh data. */
export interface Running {
  readonly leader: Server;
  readonly followers: readonly Server[];
  readonly connect: (workload: Workload, client: number) => Promise<Connection>;
  /** Runs the workload's operation once for every key. */
  readonly fillKeys: (workload: Workload) => Promise<void>;
  /**
   * Waits until no snapshot is in progress, because its CPU time would count towards the next measurement.
   */
  readonly settle: () => Promise<void>;
  readonly stop: () => Promise<void>;
}

export interface System {
  readonly name: string;
  readonly kind: 'redis' | 'etcd' | 'kvorum';
  readonly nodes: number;
  /** Durability of an acknowledged write, and consistency of reads. */
  readonly promise: string;
  /** The version found on this machine; `null` if the system is not installed. */
  readonly version: () => string | null;
  readonly start: () => Promise<Running>;
}

const ON_A_MAJORITY = 'three nodes on one disk, fsync on a majority before the reply, linearizable reads';
/**
 * Waits for the sync on the primary and on one replica. Without a timeout, any reply confirms both. WAIT
 * comes first because a replica answers the first request for its offset before its sync, and then only once
 * per second.
 */
export const WAIT_FOR_A_MAJORITY: readonly Command[] = [
  ['WAIT', '1', '0'],
  ['WAITAOF', '1', '1', '0'],
];

export const PEERS: readonly System[] = [
  redisOf('redis-1', 'redis-server'),
  {
    name: 'etcd-3',
    kind: 'etcd',
    nodes: 3,
    promise: ON_A_MAJORITY,
    version: () => versionOf('etcd', ['--version']),
    start: () => startEtcd(),
  },
];

export function redisOf(name: string, program: string): System {
  return {
    name,
    kind: 'redis',
    nodes: 1,
    promise: 'one node, fsync before the reply',
    version: () => versionOf(program, ['--version']),
    start: () => startRedis(program),
  };
}

/** Redis's closest equivalent of three nodes of kvorum. Needs Redis 7.2 or later. */
export function replicatedRedisOf(name: string, program: string): System {
  return {
    name,
    kind: 'redis',
    nodes: 3,
    promise: 'a primary and two replicas on one disk, fsync on two before WAITAOF returns, unconfirmed reads',
    version: () => versionOf(program, ['--version']),
    start: () => startReplicatedRedis(program),
  };
}

/** Returns one node and three nodes of a build of kvorum. `buildFlags` are separated by spaces. */
export function systemsOf(build: string, program: string, buildFlags: string): System[] {
  const own = buildFlags.match(/\S+/g) ?? [];
  return [1, 3].map((nodes) => ({
    name: `${build}-${nodes}`,
    kind: 'kvorum',
    nodes,
    promise: nodes === 1 ? 'one node, fsync before the reply' : ON_A_MAJORITY,
    version: () => [`Node ${process.version}`, ...own].join(' '),
    start: () => startKvorumSystem(nodes, { program, flags: own }),
  }));
}

/** Sends one command, and rejects if the reply is an error. Not for etcd. */
export async function ask({ port }: Pick<Server, 'port'>, ...command: Command): Promise<string> {
  const reply = await askResp(HOST, port, command);
  if (reply.startsWith('-')) throw new Error(`${command.join(' ')}: ${reply}`);
  return reply;
}

/** Returns a numeric field of INFO. Not for etcd. */
export async function infoOf(server: Server, section: string, field: string): Promise<number> {
  const value = new RegExp(`^${field}:(\\d+)`, 'm').exec(await ask(server, 'INFO', section))?.[1];
  if (value === undefined) throw new Error(`INFO ${section} has no ${field}`);
  return Number(value);
}

export async function expectKeys(server: Server, keys: number): Promise<void> {
  const info = await ask(server, 'INFO', 'keyspace');
  if (!info.includes(`db0:keys=${keys},`))
    throw new Error(`${keys} keys were written, but INFO says: ${info}`);
}

/** Only for kvorum. A successful write does not identify the leader, because a proxy accepts it too. */
export async function isLeader(server: Server): Promise<boolean> {
  return (await ask(server, 'INFO', 'raft')).includes('raft_role:leader');
}

/** Waits until a follower of kvorum has applied all that the leader has committed by now. */
export async function caughtUp(follower: Server, leader: Server): Promise<void> {
  const committed = await infoOf(leader, 'raft', 'raft_commit_index');
  await until('a follower catches up', async () =>
    (await infoOf(follower, 'raft', 'raft_applied_index')) >= committed ? true : null,
  );
}

export function versionOf(program: string, args: readonly string[]): string | null {
  try {
    return /\d+\.\d+\.\d+/.exec(execFileSync(program, args, { encoding: 'utf8' }))?.[0] ?? '';
  } catch {
    return null;
  }
}

async function startRedis(program: string): Promise<Running> {
  const folder = freshFolder('redis');
  return respSystem(await startRedisServer(program, folder, []), [], folder);
}

/** `roundTripMs` is added between the primary and its replicas. */
export async function startReplicatedRedis(
  program: string,
  roundTripMs = 0,
  tls?: TlsPaths,
): Promise<Running> {
  const folder = freshFolder('redis-3');
  const primary = await startRedisServer(
    program,
    join(folder, 'primary'),
    ['--repl-diskless-sync-delay', '0'],
    tls,
  );
  const port = primary.tlsPort ?? primary.port;
  const [source = 0] = roundTripMs > 0 ? await freePorts(1) : [port];
  if (roundTripMs > 0) await slowLink(source, port, roundTripMs / 2);
  const replicas: Server[] = [];
  for (const name of ['replica-1', 'replica-2'])
    replicas.push(
      await startRedisServer(program, join(folder, name), ['--replicaof', HOST, `${source}`], tls),
    );
  await until('both replicas are online', async () =>
    (await ask(primary, 'INFO', 'replication')).match(/state=online/g)?.length === 2 ? true : null,
  );
  return {
    ...respSystem(primary, replicas, folder),
    connect: (workload, client) =>
      connectResp(HOST, primary.port, workload, client, workload.verb === 'GET' ? [] : WAIT_FOR_A_MAJORITY),
  };
}

async function startRedisServer(
  program: string,
  folder: string,
  flags: readonly string[],
  tls?: TlsPaths,
): Promise<Server> {
  const [port = 0, tlsPort = 0] = await freePorts(2);
  const args = ['--bind', HOST, '--port', String(port), '--dir', folder, '--save', '', ...flags];
  if (tls !== undefined) {
    args.push('--tls-port', `${tlsPort}`, '--tls-replication', 'yes', '--tls-auth-clients', 'optional');
    args.push('--tls-cert-file', tls.cert, '--tls-key-file', tls.key, '--tls-ca-cert-file', tls.ca);
  }
  const redis = serverOf(port, () =>
    start(program, [...args, '--appendonly', 'yes', '--appendfsync', 'always'], folder),
  );
  await until('redis-server responds', async () => {
    return (await askResp(HOST, port, ['PING'])) === '+PONG' ? true : null;
  });
  return { ...redis, ...(tls && { tlsPort }) };
}

export async function startKvorumSystem(count: number, launch: Launch): Promise<Running> {
  const folder = freshFolder(`kvorum-${count}`);
  const nodes = await startKvorum(count, folder, {
    ...launch,
    flags: ['--fsync', 'always', ...(launch.flags ?? [])],
  });
  const leader = await until('a kvorum node leads', async () => {
    for (const node of nodes) {
      if ((await isLeader(node)) && (await askResp(HOST, node.port, ['DEL', 'probe'])) === ':0') return node;
    }
    return null;
  });
  await until('all nodes are voters', async () => {
    const { members } = (await (await fetch(`${leader.url}/v1/status`)).json()) as {
      members: { role: string }[];
    };
    return members.filter(({ role }) => role !== 'learner').length === count ? true : null;
  });
  const followers = nodes.filter((node) => node !== leader);
  for (const follower of followers) await caughtUp(follower, leader);
  return respSystem(leader, followers, folder);
}

function respSystem(leader: Server, followers: readonly Server[], folder: string): Running {
  return {
    leader,
    followers,
    connect: (workload, client) =>
      connectResp(HOST, portFor(workload, client, leader, followers), workload, client),
    fillKeys: (workload) => fillResp(HOST, leader.port, workload),
    async settle() {
      for (const server of [leader, ...followers].filter(({ process }) => !process.killed))
        await until('a snapshot ends', async () =>
          (await infoOf(server, 'persistence', 'aof_rewrite_in_progress')) === 0 ? true : null,
        );
    },
    stop: () => stopAll([leader, ...followers], folder),
  };
}

export async function startEtcd(tls?: TlsPaths): Promise<Running> {
  const folder = freshFolder('etcd');
  const ports = await freePorts(9);
  const nodes = [0, 1, 2].map((at) => ({
    name: `e${at}`,
    client: `http://${HOST}:${ports[at] ?? 0}`,
    peer: `${tls ? 'https' : 'http'}://${HOST}:${ports[at + 3] ?? 0}`,
    tlsPort: ports[at + 6] ?? 0,
  }));
  const servers = nodes.map(({ name, client, peer, tlsPort }, at) => {
    const home = join(folder, name);
    const settings = {
      name,
      'data-dir': join(home, 'data'),
      'listen-client-urls': client,
      'advertise-client-urls': client,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': nodes.map((node) => `${node.name}=${node.peer}`).join(),
      'initial-cluster-state': 'new',
      logger: 'zap',
      'log-level': 'error',
      ...(tls && {
        'listen-client-urls': `${client},https://${HOST}:${tlsPort}`,
        'cert-file': tls.cert,
        'key-file': tls.key,
        'peer-cert-file': tls.cert,
        'peer-key-file': tls.key,
        'peer-trusted-ca-file': tls.ca,
      }),
    };
    const args = Object.entries(settings).map(([flag, value]) => `--${flag}=${value}`);
    return { ...serverOf(ports[at] ?? 0, () => start('etcd', args, home)), ...(tls && { tlsPort }) };
  });
  const leader = await until('an etcd node leads', async () => {
    for (const server of servers) {
      if (await leadsEtcd(HOST, server.port)) return server;
    }
    return null;
  });
  const followers = servers.filter((server) => server !== leader);
  return {
    leader,
    followers,
    connect: (workload, client) =>
      connectEtcd(HOST, portFor(workload, client, leader, followers), workload, client),
    fillKeys: (workload) => fillEtcd(HOST, leader.port, workload),
    settle: () => Promise.resolve(),
    stop: () => stopAll(servers, folder),
  };
}

export function serverOf(port: number, launch: () => ChildProcess): Server {
  return {
    port,
    process: launch(),
    restart() {
      this.process = launch();
    },
  };
}

function portFor(
  { atFollowers }: Workload,
  client: number,
  leader: Server,
  followers: readonly Server[],
): number {
  return (atFollowers ? (followers[client % followers.length] ?? leader) : leader).port;
}

async function stopAll(servers: readonly Server[], folder: string): Promise<void> {
  await Promise.all(servers.map((server) => stopProcess(server.process)));
  removeFolder(folder);
}
