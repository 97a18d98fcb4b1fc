/** Faults: at random times, and right at the entries of a move, where chance alone would rarely hit. */
import type { Entry } from '../../../src/raft/types.ts';
import { call, command } from './caller.ts';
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
export type Fault = (typeof FAULTS)[number];

/** The entries of a move. `accept` is the last `take`. */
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
] as const;
export type Step = (typeof STEPS)[number];

export class Nemesis {
  readonly #world: World;
  #isActive = false;
  #hasLimitedMemory = false;

  constructor(world: World) {
    this.#world = world;
  }

  async run(): Promise<void> {
    const world = this.#world;
    const { random, plan } = world;
    this.#isActive = true;
    world.network.trouble = plan.trouble;
    while (!world.isCalm) {
      await world.time.sleep(random.spread(20, 600));
      if (plan.faults.length > 0) this.#strike(random.pick(plan.faults), random.pick(world.groups));
    }
  }

  /** Ends the faults that don't end by themselves. */
  async heal(): Promise<void> {
    const world = this.#world;
    world.network.trouble = 0;
    for (const group of world.groups)
      group.clockOffsetMs = Math.max(...world.groups.map((each) => each.clockOffsetMs));
    // A late question may set the limit again.
    for (let left = this.#hasLimitedMemory ? 2 : 0; left > 0; await world.time.sleep(left > 0 ? 1000 : 0))
      if ((await call(world, 'proxy', command(['config', 'set', 'maxmemory', '0']))).kind === 'reply') left--;
  }

  saw(moment: 'proposed' | 'committed', group: Group, { payload }: Entry): void {
    if (!this.#isActive) return;
    const world = this.#world;
    const { random, plan } = world;
    const text = Buffer.from(payload.buffer, payload.byteOffset, payload.length).toString('latin1', 0, 600);
    const type = text.includes('"handover":{') ? 'accept' : /\{"type":"(\w+)"/.exec(text)?.[1];
    if (type === undefined) return;
    world.note(`${group.name} has ${moment} ${type}`);
    const isDropped = group.witness.shard.state?.arrivals[0]?.phase === 'dropped';
    if (type === 'accept' && moment === 'committed' && isDropped) world.count('last chunk after a drop');
    if (world.isCalm || plan.faults.length === 0 || !plan.steps.some((step) => step === type)) return;
    if (!random.chance(type === 'take' ? 0.05 : 0.3)) return;
    const fault = random.pick(plan.faults);
    const { state } = group.witness.shard;
    const partner = state?.departure?.move.to ?? state?.arrivals[0]?.move.from;
    const target = random.chance(0.6) ? group : (world.groups.find(({ name }) => name === partner) ?? group);
    world.count(`fault at ${type}`);
    world.time.after(random.chance(0.5) ? 0 : world.delay(), () => this.#strike(fault, target));
  }

  #strike(fault: Fault, group: Group): void {
    const world = this.#world;
    const { random, time, network } = world;
    if (world.isCalm) return;
    const ms = random.spread(5, 500);
    world.note(`fault: ${fault} at ${group.name} for ${Math.round(ms)} ms`);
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
      flush: () => group.leader && world.start(call(world, 'direct', command(['flushdb'], 1), group.leader)),
    };
    faults[fault]();
  }

  /** Only keys with a deadline are evicted, so the ledgers stay. */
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
