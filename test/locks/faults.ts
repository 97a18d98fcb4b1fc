/** The faults of `npm run soak -- locks`. Each resolves when it is over. */
import { setTimeout as sleep } from 'node:timers/promises';
import { keySlot } from '../../src/store/slots/slot.ts';
import type { NodeProcess } from '../integration/cluster.ts';
import type { Random } from '../sim/random.ts';
import type { Shard, Stage } from './stage.ts';

export type Fault = (stage: Stage, random: Random) => Promise<void>;

const DAY_MS = 24 * 3_600_000;

/** Mostly long enough for an election, and often for a lease to expire. */
const aWhile = (random: Random): Promise<void> => sleep(random.between(500, 4500));

/** Picks a leader more often than a follower, and sometimes a majority. */
async function victims(stage: Stage, random: Random): Promise<Shard & { nodes: NodeProcess[] }> {
  const shard = random.pick(stage.shards);
  const { cluster } = shard;
  if (random.chance(0.6)) return { ...shard, nodes: [await cluster.leader()] };
  return { ...shard, nodes: random.shuffled(cluster.nodes).slice(random.below(3)) };
}

export const NODE_FAULTS: Readonly<Record<string, Fault>> = {
  'node kills': async (stage, random) => {
    const { cluster, nodes } = await victims(stage, random);
    await cluster.killAll(nodes);
    await aWhile(random);
    await cluster.launchAll(nodes);
  },
  'node pauses': async (stage, random) => {
    const { nodes } = await victims(stage, random);
    for (const { process } of nodes) process?.kill('SIGSTOP');
    await aWhile(random);
    for (const { process } of nodes) process?.kill('SIGCONT');
  },
  'node partitions': async (stage, random) => {
    const { links, nodes } = await victims(stage, random);
    for (const { id } of nodes) links.hold(id, random.pick(['both', 'both', 'in', 'out'] as const));
    await aWhile(random);
    for (const { id } of nodes) links.heal(id);
  },
  'node clock jumps': async (stage, random) => {
    const { cluster, nodes } = await victims(stage, random);
    const ms = random.pick([-1, 1]) * Math.round(random.spread(2000, DAY_MS));
    for (const node of nodes) stage.setClock(node, stage.nodeClockMs + ms);
    await aWhile(random);
    // A majority takes its shard's log time forward for good, and slots migrate only between shards whose
    // times agree. So all other clocks follow.
    if (ms > 0 && 2 * nodes.length > cluster.nodes.length) stage.nodeClockMs += ms;
    for (const node of stage.sharded.nodes) stage.setClock(node, stage.nodeClockMs);
  },
};

export const CLIENT_FAULTS: Readonly<Record<string, Fault>> = {
  'client kills': async (stage, random) => {
    const client = random.pick(stage.clients);
    await stage.killClient(client);
    await stage.startClient(client.plan.kind);
  },
  'client pauses': async (stage, random) => {
    const { child } = random.pick(stage.clients).program;
    child.kill('SIGSTOP');
    await aWhile(random);
    child.kill('SIGCONT');
    // The client records its pause when it runs again.
    await sleep(500);
  },
  'client partitions': async (stage, random) => {
    const { links, plan } = random.pick(stage.clients.filter((client) => client.plan.kind === 'connect'));
    links.hold(plan.name, random.pick(['both', 'in', 'out'] as const));
    await aWhile(random);
    links.heal(plan.name);
  },
  'client clock jumps': async (stage, random) => {
    stage.setClock(random.pick(stage.clients), Math.round(random.between(-DAY_MS, DAY_MS)));
  },
};

/** Migrates the slot of a lock to the other shard. Resolves to whether it has arrived there. */
export async function migrate({ sharded }: Stage, lock: string, random: Random): Promise<boolean> {
  const slot = `${keySlot(lock)}`;
  for (const shard of random.shuffled([...sharded.shards.keys()])) {
    // The request fails if the shard already has the slot, or because of a fault.
    const moves = await sharded.move(slot, shard).catch(() => []);
    if (moves.some(({ phase }) => phase === 'done')) return true;
  }
  return false;
}
