/** Real Redis services that can fail over: a primary with a replica and a Sentinel, and a Redis Cluster. */
import { freePort } from '../ports.ts';
import { type RedisProcess, startRedis } from '../redis-process.ts';
import { type Address, type Args, call, plain, RespClient, type WireReply } from '../resp-client.ts';
import { until } from '../wait.ts';

const REPLY_MS = 400;
const CONFIG = ['notify-keyspace-events EA'];

export interface RedisService {
  readonly url: string;
  readonly primary: RedisProcess;
  readonly replica: RedisProcess;
  readonly servers: readonly RedisProcess[];
  /** Sends a command as a client of this kind of service does. Resolves to undefined without a reply. */
  request(...args: Args): Promise<WireReply | undefined>;
  failOver(): Promise<unknown>;
}

/** Resolves to undefined if the server is down or paused. */
export async function tryCall(server: Address, ...args: Args): Promise<WireReply | undefined> {
  const client = await RespClient.connect(server).catch(() => null);
  const replies = await client?.send([args], REPLY_MS).catch(() => undefined);
  client?.close();
  return replies && plain(replies[0]!);
}

export function untilReplyHas(server: Address, pattern: RegExp, ...args: Args): Promise<void> {
  return until(`${args.join(' ')} to show ${pattern}`, async () =>
    pattern.test(JSON.stringify(await call(server, ...args))),
  );
}

export async function startReplica({ port }: Address): Promise<RedisProcess> {
  const replica = await startRedis({ config: [...CONFIG, `replicaof 127.0.0.1 ${port}`] });
  await replica.program.prints('Finished with success');
  return replica;
}

export async function startSentinelService(
  downAfterMs = 3000,
  more: readonly string[] = [],
): Promise<RedisService & { sentinel: RedisProcess }> {
  const primary = await startRedis({ config: CONFIG });
  const replica = await startReplica(primary);
  const settings = [
    `monitor shop 127.0.0.1 ${primary.port} 1`,
    `down-after-milliseconds shop ${downAfterMs}`,
    'failover-timeout shop 3000',
  ];
  const sentinel = await startRedis({
    config: [...settings.map((line) => `sentinel ${line}`), ...more],
    isSentinel: true,
  });
  await untilReplyHas(sentinel, /"ok"/, 'SENTINEL', 'REPLICAS', 'shop');
  return {
    url: sentinel.url,
    primary,
    replica,
    sentinel,
    servers: [primary, replica],
    async request(...args) {
      const [, port] = await call<string[]>(sentinel, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'shop');
      return tryCall({ port: Number(port) }, ...args);
    },
    failOver: () => untilReplyHas(sentinel, /OK/, 'SENTINEL', 'FAILOVER', 'shop'),
  };
}

/** The three primaries own the hash tags {b}, {c} and {a}. Only the last has a replica. */
export async function startRedisCluster(): Promise<RedisService> {
  const servers: RedisProcess[] = [];
  for (const slots of ['0 5460', '5461 10922', '10923 16383', '']) {
    const bus = String(await freePort());
    const config = [...CONFIG, 'cluster-enabled yes', `cluster-port ${bus}`, 'cluster-node-timeout 3000'];
    const added = await startRedis({ config });
    if (slots !== '') await call(added, 'CLUSTER', 'ADDSLOTSRANGE', ...slots.split(' '));
    await call(added, 'CLUSTER', 'SET-CONFIG-EPOCH', String(servers.length + 1));
    for (const known of servers) await call(known, 'CLUSTER', 'MEET', '127.0.0.1', String(added.port), bus);
    servers.push(added);
  }
  const [first, , primary, replica] = servers as [RedisProcess, RedisProcess, RedisProcess, RedisProcess];
  await untilReplyHas(replica, /OK/, 'CLUSTER', 'REPLICATE', await call<string>(primary, 'CLUSTER', 'MYID'));
  await replica.program.prints('Finished with success');
  for (const server of servers) {
    await untilReplyHas(server, /state:ok/, 'CLUSTER', 'INFO');
    await untilReplyHas(server, /slave/, 'CLUSTER', 'NODES');
  }
  return {
    url: first.url,
    primary,
    replica,
    servers,
    async request(...args) {
      const reply = await tryCall(first, ...args);
      const port = typeof reply === 'string' && /^-MOVED .*:(\d+)$/.exec(reply)?.[1];
      return port ? tryCall({ port: Number(port) }, ...args) : reply;
    },
    failOver: () => call(replica, 'CLUSTER', 'FAILOVER', 'FORCE'),
  };
}
