/** The faults that tests inject into real nodes. Those that take any {@link Machines} work on containers. */
import { fillDisk, freeDisk } from '../support/faults/disks.ts';
import { type Direction, type Machine, type Machines, statusOf } from '../support/faults/machines.ts';
import type { Processes } from '../support/faults/processes.ts';
import type { Cluster, NodeProcess } from '../support/nodes/cluster.ts';
import { change, voters } from '../support/nodes/members.ts';
import type { Random } from '../sim/random.ts';
import { until, waitFor } from '../support/wait.ts';

export const CLOCK_JUMP_MS_MAX: number = 24 * 3_600_000;

export interface Fault {
  readonly begin: () => Promise<unknown>;
  /** Waits until the victims report the fault. */
  readonly noticed?: () => Promise<unknown>;
  readonly end: () => Promise<unknown>;
  /** Runs after the workload has examined the recovered nodes. */
  readonly cleanUp?: () => Promise<unknown>;
  /** The node that the fault adds to the shard. */
  readonly newcomer?: NodeProcess;
  /** Writes may be impossible during the fault, even if it has only one victim. */
  readonly blocksWrites?: boolean;
}

export interface Target<Node extends Machine = Machine> {
  readonly machines: Machines;
  /** The voters of the victims' shard. */
  readonly shard: readonly Node[];
  readonly victims: readonly Node[];
}

export interface ProcessTarget extends Target<NodeProcess> {
  readonly machines: Processes;
  readonly cluster: Cluster;
  readonly random: Random;
}

type Action<Node> = (node: Node) => unknown;
export type Plan = (target: ProcessTarget) => Fault | Promise<Fault>;

const each = <Node>(nodes: readonly Node[], action: Action<Node>) =>
  Promise.all(nodes.map(async (node) => action(node)));
const except = <Node>(nodes: readonly Node[], some: readonly Node[]) =>
  nodes.filter((node) => !some.includes(node));
const once = (begin: Fault['begin']): Fault => ({ begin, end: async () => {} });

function onEach<Node>(nodes: readonly Node[], begin: Action<Node>, end: Action<Node>): Fault {
  return { begin: () => each(nodes, begin), end: () => each(nodes, end) };
}

type Operation = 'kill' | 'stop' | 'start' | 'pause' | 'resume' | 'disconnect' | 'reconnect';
type PortablePlan = (target: Target) => Fault;

function pair(begin: Operation, end: Operation): PortablePlan {
  return ({ machines: on, victims }) => onEach(victims, on[begin].bind(on), on[end].bind(on));
}

export const crash: PortablePlan = pair('kill', 'start');
export const freeze: PortablePlan = pair('pause', 'resume');
export const disconnection: PortablePlan = pair('disconnect', 'reconnect');

/** Kills the whole shard, and at first restarts only one node. */
function outage({ machines, shard, victims }: ProcessTarget): Fault {
  const begin = () => each(shard, (node) => machines.kill(node)).then(() => machines.spawn(victims[0]!));
  const end = () => each(except(shard, [victims[0]!]), (node) => machines.start(node));
  return { begin, end, blocksWrites: true };
}

export function isolation(direction: Direction): PortablePlan {
  return ({ machines: on, victims }) =>
    onEach(victims, (node) => on.isolate(node, direction), on.heal.bind(on));
}

/** The victims restart, and cannot catch up. */
function isolatedRestart(target: ProcessTarget): Fault {
  const { begin, end } = isolation('in')(target);
  const spawn = () => each(target.victims, (node) => target.machines.spawn(node));
  return { begin: () => crash(target).begin().then(begin).then(spawn), end };
}

/** Partitions the victims from the rest of their shard. Other shards still reach them. */
export function split({ machines, shard, victims }: Target): Fault {
  return {
    begin: () => each(victims, (node) => machines.cut(node, except(shard, victims))),
    end: () => each(shard, (node) => machines.heal(node)),
  };
}

export function shardPartition({ machines, shard }: Target): Fault {
  return { ...split({ machines, shard: machines.all, victims: shard }), blocksWrites: true };
}

function clockJump({ machines, shard, victims, random }: ProcessTarget): Fault {
  const ms = random.pick([-1, 1]) * Math.round(random.spread(2000, CLOCK_JUMP_MS_MAX));
  return {
    begin: () => each(victims, (node) => machines.skewClock(node, ms)),
    // A majority takes its shard's log time forward for good, and slots migrate only between shards whose
    // times agree. So all other clocks follow.
    end: async () => machines.alignClocks(ms > 0 && 2 * victims.length > shard.length ? ms : 0),
  };
}

export function fullDisk({ machines, victims }: Target): Fault {
  const isLow = async (node: Machine) => (await statusOf(node))?.diskLow === true;
  const disks = victims.map((node) => machines.diskOf(node));
  return {
    ...onEach(disks, fillDisk, freeDisk),
    noticed: () => each(victims, (node) => until(`${node.id} to report a full disk`, () => isLow(node))),
  };
}

function badDisk(state: 'slow' | 'hung'): Plan {
  return ({ machines: on, victims }) =>
    onEach(
      victims,
      (node) => on.setDisk(node, state),
      (node) => on.setDisk(node, 'healthy'),
    );
}

const memberIdOf = async (node: Machine) =>
  (await waitFor(`the status of ${node.id}`, () => statusOf(node))).id;
const remove = async (cluster: Cluster, node: Machine) =>
  change(cluster, `DELETE /v1/cluster/members/${await memberIdOf(node)}`);

async function learner({ machines, cluster }: ProcessTarget): Promise<Fault> {
  const newcomer = await machines.join(await cluster.leader(), { KVORUM_LEARNER: 'true' });
  return {
    newcomer,
    begin: () => machines.spawn(newcomer),
    end: () => until(`${newcomer.id} to join`, async () => (await cluster.status(newcomer)) !== null),
    cleanUp: () => remove(cluster, newcomer).then(() => machines.discard(newcomer)),
  };
}

/** Replaces a follower, either with `--replace` or by removing it first. */
function replacement(removesFirst: boolean): Plan {
  return async ({ machines, cluster, shard, random }) => {
    const leader = await cluster.leader();
    const old = random.pick(except(shard, [leader]));
    const ids = except(shard, [old]).map(({ id }) => id);
    const newcomer = await machines.join(
      leader,
      removesFirst ? {} : { KVORUM_REPLACE: await memberIdOf(old) },
    );
    const begin = async (): Promise<void> => {
      if (removesFirst) {
        await remove(cluster, old);
        await voters(cluster, ids);
        await machines.kill(old);
      }
      await machines.spawn(newcomer);
    };
    const end = () => voters(cluster, [...ids, newcomer.id]).then(() => machines.discard(old));
    return { newcomer, begin, end };
  };
}

export const idle: Plan = () => once(async () => {});

/** By kind and name. Migrations are not listed, because they run alongside these: see `injector.ts`. */
export const FAULTS: Readonly<Record<string, Readonly<Record<string, Plan>>>> = {
  kill: { crash, shutdown: pair('stop', 'start'), outage },
  pause: { freeze },
  partition: {
    isolation: isolation('both'),
    'no-inbound': isolation('in'),
    'no-outbound': isolation('out'),
    'isolated-restart': isolatedRestart,
    disconnection,
    split,
    'shard-partition': shardPartition,
  },
  clock: { jump: clockJump },
  disk: { 'full-disk': fullDisk, 'slow-disk': badDisk('slow'), 'hung-disk': badDisk('hung') },
  admin: {
    idle,
    snapshot: ({ machines }) => once(() => machines.save()),
    transfer: ({ cluster }) => once(() => change(cluster, 'POST /v1/cluster/transfer')),
    learner,
    replacement: replacement(false),
    removal: replacement(true),
  },
};
