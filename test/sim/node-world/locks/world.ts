/**
 * Leases and locks in the node world. Plain RESP clients and the logic of `kvorum/client` compete for locks
 * while nodes crash, pause and are partitioned, wall clocks jump, and clients are paused, killed and cut off.
 *
 * After every applied entry, the world reads the newest store. It adds the state of each lock to the history,
 * so that `test/soak/locks/checker.ts` knows the exact time of every grant and loss. It also checks that no
 * lease ends within its TTL of a renewal, and that no key or claim outlives its lease. When the faults have
 * stopped, every client must get a lock, and all abandoned leases must end.
 */
import { FORMAT_MAX } from '../../../../src/store/entry-format.ts';
import { checkLocks, describeViolation, type LockCounts } from '../../../soak/locks/checker.ts';
import { Contender, type ContenderOptions } from '../../../soak/locks/contender.ts';
import { LibraryContender } from '../../../soak/locks/library-contender.ts';
import type { LockEvent } from '../../../soak/locks/history.ts';
import { counterOf, fieldOf, type LockSpec, registrationOf, stateOf } from '../../../soak/locks/protocol.ts';
import { check, Failure } from '../../failure.ts';
import { Random } from '../../random.ts';
import type { TraceRecord } from '../../trace.ts';
import type { Machine } from '../machine.ts';
import { NodeNemesis, type NodeProfile, planNodes } from '../nemesis.ts';
import { ELECTION_HEARTBEATS, NodeWorld, type NodeWorldOptions } from '../world.ts';
import { ClientProcess, type Stage } from './client-process.ts';
import { simulatedLibrary } from './library.ts';
import type { LeaseMode } from '../../read-leases.ts';
import { LEASE_SCENARIOS } from '../../coverage.ts';

const FAULTS_MS = 5000;
/** Leaves time for a leader to get a read lease, be suspended and return. */
const LEASE_FAULTS_MS = 15_000;
const TTL_MS = { min: 300, max: 1500 } as const;
const CONVERGENCE_MS = 60_000;
const HEARTBEAT_MS = 100;
/** Maximum relative error of a monotonic clock's speed. */
const DRIFT = 0.001;
/** How much a fast clock can shorten a lease of the workload. */
const EARLY_MS_MAX = TTL_MS.max * DRIFT;
const YEAR_MS = 365 * 24 * 3_600_000;
/** Faults of `nemesis.ts` that are left out. Its clocks can run twice as fast, which no lease survives. */
const OMITTED: readonly NodeProfile['faults'][number][] = ['clock', 'lull', 'corruption'];
const OWN_FAULTS = [
  'client pauses',
  'client kills',
  'client partitions',
  'slow clients',
  'clock jumps',
] as const;
const NODE_COUNTS = [
  'kills',
  'power losses',
  'partitions',
  'pauses',
  'leaders deposed',
  'snapshots installed',
  'starts from a snapshot',
] as const;
const LOCK_COUNTS: Readonly<Record<keyof LockCounts, string>> = {
  grants: 'grants',
  handoffs: 'handoffs to a waiter',
  orderedPairs: 'pairs of waiters served in order',
  expiries: 'locks lost by expiry',
  timelyAborts: 'signals that aborted before the loss',
  acceptedWrites: 'guarded writes accepted',
  rejectedWrites: 'guarded writes rejected',
};

/** Everything that a run counts. */
export const SITUATIONS: readonly string[] = [
  ...NODE_COUNTS,
  ...OWN_FAULTS,
  ...Object.values(LOCK_COUNTS),
  'leases expired',
];

export interface LockRun {
  readonly failure: Failure | null;
  readonly steps: number;
  readonly hash: number;
  readonly counts: ReadonlyMap<string, number>;
}

export async function simulateLocks(
  seed: number,
  watch: ((record: TraceRecord) => void) | null = null,
  readLease?: LeaseMode,
): Promise<LockRun> {
  const { options, profile } = planNodes(seed, watch);
  const random = Random.of(seed, 'locks');
  const world = new LockWorld({ ...options, readLease, snapshotEntries: random.pick([10, 40, 200]) });
  const electionMs = HEARTBEAT_MS * ELECTION_HEARTBEATS;
  const faults = profile.faults.filter((fault) => !OMITTED.includes(fault));
  let failure: Failure | null = null;
  try {
    await world.runWithFaults({
      faults: faults.length > 0 ? faults : ['kill'],
      faultMs: electionMs * random.spread(0.5, 3),
      downMs: electionMs * random.spread(0.3, 3),
    });
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    failure = error;
  }
  const { trace } = world.world;
  return { failure, steps: trace.steps, hash: trace.hash >>> 0, counts: world.counts };
}

export class LockWorld implements Stage {
  readonly world: NodeWorld;
  readonly history: LockEvent[] = [];
  readonly counts: Map<string, number> = new Map();
  slowRate = 0;
  readonly #random: Random;
  readonly #locks: readonly LockSpec[];
  readonly #clients = new Map<ClientProcess, Contender | LibraryContender>();
  /** By lease: until when it must exist. */
  readonly #promises = new Map<number, number>();
  #leases: ReadonlySet<number> = new Set();
  #started = 0;
  #observedIndex = 0;

  /** The options for other kinds of clients are ignored. */
  constructor(options: NodeWorldOptions) {
    const others = { clients: 0, generating: 0, scripting: 0, waiting: 0 };
    const clocks = { heartbeatMs: HEARTBEAT_MS, majorityHasCorrectClocks: false };
    this.world = new NodeWorld({ ...options, ...others, ...clocks, isLight: true });
    this.world.onSettled = () => this.#observe();
    const random = (this.#random = Random.of(options.seed, 'lock clients'));
    const limits = random.pick([[1], [1], [2], [1, 1], [1, 3]]);
    this.#locks = limits.map((limit, at) => ({ name: `{lock${at}}`, limit }));
    for (const { clock } of this.world.machines) clock.rate = 1 + random.between(-DRIFT, DRIFT);
  }

  readonly promised = (lease: number, until: number): void => {
    this.#promises.set(lease, until);
  };

  /** Runs until the new cluster has reached the version that supports leases. */
  start(): Promise<void> {
    const isReady = (): boolean => this.world.leader()?.store?.format === FORMAT_MAX;
    return this.world.runUntil('the latest cluster version', isReady, CONVERGENCE_MS);
  }

  async runWithFaults(profile: NodeProfile): Promise<void> {
    const { world } = this;
    await this.start();
    for (let left = 3 + this.#random.below(3); left > 0; left -= 1) this.#startClient();
    const nemesis = new NodeNemesis(world, profile);
    this.#scheduleFault(this.#random.shuffled(OWN_FAULTS).slice(this.#random.below(OWN_FAULTS.length)));
    await world.run(world.options.readLease === undefined ? FAULTS_MS : LEASE_FAULTS_MS);
    nemesis.stopFaults();
    this.slowRate = 0;
    try {
      await this.#converge();
    } finally {
      // A violation in the history explains more than the hang that it may have caused.
      this.#judge();
    }
  }

  #count(what: string, times = 1): void {
    if (times > 0) this.counts.set(what, (this.counts.get(what) ?? 0) + times);
  }

  #startClient(): void {
    const random = this.#random;
    this.#started += 1;
    const name = `c${this.#started}`;
    const process = new ClientProcess(this, name);
    const { environment } = process;
    const options: ContenderOptions = {
      client: name,
      name,
      locks: this.#locks,
      ttlMs: Math.round(random.spread(TTL_MS.min, TTL_MS.max)),
      thinkMs: random.spread(20, 200),
      timeoutMs: random.pick([300, 1000]),
    };
    const contender = random.chance(0.5)
      ? new Contender(environment, options)
      : new LibraryContender(environment, options, simulatedLibrary(environment, options.timeoutMs));
    this.#clients.set(process, contender);
    this.world.disturb();
    contender.run().then(
      () => this.#clients.delete(process),
      (error: unknown) => this.world.fail('LK', `${process.name}: ${String(error)}`),
    );
  }

  #scheduleFault(faults: readonly (typeof OWN_FAULTS)[number][]): void {
    const { world } = this;
    const random = this.#random;
    world.schedule.after(random.between(100, 1500), null, () => {
      if (world.faultsStopped) return;
      const fault = random.pick(faults);
      const client = random.pick([...this.#clients.keys()]);
      world.note(null, `${fault}${fault.startsWith('client') ? `: ${client.name}` : ''}`);
      this.#count(fault);
      this.#inject(fault, client);
      this.#scheduleFault(faults);
    });
  }

  #inject(fault: (typeof OWN_FAULTS)[number], client: ClientProcess): void {
    const { world } = this;
    const random = this.#random;
    switch (fault) {
      case 'client pauses':
        client.pause(random.spread(100, 2500));
        break;
      case 'client kills':
        client.kill();
        this.#clients.delete(client);
        this.#startClient();
        break;
      case 'client partitions':
        client.cutUntil = Math.max(client.cutUntil, world.now + random.spread(100, 2500));
        break;
      case 'slow clients':
        this.slowRate = random.pick([0, 0.05, 0.3]);
        break;
      case 'clock jumps': {
        const offsetMs = random.between(-1, 1) * random.spread(100, YEAR_MS);
        const machines = random.chance(0.5)
          ? world.machines
          : [world.leader() ?? random.pick(world.machines)];
        for (const { clock } of machines) clock.wallOffsetMs = offsetMs;
        break;
      }
    }
  }

  async #converge(): Promise<void> {
    const { world } = this;
    const before = [...this.#clients.values()].map((contender) => ({ contender, grants: contender.grants }));
    const areServed = (): boolean => before.every(({ contender, grants }) => contender.grants > grants);
    await world.runUntil('every client gets a lock', areServed, CONVERGENCE_MS);
    world.clientsActive = false;
    await world.runUntil('every client finishes', () => this.#clients.size === 0, CONVERGENCE_MS);
    const isIdle = (): boolean => this.#leases.size === 0 && world.hasConverged();
    await world.runUntil('all abandoned leases end', isIdle, CONVERGENCE_MS);
    world.compareAll();
    const keys = Number(world.leader()?.query('DBSIZE'));
    const counters = Number(world.leader()?.query('EXISTS', ...this.#locks.map(counterOf)));
    check(keys === counters, 'LK', () => `${keys - counters} keys have outlived their leases`);
    for (const lock of this.#locks) {
      const written = Number(world.leader()?.query('GET', counterOf(lock)));
      const attempts = new Set(
        this.history.flatMap((one) => (one.type === 'request' && one.lock === lock.name ? one.attempt : [])),
      );
      const lost = this.history.find(
        (one) => one.type === 'write' && attempts.has(one.attempt) && (one.sequence ?? 0) > written,
      );
      check(lost === undefined, 'LK', () => `the counter is ${written} after ${JSON.stringify(lost)}`);
    }
  }

  #judge(): void {
    const { violations, counts } = checkLocks(this.history);
    for (const [name, what] of Object.entries(LOCK_COUNTS))
      this.#count(what, counts[name as keyof LockCounts]);
    for (const what of [...NODE_COUNTS, ...LEASE_SCENARIOS]) this.#count(what, this.world.coverage.of(what));
    check(violations.length === 0, 'LK', () => violations.slice(0, 3).map(describeViolation).join('\n'));
  }

  /** A store that has applied more than any before it holds the current state of the cluster. */
  #observe(): void {
    for (const machine of this.world.machines) {
      const index = machine.store?.appliedIndex ?? 0;
      if (index <= this.#observedIndex || machine.restoring) continue;
      this.#observedIndex = index;
      this.#observeLeases(machine);
      for (const { name } of this.#locks) this.#observeLock(machine, name);
    }
  }

  #observeLeases(machine: Machine): void {
    const { now } = this.world;
    const listed = machine.query('KVORUM.LEASE', 'LIST', 'COUNT', '1000');
    const leases = new Set(Array.isArray(listed) ? listed.map((one) => Number(fieldOf(one, 'id'))) : []);
    for (const lease of this.#leases) {
      if (leases.has(lease)) continue;
      if (this.#promises.get(lease) !== 0) this.#count('leases expired');
      const key = registrationOf(lease);
      check(machine.query('EXISTS', key) === 0, 'LK', () => `${key} has outlived its lease`);
    }
    this.#leases = leases;
    for (const [lease, until] of this.#promises)
      check(
        leases.has(lease) || now >= until - EARLY_MS_MAX,
        'LK',
        () => `lease ${lease} ended ${until - now} ms early`,
      );
  }

  #observeLock(machine: Machine, lock: string): void {
    const { now } = this.world;
    const { holders, waiters } = stateOf(machine.query('KVORUM.LOCKINFO', lock));
    this.history.push({ type: 'state', sentAt: now, at: now, lock, holders, waiters });
    for (const lease of [...holders.map((holder) => holder.lease), ...waiters])
      check(this.#leases.has(lease), 'LK', () => `lease ${lease} has ended, but still claims ${lock}`);
  }
}
