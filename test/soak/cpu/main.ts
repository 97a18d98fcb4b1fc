/**
 * Checks that too little CPU makes a cluster slow, but not leaderless. Limits the CPU time of three nodes,
 * fills them with hashes, and then keeps them saturated with writes. Fails if the term changes or a write
 * fails. It needs permission to create cgroups with the cpu controller.
 *
 *   npm run soak -- cpu [--minutes 5] [--cores 0.25] [--mib 500] [--clients 16] [--dist DIRECTORY] [--keep]
 */
import { inspect } from 'node:util';
import { Processes } from '../../support/faults/processes.ts';
import { type NodeProcess, scrape } from '../../support/nodes/cluster.ts';
import { call, RespClient } from '../../support/resp-client.ts';
import { forMinutes, soak, SoakError } from '../../support/soak.ts';
import { CpuQuota } from './quota.ts';

const FLAGS = { minutes: 5, cores: 0.25, mib: 500, clients: 16, dist: '', keep: false };
const PIPELINE_REQUESTS = 50;
/** Many small objects give the garbage collector the most work. */
const FIELDS = Array.from({ length: 10 }, (_, at) => [`field:${at}`, `${at}`.repeat(80)]).flat();

const interruption = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interruption.abort());

/**
 * Writes the hashes that `nextKey` names. Stops at the first pipeline that fails, and resolves to its errors.
 */
async function write(node: NodeProcess, nextKey: () => number, continues: () => boolean): Promise<string[]> {
  const client = await RespClient.connect(node);
  let errors: string[] = [];
  while (errors.length === 0 && continues() && !interruption.signal.aborted) {
    const requests = Array.from({ length: PIPELINE_REQUESTS }, () => ['HSET', `h:${nextKey()}`, ...FIELDS]);
    const replies = await client.sendRaw(requests).catch((error: Error) => [`-${error.message}`]);
    errors = replies.filter((reply) => reply.startsWith('-'));
  }
  client.close();
  return errors;
}

async function usedMib(node: NodeProcess): Promise<number> {
  return Math.round(
    Number(/used_memory_dataset:(\d+)/.exec(await call<string>(node, 'INFO', 'memory'))?.[1]) / 2 ** 20,
  );
}

async function run(machines: Processes, quotas: readonly CpuQuota[], flags: typeof FLAGS): Promise<void> {
  await machines.bootstrap();
  const leader = await machines.clusters[0]!.leader();
  const load = async (nextKey: () => number, continues: () => boolean) =>
    (
      await Promise.all(Array.from({ length: flags.clients }, () => write(leader, nextKey, continues)))
    ).flat();
  const term = async () =>
    Math.max(...(await Promise.all(machines.all.map(scrape))).map((all) => all['term']!));

  const firstTerm = await term();
  for (const [at, node] of machines.all.entries()) quotas[at]!.limit(node.process!.pid!, flags.cores);

  let keys = 0;
  let errors: string[] = [];
  while (errors.length === 0 && (await usedMib(leader)) < flags.mib) {
    errors = await load(() => keys++, forMinutes(0.1));
    interruption.signal.throwIfAborted();
  }
  console.log(`${new Date().toISOString()} loaded ${keys} hashes`);

  let writes = 0;
  const nextKey = () => (writes++ % 2 === 0 ? keys++ : Math.floor(Math.random() * keys));
  if (errors.length === 0) errors = await load(nextKey, forMinutes(flags.minutes));
  machines.checkNoExit();
  const elections = (await term()) - firstTerm;
  const throttled = quotas.map((quota) => `${Math.round(100 * quota.throttledShare())}%`).join(', ');
  console.log(
    `${writes} writes, ${await usedMib(leader)} MiB, ${elections} elections; throttled periods: ${throttled}`,
  );
  interruption.signal.throwIfAborted();
  if (elections !== 0 || errors.length > 0)
    throw new Error(`${elections} elections, ${errors.length} failed writes: ${errors[0] ?? 'none'}`);
}

await soak(FLAGS, async (flags) => {
  const machines = await Processes.create({
    size: 3,
    direct: true,
    ...(flags.dist !== '' && { dist: flags.dist }),
  });
  const kept = `directories and logs: ${machines.clusters[0]!.root}`;
  const quotas: CpuQuota[] = [];
  try {
    for (const { id } of machines.all) quotas.push(new CpuQuota(id));
    await run(machines, quotas, flags);
  } catch (error) {
    throw new SoakError(`${inspect(error)}\n${kept}`);
  } finally {
    await machines.halt();
    for (const quota of quotas) quota.remove();
  }
  if (flags.keep) console.log(kept);
  else await machines.dispose();
  console.log('cpu passed');
});
