/**
 * Each seed injects one fault at one state of a live transfer, while an application writes. Any 36 seeds in a
 * row have every fault at every state. `KVORUM_SEED` is the first seed, and `TRANSFER_SEEDS` their number.
 */
import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFailed, onTestFinished, test } from 'vitest';
import { serverVersion } from '../../../differential/redis-server.ts';
import type { Cluster } from '../../../support/nodes/cluster.ts';
import { present } from '../../../support/tools.ts';
import { Random } from '../../../sim/random.ts';
import { hasExited } from '../../../support/processes.ts';
import { startProcessCluster } from '../../../support/resources.ts';
import { type Address, call } from '../../../support/resp-client.ts';
import { SEED } from '../../../support/seed.ts';
import { until } from '../../../support/wait.ts';
import { Transfer } from '../../../support/transfers/commands.ts';
import { startGate } from '../../../support/transfers/gate.ts';
import { Operator } from '../../../support/transfers/operator.ts';
import {
  type RedisService,
  startRedisCluster,
  startSentinelService,
  tryCall,
  untilReplyHas,
} from '../../../support/transfers/services.ts';

const SEEDS = Number(process.env['TRANSFER_SEEDS'] ?? 7);
const FREEZE_MS = 2000;

/** The request to the cluster at which the fault comes. */
const STATES = {
  copying: /first:/,
  following: /\{a\}later/,
  'stopping writes': /BEGIN\r\n\$36/,
  finishing: /FINISH/,
};

interface World {
  readonly isImport: boolean;
  readonly redis: RedisService;
  readonly cluster: Cluster;
  readonly tool: ChildProcess;
  readonly acknowledged: string[];
  /** Continues the fault while the transfer goes on. */
  later(work: Promise<unknown>): void;
}

async function freeze(child: ChildProcess): Promise<void> {
  child.kill('SIGSTOP');
  await sleep(FREEZE_MS);
  child.kill('SIGCONT');
}

const promotion = (replica: Address) => untilReplyHas(replica, /master/, 'ROLE');

const FAULTS: Record<string, (world: World) => unknown> = {
  'the tool is killed': ({ tool }) => tool.kill('SIGKILL'),
  'the primary restarts empty': ({ redis }) => redis.primary.restart(),
  'the node is paused': (world) => world.later(freeze(world.cluster.nodes[0]!.process!)),
  // A paused server holds back the commands of its Sentinel, so the failover may not complete.
  'Redis fails over': ({ redis }) => redis.failOver().then(() => sleep(FREEZE_MS)),
  'the tool is paused': (world) => world.later(freeze(world.tool)),
  async 'a foreign client writes'({ isImport, redis, cluster, acknowledged }) {
    if (isImport) expect(await call(cluster.nodes[0]!, 'SET', 'foreign', '1')).toMatch(/^-READONLY/);
    await call(redis.primary, 'CLIENT', 'UNPAUSE');
    expect(await call(redis.primary, 'SET', '{a}foreign', '1')).toBe('OK');
    if (isImport) acknowledged.push('{a}foreign');
  },
  'the node is killed': ({ cluster }) => cluster.restart(cluster.nodes[0]!),
  async 'the primary is killed'(world) {
    const { primary, replica } = world.redis;
    await primary.program.stop();
    world.later(
      promotion(replica)
        .then(() => sleep(FREEZE_MS))
        .then(() => primary.restart()),
    );
  },
  'the primary is paused': (world) => world.later(freeze(world.redis.primary.program.child)),
};

async function keysAt(servers: readonly Address[]): Promise<Set<string>> {
  const keys: string[] = [];
  for (const server of servers)
    if ((await call<string[]>(server, 'ROLE'))[0] === 'master')
      keys.push(...(await call<string[]>(server, 'KEYS', '*')));
  return new Set(keys);
}

const RUNS = Array.from({ length: SEEDS }, (_, at) => {
  const seed = SEED + at;
  const random = Random.of(seed, 'transfer');
  const [states, faults] = [Object.keys(STATES), Object.keys(FAULTS)];
  const command = random.pick([
    'import --follow',
    'import --follow',
    'import --scan',
    'export --follow',
    'export --follow',
  ]);
  const service = random.pick(['Sentinel', 'Redis Cluster']);
  const state = states[seed % states.length] as keyof typeof STATES;
  return [seed, command, service, faults[seed % faults.length]!, state, random.chance(0.5)] as const;
});

test.runIf(present('redis-server', serverVersion('redis-server') !== '')).each(RUNS)(
  'seed %i, %s with %s: %s while %s',
  async (_seed, command, service, fault, state, keepsCopy) => {
    const [verb, mode] = command.split(' ') as [string, string];
    const isImport = verb === 'import';
    const [redis, cluster] = await Promise.all([
      service === 'Sentinel' ? startSentinelService() : startRedisCluster(),
      startProcessCluster(1),
    ]);
    const node = await cluster.leader();
    const acknowledged: string[] = [];
    const write = async (key: string): Promise<boolean> =>
      (await (isImport ? redis.request('SET', key, '1') : tryCall(node, 'SET', key, '1'))) === 'OK' &&
      acknowledged.push(key) > 0;
    for (let at = 0; at < 50; at++) await write(`first:${at}`);
    const end = new AbortController();
    const application = (async () => {
      for (let at = 0; !end.signal.aborted; await sleep(30)) await write(`key:${at++}`);
    })();
    const stopApplication = () => (end.abort(), application);
    onTestFinished(stopApplication);

    const pending: Promise<unknown>[] = [];
    let isInjected = false;
    const gate = await startGate(node, STATES[state], async () => {
      const tool = operator.programs.at(-1)!.child;
      await FAULTS[fault]!({
        isImport,
        redis,
        cluster,
        tool,
        acknowledged,
        later: (work) => pending.push(work),
      });
      isInjected = true;
    });
    const operator = new Operator(new Transfer(redis.url, gate), verb, mode);
    onTestFailed(() => console.log(operator.transcript));
    if (state === 'following') {
      await operator.settled();
      await until('a later write', () => write('{a}later'));
      await until('the fault', () => isInjected);
    }
    const outcome = await operator.finish(keepsCopy);
    const alive = redis.servers.filter(({ program }) => !hasExited(program.child));
    const isFenced = isImport && outcome === 'cutover';
    if (isFenced)
      for (const server of alive) expect(await tryCall(server, 'SET', '{a}late', '1')).not.toBe('OK');
    const [atRedis, atCluster] = [await keysAt(alive), await keysAt([node])];
    await Promise.all(pending);
    if (outcome === 'cutover') expect(await write('{a}late')).toBe(false);
    await stopApplication();
    expect(isInjected).toBe(true);
    await until(
      'a write at the target',
      async () =>
        (await (isImport ? call(node, 'SET', 'new', '1') : redis.request('SET', 'new', '1'))) === 'OK',
    );

    const changesRedis = /restarts|fails over|primary is killed/.test(fault);
    const mustAsk = isImport
      ? fault.includes('restarts') && !acknowledged.every((key) => atCluster.has(key))
      : fault.includes('foreign');
    if (mustAsk || !changesRedis) expect(operator.choices.length > 0).toBe(mustAsk);
    if (outcome === 'cutover') expect(atCluster).toEqual(atRedis);
    // A failover of Redis may lose its latest writes, and the operator may have accepted a loss.
    const isReplaced = outcome === 'cutover' && fault.includes('restarts');
    const promised =
      isImport && changesRedis
        ? acknowledged.filter((key) => key.startsWith('first:') && !isReplaced)
        : acknowledged;
    expect(promised.filter((key) => !(isImport ? atCluster : atRedis).has(key))).toEqual([]);
  },
);
