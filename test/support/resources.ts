/** Clusters, clients, programs and directories that are cleaned up when the test or the suite finishes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cluster as IoredisCluster, Redis, type RedisOptions } from 'ioredis';
import { afterAll, beforeAll, onTestFinished } from 'vitest';
import { BehindGateway } from './nodes/behind-gateway.ts';
import { Cluster } from './nodes/cluster.ts';
import { loginOf } from './nodes/credentials.ts';
import { InstalledCluster } from './nodes/installed.ts';
import { type Program, stopProcess } from './processes.ts';
import { type Address, RespClient } from './resp-client.ts';

const Installed = process.env['KVORUM_TEST_GATEWAY'] === '1' ? BehindGateway : InstalledCluster;

/** Returns a cluster without nodes. All nodes that are added to it get these extra arguments. */
export function emptyCluster(args: readonly string[] = []): Cluster {
  const cluster = new Cluster(args);
  onTestFinished(() => cluster.stop());
  return cluster;
}

/** Starts a cluster for a test that needs more than `kvorum/testing`: see {@link Cluster.bootstrap}. */
export function startProcessCluster(size: number, args?: readonly string[], main?: string): Promise<Cluster> {
  return emptyCluster(args).bootstrap(size, main);
}

/** Returns a cluster that is started before the tests of the current file or `describe`, which share it. */
export function suiteCluster(size: number, args?: readonly string[]): Cluster {
  return shareInSuite(new Cluster(args), size);
}

/** Like {@link emptyCluster}, from the files of `kvorum init`. */
export function emptyInstalled(args?: readonly string[], main?: string): InstalledCluster {
  const cluster = new Installed(args, main);
  onTestFinished(() => cluster.stop());
  return cluster;
}

/** Starts three nodes from the files of `kvorum init` for this test. */
export function startInstalled(args?: readonly string[], main?: string): Promise<InstalledCluster> {
  return emptyInstalled(args, main).bootstrap();
}

/** Like {@link suiteCluster}, from the files of `kvorum init`. */
export function suiteInstalled(args?: readonly string[], size: number = 3): InstalledCluster {
  return shareInSuite(new Installed(args), size);
}

function shareInSuite<Shared extends Cluster>(cluster: Shared, size: number): Shared {
  beforeAll(async () => void (await cluster.bootstrap(size)));
  afterAll(() => cluster.stop());
  return cluster;
}

export async function connectTo(node: Address): Promise<RespClient> {
  const client = await RespClient.connect(node);
  onTestFinished(() => client.close());
  return client;
}

/** Returns a non-cluster ioredis client of one node. */
export function ioredisOf(node: Address, options: IoredisOptions = {}): Redis {
  return disconnectAfterTest(new Redis(node.port, '127.0.0.1', { ...loginOf(node), ...options }));
}

/** Returns an ioredis cluster client that starts from these nodes. */
export function ioredisClusterOf(
  nodes: readonly Address[],
  options: ConstructorParameters<typeof IoredisCluster>[1] = {},
): IoredisCluster {
  const addresses = nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
  const redisOptions = { ...loginOf(nodes[0] ?? {}), ...options.redisOptions };
  return disconnectAfterTest(new IoredisCluster(addresses, { ...options, redisOptions }));
}

type IoredisOptions = Omit<RedisOptions, 'replyMapping'>;

/** Makes an ioredis client reconnect quickly and indefinitely. */
export const RECONNECTING: IoredisOptions = { retryStrategy: () => 50, maxRetriesPerRequest: null };

/** For ioredis clients. Also silences their connection errors; commands still fail. */
export function disconnectAfterTest<Client extends NodeJS.EventEmitter & { disconnect(): void }>(
  client: Client,
): Client {
  onTestFinished(() => client.disconnect());
  return client.on('error', () => {});
}

export function stopAfterTest(program: Program, signal?: NodeJS.Signals): Program {
  onTestFinished(async () => void (await stopProcess(program.child, signal)));
  return program;
}

/** Returns a new temporary directory. `removeWhen` is `afterAll` for one that several tests share. */
export function folder(removeWhen: (remove: () => void) => void = onTestFinished): string {
  const path = mkdtempSync(join(tmpdir(), 'kvorum-test-'));
  removeWhen(() => rmSync(path, { recursive: true, force: true }));
  return path;
}
