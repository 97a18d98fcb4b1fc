/**
 * Injects faults at random times, and also exactly at the log entries of a slot migration, which random
 * timing would rarely hit.
 */
import type { Entry } from '../../../src/raft/types.ts';
import { call, command } from './caller.ts';
import { TAGS } from './clients.ts';
import type { Group } from './group.ts';
import type { World } from './world.ts';

export const FAULTS = [
  'depose',
  'crash',
  'crashAny',
  'crashBoth',
  'down',
  'stall',
  'cut',
  'disk',
  'clock',
  'memory',
  'cancel',
  'flush',
] as const;
export type Fault = (typeof FAULTS)[number] | 'flushAll';

/** Duration in ms of each kind of shard outage. All are longer than any request may wait. */
const OUTAGE_MS = { down: 13_000, cut: 13_000, silent: 75_000 } as const;
export type Outage = keyof typeof OUTAGE_MS;

/**
 * The types of log entries in a migration and in a recovery. `accept` stands for the last `take` entry, after
 * which the target serves the slots.
 */
export const STEPS = [
  'begin',
  'offer',
  'take',
  'close',
  'release',
  'accept',
  'drop',
  'end',
  'told',
  'sweep',
  'freeze',
  'recover',
] as const;
/** The messages of two-phase commit. A shard writes them far more often than the other steps. */
export const TRANSACTION_STEPS = ['prepare', 'decide', 'commit', 'abort', 'resolve', 'forget'] as const;
export type Step = (typeof STEPS | typeof TRANSACTION_STEPS)[number];

/** The chance of a fault at a step, for the frequent steps. */
const FAULT_CHANCES: Readonly<Record<string, number>> = {
  take: 0.05,
  prepare: 0.015,
  decide: 0.04,
  commit: 0.04,
  abort: 0.02,
  resolve: 0.1,
  forget: 0.1,
};

function stepOf(entry: string): string | undefined {
  if (entry.includes('"handover":{')) return 'accept';
  return /\{"type":"(\w+)"/.exec(entry)?.[1] ?? (entry.includes('"coordinator":') ? 'prepare' : undefined);
}

export class Nemesis {
  readonly #world: World;
  #isActive = false;
  #hasLimitedMemory = false;
  #hadOutage = false;

  constructor(world: World) {
    this.#world = world;
  }

  async run(): Promise<void> {
    const world = this.#world;
    const { random, plan } = world;
    this.#isActive = true;
    world.network.rpcFaultRate = plan.rpcFaultRate;
    while (!world.faultsStopped) {
      await world.time.sleep(random.spread(20, 0.6 * plan.faultPhaseMs));
      if (plan.faults.length > 0) this.#inject(random.pick(plan.faults), random.pick(world.groups));
      if (plan.hasEndlessReadLeases) this.#inject('depose', random.pick(world.groups));
    }
  }

  /** Ends the faults that do not end automatically. */
  async heal(): Promise<void> {
    const world = this.#world;
    world.network.rpcFaultRate = 0;
    world.disturb(800);
    for (const group of world.groups)
      group.clockOffsetMs = Math.max(...world.groups.map((each) => each.clockOffsetMs));
    // Remove the memory limit twice, because a delayed RPC may set it again.
    for (let left = this.#hasLimitedMemory ? 2 : 0; left > 0; await world.time.sleep(left > 0 ? 1000 : 0))
      if ((await call(world, 'proxy', command(['config', 'set', 'maxmemory', '0']))).kind === 'reply') left--;
  }

  saw(moment: 'proposed' | 'committed', group: Group, entry: Entry): void {
    if (!this.#isActive) return;
    const world = this.#world;
    const { random, plan } = world;
    const { payload } = entry;
    const text = Buffer.from(payload.buffer, payload.byteOffset, payload.length).toString('latin1', 0, 600);
    const type = stepOf(text);
    if (type === undefined) return;
    world.note(`${group.name} has ${moment} ${type}`);
    if (type === 'withdraw' && moment === 'committed') world.count('move withdrawn');
    const isDropped = group.witness.shard.state?.arrivals[0]?.phase === 'dropped';
    if (type === 'accept' && moment === 'committed' && isDropped) world.count('last chunk after a drop');
    const isCritical = type === 'release' || (type === 'decide' && plan.transactions !== null);
    if (isCritical && plan.outage !== null) world.time.after(0, () => this.#beginOutage(group));
    if (world.faultsStopped || plan.faults.length === 0 || !plan.steps.some((step) => step === type)) return;
    if (!random.chance(FAULT_CHANCES[type] ?? 0.3)) return;
    const fault = random.pick(plan.faults);
    const { state } = group.witness.shard;
    const partner = state?.departure?.move.to ?? state?.arrivals[0]?.move.from;
    const target = random.chance(0.6) ? group : (world.groups.find(({ name }) => name === partner) ?? group);
    const { leader } = group;
    world.time.after(random.chance(0.5) ? 0 : world.delay(), () => {
      // The fault hits before the commit, between the commit and the leader's reply, or after the reply.
      const isApplied = (leader?.store.appliedIndex ?? 0) >= entry.index;
      const when = group.committedAt(entry.index) !== entry ? 'before' : isApplied ? 'after' : 'in';
      if (!world.faultsStopped) world.count(`fault ${when} ${type}`);
      this.#inject(fault, target);
    });
  }

  /**
   * Starts an outage once per run, during a cutover or a commit, because that is when requests have to wait.
   */
  #beginOutage(oldOwner: Group): void {
    const world = this.#world;
    const { random, time, network, plan } = world;
    if (this.#hadOutage || world.faultsStopped || plan.outage === null) return;
    this.#hadOutage = true;
    const [group, ms] = [random.chance(0.5) ? oldOwner : random.pick(world.groups), OUTAGE_MS[plan.outage]];
    world.note(`outage: ${group.name} is ${plan.outage}`);
    world.disturb(ms);
    world.coverage.fault('outage', group);
    // Send extra requests during the outage, because the regular clients stop when the fault phase ends.
    for (const tag of TAGS)
      for (const way of ['proxy', 'redirects'] as const)
        time.after(random.spread(1, 6000), () =>
          world.start(call(world, way, command(['del', `${tag}flag`]))),
        );
    if (plan.outage === 'down') return group.nodes.forEach((node) => group.crash(node, ms));
    const set = network[plan.outage];
    set.add(group);
    time.after(ms, () => set.delete(group));
  }

  #inject(fault: Fault, group: Group): void {
    const world = this.#world;
    const { random, time, network } = world;
    if (world.faultsStopped) return;
    const ms = random.spread(5, world.plan.faultPhaseMs / 2);
    world.note(`fault: ${fault} at ${group.name} for ${Math.round(ms)} ms`);
    world.disturb(ms);
    world.coverage.fault(fault, group);
    const flush = (args: string[]): unknown =>
      group.leader && world.start(call(world, 'direct', command(args, 1), group.leader));
    const crashLeader = (each: Group): void => void (each.leader && each.crash(each.leader, ms));
    const faults: Record<Fault, () => unknown> = {
      depose: () => group.depose(random.spread(1, 100)),
      crash: () => crashLeader(group),
      crashAny: () => group.crash(random.pick(group.nodes), ms),
      crashBoth: () => world.groups.forEach(crashLeader),
      down: () => group.nodes.forEach((node) => group.crash(node, ms)),
      stall: () => (random.pick(group.nodes).stalledUntil = time.now + ms),
      cut: () => (network.cut.add(group), time.after(ms, () => network.cut.delete(group))),
      disk: () => ((group.isDiskFull = true), time.after(ms, () => (group.isDiskFull = false))),
      clock: () => (group.clockOffsetMs = random.pick([0, 50, 300, 900, 1500])),
      memory: () => world.start(this.#limitMemory(group, ms)),
      cancel: () => world.start(world.admin.cancel()),
      flush: () => flush(['flushdb']),
      flushAll: () => flush(['flushall']),
    };
    faults[fault]();
  }

  /** Sets a memory limit for `ms`. Only keys with a TTL are evicted, so the ledgers survive. */
  async #limitMemory({ witness }: Group, ms: number): Promise<void> {
    const world = this.#world;
    this.#hasLimitedMemory = true;
    const policy = world.random.pick(['noeviction', 'volatile-random']);
    const bytes = String(Math.max(1, witness.bytes - 100));
    await call(world, 'proxy', command(['config', 'set', 'maxmemory', bytes, 'maxmemory-policy', policy]));
    await world.time.sleep(ms);
    await call(world, 'proxy', command(['config', 'set', 'maxmemory', '0']));
  }
}
