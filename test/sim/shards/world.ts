/**
 * Two or three shards in one process, from one seed: the real code above the log, under clients, operators
 * and faults. A run has a stormy part, and then a calm one in which everything must come to rest.
 *
 * | invariant | | checked in |
 * |---|---|---|
 * | OO | at most one shard owns a slot, at rest exactly one | `oracle.ts` |
 * | MV | a key arrives as it left, with version and deadline; time never runs back | `oracle.ts` |
 * | LZ, DU, EO | linearizable; no acknowledged write is lost; named writes run once | `ledger.ts` |
 * | OR | the pipelined requests of a connection take effect in order, across shards | `order.ts` |
 * | WA | EXEC notices every change since WATCH | `clients.ts` |
 * | HD | nobody sees a hidden key, and all of them go in the end | `oracle.ts`, `clients.ts` |
 * | CO | an acknowledged change of users is in all shards | `admin.ts` |
 * | RE | replicas are equal, however they were restored | `oracle.ts` |
 * | GO | no request is held beyond its limit, whatever fails; in peace all moves end | `caller.ts`, here |
 * | MP | in peace all nodes soon have one map, and two redirects suffice | `oracle.ts`, `clients.ts` |
 * | EX | a key that expires causes one event, in whichever shard | `oracle.ts` |
 * | FL | what FLUSHALL has taken never comes back | `ledger.ts` |
 * | PS | a subscriber hears each message once and in order, or is closed | `subscribers.ts` |
 * | UP | no entry of shards is written while a member can't read it | `upgrade.ts` |
 * | FR | an old copy stops, and no other shard does; a lost slot begins empty | `disaster.ts`, `oracle.ts` |
 */
import { snapshotOf } from '../../../src/store/testing/harness.ts';
import { Random } from '../random.ts';
import { Admin, type Order, ORDERS } from './admin.ts';
import { type Action, ACTIONS, Clients, RARE_ACTIONS } from './clients.ts';
import { COPIES, type Copy, loseAndRecover } from './disaster.ts';
import { Group } from './group.ts';
import { type Fault, FAULTS, Nemesis, type Outage, type Step, STEPS } from './nemesis.ts';
import { Network } from './network.ts';
import type { SimNode } from './node.ts';
import { Oracle } from './oracle.ts';
import { Subscribers } from './subscribers.ts';
import { Time } from './time.ts';
import { upgrade } from './upgrade.ts';

/** In virtual time. */
const STORM_MS = 1000;
const RUN_MS_MAX = 180_000;
const CLIENTS = 3;

/**
 * What a run is made of. A seed takes a part of each list: a fault that is rare among many is frequent among
 * few.
 */
export interface Plan {
  readonly shards: number;
  readonly nodes: number;
  readonly chunkBytes: number;
  readonly hasLongValues: boolean;
  readonly trouble: number;
  readonly actions: readonly Action[];
  /** The only command that changes the keys of all types; null for any. */
  readonly churn: string | null;
  readonly orders: readonly Order[];
  readonly faults: readonly Fault[];
  /** The entries at which faults strike. */
  readonly steps: readonly Step[];
  readonly outage: Outage | null;
  /** Whether the run begins at the release before. */
  readonly isUpgraded: boolean;
  /** Whether a shard is lost, and comes back from an old copy. */
  readonly hasDisaster: boolean;
  readonly copy: Copy;
}

function planOf(random: Random): Plan {
  const some = <Item>(items: readonly Item[], share: number): Item[] =>
    items.filter(() => random.chance(share));
  const hasDisaster = random.chance(0.2);
  // The operator of a recovery knows which shards there are, and the oracle takes no eviction for a loss.
  const fits = (item: Order | Fault): boolean => !hasDisaster || !['add', 'remove', 'memory'].includes(item);
  return {
    shards: random.pick([2, 2, 3]),
    nodes: random.pick([2, 2, 2, 3]),
    chunkBytes: random.pick([200, 600, 2000, 50_000]),
    hasLongValues: random.chance(0.2),
    trouble: random.pick([0, 0, 0.01, 0.04]),
    actions: ['named', 'churn', ...some(ACTIONS, 0.6), ...some(RARE_ACTIONS, 0.1)],
    churn: null,
    orders: ['move', 'move', ...some(ORDERS, 0.5).filter(fits)],
    faults: [...some(FAULTS, 0.3).filter(fits), ...some<Fault>(['flushAll'], 0.05)],
    steps: some(STEPS, 0.3),
    outage: random.chance(0.02) ? random.pick<Outage>(['down', 'down', 'cut', 'cut', 'silent']) : null,
    isUpgraded: random.chance(0.05),
    hasDisaster,
    copy: random.pick(COPIES),
  };
}

export interface Result {
  /** The first broken invariant; null for none. */
  readonly failure: string | null;
  readonly counts: ReadonlyMap<string, number>;
  readonly events: number;
  /** Equal for equal runs. */
  readonly fingerprint: string;
}

export async function simulate(
  seed: number,
  fixed: Partial<Plan> = {},
  trace?: (line: string) => void,
): Promise<Result> {
  const world = new World(seed, fixed, trace);
  const failure = await world.run();
  const { counts, time, groups } = world;
  const fingerprint = [time.now, time.events, ...groups.map(({ witness }) => witness.writeNumber)].join();
  return { failure, counts, events: time.events, fingerprint };
}

export class World {
  readonly time: Time = new Time();
  readonly random: Random;
  readonly plan: Plan;
  readonly counts: Map<string, number> = new Map();
  readonly network: Network = new Network(this);
  readonly oracle: Oracle = new Oracle(this);
  readonly nemesis: Nemesis = new Nemesis(this);
  readonly admin: Admin = new Admin(this);
  readonly subscribers: Subscribers = new Subscribers(this);
  readonly clients: Clients;
  readonly groups: Group[] = [];
  isCalm = false;
  readonly #trace: ((line: string) => void) | undefined;
  #failure: string | null = null;
  #waitsFor = 'the shards to be set up';
  #ids = 0;
  #disturbedUntil = 0;

  constructor(seed: number, fixed: Partial<Plan>, trace?: (line: string) => void) {
    this.random = Random.of(seed, 'shards');
    this.plan = { ...planOf(this.random), ...fixed };
    this.#trace = trace;
    this.note(JSON.stringify(this.plan));
    this.clients = new Clients(this);
    for (const name of ['main', 's2', 's3'].slice(0, this.plan.shards))
      this.groups.push(new Group(this, name, this.plan.nodes));
  }

  /** Resolves to the first failure. */
  async run(): Promise<string | null> {
    let isOver = false;
    this.start(this.#play().then(() => (isOver = true)));
    this.time.after(RUN_MS_MAX, () => this.fail(`GO: in peace the run still waits: ${this.#waitsFor}`));
    await this.time.run(() => isOver || this.#failure !== null).catch((error: unknown) => this.fail(error));
    return this.#failure;
  }

  /** The time of a message or a commit, in ms. */
  delay(): number {
    return this.random.spread(0.2, 4);
  }

  /** Sleeps for `ms`, or much less while slots move: that is when requests find faults. */
  async pause(ms: number): Promise<void> {
    const isMoving = (): boolean => this.groups.some(({ witness }) => witness.shard.receiving !== null);
    await this.time.sleep(Math.min(ms, 4));
    for (let left = ms; left > 4 && !isMoving(); left -= 20) await this.time.sleep(Math.min(left, 20));
  }

  /** Something keeps nodes from knowing the map, or changes it, for so long from now. */
  disturb(ms: number): void {
    this.#disturbedUntil = Math.max(this.#disturbedUntil, this.time.now + ms);
  }

  get peaceMs(): number {
    return this.time.now - this.#disturbedUntil;
  }

  /** Resolves when `unrest` names nothing more to wait for. */
  async until(unrest: () => string | null): Promise<void> {
    for (let why; (why = unrest()) !== null; await this.time.sleep(Math.max(23, -this.peaceMs / 4)))
      this.#waitsFor = why;
  }

  newId(): string {
    return String(++this.#ids).padStart(40, '0');
  }

  /** Returns the shards that clients can know of. */
  knownGroups(): Group[] {
    return this.groups.filter(
      ({ name, witness }) =>
        name === 'main' || (this.oracle.isListed(name) && witness.shard.state?.isRetired === false),
    );
  }

  /** Returns a node of these. It may be down. */
  anyNode(): SimNode {
    const node = this.random.pick(this.random.pick(this.knownGroups()).nodes);
    // A node that has not applied the entry by which its shard joined is a cluster of its own.
    const hasJoined = node.store.shard.hasOthers || !node.group.witness.shard.hasOthers;
    return hasJoined ? node : (this.groups[0]!.leader ?? this.groups[0]!.nodes[0]!);
  }

  start(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.fail(error));
  }

  count(situation: string): void {
    this.counts.set(situation, (this.counts.get(situation) ?? 0) + 1);
  }

  note(text: string): void {
    this.#trace?.(`${this.time.now.toFixed(1).padStart(8)} ${text}`);
  }

  check(holds: boolean, broken: () => string): void {
    if (!holds) this.fail(broken());
  }

  fail(error: unknown): void {
    this.#failure ??= error instanceof Error ? (error.stack ?? error.message) : String(error);
  }

  async #play(): Promise<void> {
    const { time, groups, admin, oracle, plan, clients } = this;
    // The first entries bring the version of each cluster.
    await time.sleep(120);
    const sessions = await clients.prepare(CLIENTS);
    if (plan.isUpgraded) {
      let isOver = false;
      const upgrades = Promise.all(groups.map((group) => upgrade(this, group))).then(() => (isOver = true));
      await Promise.all([upgrades, clients.runUntil(() => isOver)]);
    }
    const unsharded = plan.hasDisaster ? groups.map(({ witness }) => snapshotOf(witness)) : [];
    while (!(await admin.forbidCrossSlot())) await time.sleep(10);
    for (const group of groups.slice(1, plan.orders.includes('add') ? 2 : 3))
      for (; !oracle.isListed(group.name); await time.sleep(1)) await admin.add(group);
    time.after(STORM_MS, () => (this.isCalm = true));
    if (plan.actions.includes('push')) this.start(clients.consume());
    this.start(this.nemesis.run());
    const actors = Promise.all([
      ...sessions.map((session) => clients.run(session)),
      admin.run(),
      admin.run(),
      ...(plan.hasDisaster ? [loseAndRecover(this, unsharded)] : []),
    ]);
    this.start(actors);
    await time.sleep(STORM_MS);
    this.#waitsFor = 'a client or an operator has no answer';
    await this.nemesis.heal();
    await actors;
    const unrest = (): string | null => oracle.unrest() ?? clients.unrest() ?? this.subscribers.unrest();
    await this.until(unrest);
    await clients.finish();
    await this.until(unrest);
    oracle.finish();
    for (const { witness } of groups)
      for (const { outcome, retries } of witness.shard.state?.history ?? [])
        this.count(retries > 0 ? 'move tried again' : `move ${outcome}`);
  }
}
