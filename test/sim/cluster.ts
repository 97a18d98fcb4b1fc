/**
 * A whole cluster in one process: the real consensus core in a simulated world of clocks, disks, network,
 * snapshot files and clients. The {@link Cluster} plays the role that the server's driver has in
 * production. Every delay is drawn from one seed, and {@link Checks} verifies every step.
 *
 * ```
 *   nemesis.ts / a scenario: crash, pause, cut, propose, read, …
 *        │
 *   cluster.ts ── step ──▶ src/raft ── effects ──▶ disk.ts, network.ts, state machine
 *        │                                              │
 *   checks.ts: invariants after every step      schedule.ts: virtual time
 * ```
 */
import { whileBusy } from '../../src/raft/busy.ts';
import { isVoter, membersOf, EMPTY_CONFIGURATION, standingOf } from '../../src/raft/configuration.ts';
import { COMMIT_WAIT_MS } from '../../src/raft/deferral.ts';
import { configurationOf, type Limits, type Node, openNode, step } from '../../src/raft/node.ts';
import {
  asIndex,
  asNodeId,
  type Configuration,
  type Effect,
  type Entry,
  EntryType,
  type Event,
  type Index,
  InvariantError,
  type Member,
  type MembershipChange,
  type Message,
  type NodeId,
  type Outbound,
  type SnapshotMeta,
  type Term,
} from '../../src/raft/types.ts';
import { Checks, payloadOf, proposalOf } from './checks.ts';
import { Coverage } from './coverage.ts';
import { Disk, type Mutation } from './disk.ts';
import { check, Failure } from './failure.ts';
import { HEALTHY_NETWORK, Network, type NetworkConditions } from './network.ts';
import { clockStart, type Origin, snapshotAt, ZERO } from './origin.ts';
import { Random } from './random.ts';
import { type Process, Schedule } from './schedule.ts';
import { Trace, type TraceRecord } from './trace.ts';
import { newConfiguration, numberedMembers } from '../../src/raft/testing/configurations.ts';
import { countLeasedRead, FIRST_READ_MS, type LeaseMode } from './read-leases.ts';

export interface ClusterOptions {
  readonly seed: number;
  readonly origin: Origin;
  readonly voters: number;
  readonly learners: number;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  /** Time between two ticks of a node. */
  readonly tickMs: number;
  readonly limits: Partial<Limits>;
  /** Number of applied entries between two snapshots. 0 disables snapshots. */
  readonly snapshotEntries: number;
  /** Number of entries before a snapshot's index that compaction keeps in the log. */
  readonly snapshotTail: number;
  /** Latency of disks and network links when there are no faults. */
  readonly hardware: Hardware;
  /** Whether the transport rejects messages from removed nodes. If not, the core must handle them. */
  readonly refusesRemoved: boolean;
  readonly mutation: Mutation | null;
  readonly readLease?: LeaseMode | undefined;
  /** Called with every record of the trace. */
  readonly watch: ((record: TraceRecord) => void) | null;
}

/** Duration of a disk write, and latency of a message. */
export interface Hardware {
  readonly disk: DiskSpeed;
  readonly link: DiskSpeed;
}

export const FAST_HARDWARE: Hardware = {
  disk: { minMs: 0.2, maxMs: 2 },
  link: { minMs: HEALTHY_NETWORK.minDelayMs, maxMs: HEALTHY_NETWORK.maxDelayMs },
};

export const CALM: Omit<ClusterOptions, 'seed'> = {
  origin: ZERO,
  voters: 3,
  learners: 0,
  heartbeatMs: 100,
  electionMs: 1000,
  tickMs: 25,
  limits: {},
  snapshotEntries: 0,
  snapshotTail: 0,
  hardware: FAST_HARDWARE,
  refusesRemoved: true,
  mutation: null,
  watch: null,
};

/** Duration of the disk and snapshot work of a node, in ms. */
export interface DiskSpeed {
  readonly minMs: number;
  readonly maxMs: number;
}

/** Number of steps between two full inspections of a node's log and queues. */
const INSPECTION_STEPS = 500;
/** A snapshot takes this many times as long as an ordinary disk write. */
const SNAPSHOT_SLOWNESS = 10;
/** A log read takes this many times as long when the page cache has none of the entries. */
const COLD_READ_SLOWNESS = 20;
/** Maximum duration of a log read, in ms: a disk that is slow to sync still reads quickly. */
const READ_MS_MAX = 50;

/** A node takes up to this many times as long for a slow entry as the fastest one. */
export const SLOWNESS_MAX = 1.8;
/** Time between two progress reports of a slow entry, in ms. */
const PROGRESS_MS = 10;
/** Keeps the pause of a busy process from ending before its entry does, in ms. */
const AFTER_ENTRY_MS = 0.001;

/** A write that takes virtual time to apply. */
export interface SlowEntry {
  readonly ms: number;
  /** Whether the leader knows in advance that it is slow. */
  readonly isExpected: boolean;
}

export type StoppedClocks = 'none' | 'monotonic' | 'both';

export class Host implements Process {
  readonly id: NodeId;
  disk: Disk;
  /** Identifies the data directory of this node; see {@link Member}. */
  incarnation = 'first';
  /**
   * The disk that this node has lost. It is kept so that the checker knows which entries the node had
   * acknowledged.
   */
  private former: Disk | null = null;
  /** An operator's copy of the data directory. */
  copy: Disk | null = null;
  /** Source of all random decisions about this node. */
  readonly random: Random;
  life = 0;
  pausedUntil = 0;
  node: Node | null = null;
  /** The state machine: the last applied index, and a hash over everything applied. */
  applied: Index = asIndex(0);
  state = 0;
  restoring: SnapshotMeta | null = null;
  /** The slow entry or read that the process is running, with its start by the node's own clock. */
  running: { readonly startedAt: number; readonly until: number; readonly isEntry: boolean } | null = null;
  /** Number of `applyMore` events that are being processed or are due. */
  applySteps = 0;
  /** Whether the node sends messages while it is busy. Over TLS it does not. */
  sendsWhileBusy = true;
  savingSnapshot = false;
  /** Ids of the pending writes of clients connected to this node. */
  readonly proposals: Set<number> = new Set();
  /** Pending reads of clients connected to this node, each with the log index that it must observe. */
  readonly reads: Map<number, { readonly required: number; readonly mayBeStale: boolean }> = new Map();
  /**
   * Restarts at 1 with every process, so that a reply to a request of an earlier process could be mistaken
   * for the reply to a new request.
   */
  nextReadId = 1;
  /** Number of pending leadership transfer requests. */
  transfers = 0;
  /** Pending membership change requests. */
  readonly changes: Set<number> = new Set();
  /** The membership as the transport of this node knows it. */
  configuration: Configuration = EMPTY_CONFIGURATION;
  leaving: readonly Member[] = [];
  /** Index of `configuration` in the log of this node. */
  configurationIndex: Index = asIndex(0);
  recovering = false;
  /** Index of the last joint configuration that this node proposed since it last started. */
  jointIndex: Index = asIndex(0);
  wasLeader = false;
  persistSequence = 0;
  /** The node's own clock: `clockBase + (now − clockSince) × clockRate`, from `clockSince` on. */
  clockBase = 0;
  clockSince = 0;
  clockRate = 1;
  /** How far the wall clock is ahead of that clock. */
  wallOffsetMs = 0;
  diskSpeed: DiskSpeed;
  /** The set of unhealthy nodes that was last reported to this node. */
  unhealthy: ReadonlySet<NodeId> | null = null;
  /** The next disk write takes this much longer. */
  stallMs = 0;
  /** Until this time the disk has no free space for entries. */
  fullUntil = 0;

  constructor(id: NodeId, disk: Disk, random: Random, diskSpeed: DiskSpeed) {
    this.id = id;
    this.disk = disk;
    this.random = random;
    this.diskSpeed = diskSpeed;
  }

  get isUp(): boolean {
    return this.node !== null;
  }

  /** Whether the node lost its data directory and now runs with a different one under the same id. */
  get isImpostor(): boolean {
    return this.former !== null;
  }

  /** Replaces the lost data directory with one that has a different incarnation. */
  empty(disk: Disk): void {
    this.former = this.disk;
    this.copy = null;
    this.disk = disk;
    this.incarnation = 'second';
  }

  /**
   * See {@link Subject}. An impostor never makes up for its lost entries: the other nodes reject it, so it
   * never votes again.
   */
  owes(index: Index, term: Term): boolean {
    if (this.former !== null) return this.former.holds(index, term) || this.former.owes(index, term);
    return this.disk.owes(index, term);
  }

  get leads(): boolean {
    return this.node?.role.name === 'leader';
  }
}

export class Cluster {
  readonly options: ClusterOptions;
  readonly schedule: Schedule = new Schedule();
  readonly coverage: Coverage = new Coverage();
  readonly trace: Trace;
  readonly network: Network;
  readonly hosts: Host[];
  readonly checks: Checks;
  /** Called after the effects of every step, for faults that target specific events. */
  onStepped: ((host: Host, event: Event, effects: readonly Effect[]) => void) | null = null;
  private readonly byId = new Map<NodeId, Host>();
  private nextChange = 1;
  /** By the number of the write. */
  readonly slowEntries: Map<number, SlowEntry> = new Map();
  /** Unhealthy nodes, which should not be leader. Each node is notified on its next tick. */
  unhealthy: ReadonlySet<NodeId> = new Set();
  /**
   * Number of faults so far. A check that assumes a fault-free period is cancelled if this number increases
   * during the period.
   */
  disturbances = 0;
  /** The setting, which each node gets with its ticks. */
  readLeaseMs = 0;

  constructor(options: ClusterOptions) {
    this.options = options;
    this.trace = new Trace(options.watch);
    const members = numberedMembers(options.voters + options.learners, 'first');
    const configuration = newConfiguration(members, options.voters);
    const snapshot = snapshotAt(options.origin, configuration);
    this.hosts = members.map(({ id }) => {
      const disk = new Disk(configuration, options.mutation);
      if (snapshot !== null) disk.startFrom(snapshot);
      return new Host(id, disk, Random.of(options.seed, id), options.hardware.disk);
    });
    for (const host of this.hosts) this.byId.set(host.id, host);
    this.checks = new Checks(this.hosts, snapshot);
    this.network = new Network(
      this.schedule,
      options.seed,
      this.coverage,
      (from, to, message) => this.arrive(from, to, message),
      (from, to, message) => this.notArrived(from, to, message),
    );
    this.network.weather = this.healthyNetwork;
    for (const host of this.hosts) this.start(host);
  }

  /** Network conditions when there are no faults. */
  get healthyNetwork(): NetworkConditions {
    const { minMs, maxMs } = this.options.hardware.link;
    return { ...HEALTHY_NETWORK, minDelayMs: minMs, maxDelayMs: maxMs };
  }

  // --- Time ------------------------------------------------------------------------------------------------

  get now(): number {
    return this.schedule.now;
  }

  /** Advances virtual time by `ms`. */
  run(ms: number): void {
    const wait = { over: false };
    this.schedule.after(ms, null, () => {
      wait.over = true;
    });
    while (!wait.over && this.schedule.next());
  }

  /** Advances virtual time until `condition` holds. Fails with a liveness violation after `withinMs`. */
  runUntil(what: string, condition: () => boolean, withinMs: number): void {
    const end = this.now + withinMs;
    while (!condition()) {
      check(
        this.now <= end && this.schedule.next(),
        'LV',
        () => `${what}: not within ${withinMs} ms. ${this.summary()}`,
      );
    }
  }

  /** Summarizes the state of every node, for failure messages. */
  summary(): string {
    const nodes = this.hosts.map(({ id, node, applied, proposals, reads, transfers, changes }) => {
      if (node === null) return `${id} down`;
      const { term, commitIndex, log, role } = node;
      const open = Object.entries({
        writes: proposals.size,
        reads: reads.size,
        transfers,
        changes: changes.size,
      }).map(([what, count]) => (count === 0 ? '' : ` open ${what} ${count}`));
      return (
        `${id}${node.recovering ? ' recovering' : ''} ${role.name} term ${term} log ${log.firstIndex}-${log.lastIndex} ` +
        `commit ${commitIndex} applied ${applied}${open.join('')}`
      );
    });
    return nodes.join('; ');
  }

  // --- Actions of scripts and the nemesis ------------------------------------------------------------------

  has(id: NodeId): boolean {
    return this.byId.has(id);
  }

  host(id: string): Host {
    const host = this.byId.get(asNodeId(id));
    if (host === undefined) throw new Error(`no host ${id}`);
    return host;
  }

  /** The leader of the latest term, if any. */
  leader(): Host | null {
    let best: Host | null = null;
    for (const host of this.hosts) {
      if (host.leads && host.node !== null && host.node.term > (best?.node?.term ?? 0)) best = host;
    }
    return best;
  }

  /**
   * Starts a new node with an empty log, before any member has added it. Returns `null` if the id is already
   * in use.
   */
  join(id: NodeId): Host | null {
    if (this.byId.has(id)) return null;
    this.coverage.count('nodes joined');
    const { mutation, seed, hardware } = this.options;
    const host = new Host(id, new Disk(null, mutation), Random.of(seed, id), hardware.disk);
    this.hosts.push(host);
    this.byId.set(id, host);
    this.checks.joined(host);
    this.start(host);
    return host;
  }

  start(host: Host): void {
    check(host.node === null, 'DC', () => `${host.id} is up`);
    const { options } = this;
    const { disk, random } = host;
    host.clockBase = clockStart(options.origin, random);
    host.clockSince = this.now;
    host.pausedUntil = 0;
    host.unhealthy = null;
    host.restoring = null;
    host.running = null;
    host.savingSnapshot = false;
    host.transfers = 0;
    host.changes.clear();
    host.jointIndex = asIndex(0);
    host.wasLeader = false;
    host.persistSequence = 0;
    host.nextReadId = 1;
    host.applied = disk.snapshot?.index ?? asIndex(0);
    host.state = disk.snapshot?.checksum ?? 0;
    const { id } = host;
    const { heartbeatMs, electionMs } = options;
    // Scripts count on messages being sent immediately, unless they set the limit.
    const limits = { deferMs: 0, ...options.limits };
    host.node = this.guarded(host, () =>
      openNode(
        { id, heartbeatMs, electionMs, seed: random.seed(), limits },
        disk.recover(),
        this.clock(host),
      ),
    );
    const { hardState, firstIndex, lastIndex, commit } = disk;
    const { term, vote } = hardState;
    const log = `log ${firstIndex}..${lastIndex} commit ${commit}`;
    this.trace.note(this.now, id, `starts: term ${term} vote ${vote ?? '-'} ${log}`);
    this.checks.opened(host, host.node);
    host.recovering = host.node.recovering;
    host.configuration = configurationOf(host.node);
    host.configurationIndex = host.node.log.configurationIndex;
    host.leaving = [];
    this.scheduleTick(host);
  }

  /** Kills the process by simulating a power failure. */
  crash(host: Host): void {
    if (host.node === null) return;
    this.coverage.count('crashes');
    const hadWrite = host.disk.inFlight !== null;
    host.node = null;
    host.life += 1;
    const stages = host.disk.crash(host.random);
    if (hadWrite) this.coverage.count('crashes in a disk write');
    this.trace.note(this.now, host.id, `crashes${hadWrite ? ` in a disk write, ${stages} stages done` : ''}`);
    this.forget(host, 'crash');
    this.checks.durable();
  }

  restart(host: Host): void {
    if (host.isUp) return;
    this.coverage.count('restarts');
    if (this.checks.configuration.removed.includes(host.id)) this.coverage.count('removed nodes restarted');
    this.start(host);
  }

  /** Freezes the process. Its clock keeps running. */
  pause(host: Host, ms: number): void {
    this.coverage.count('pauses');
    this.trace.note(this.now, host.id, `is paused for ${ms.toFixed(0)} ms`);
    host.pausedUntil = Math.max(host.pausedUntil, this.now + ms);
  }

  /** See the action `suspend`. */
  suspend(host: Host, ms: number, stops: StoppedClocks): void {
    this.pause(host, ms);
    const { pausedUntil } = host;
    if (stops !== 'none') [host.clockBase, host.clockSince] = [this.clock(host), pausedUntil];
    if (stops === 'monotonic') host.wallOffsetMs += ms * host.clockRate;
    this.schedule.after(ms - FIRST_READ_MS, null, () => {
      if (host.isUp && host.pausedUntil === pausedUntil) this.read(host, true);
    });
  }

  setClockRate(host: Host, rate: number): void {
    this.coverage.count('clock changes');
    host.clockBase = this.clock(host);
    host.clockSince = this.now;
    host.clockRate = rate;
  }

  /** Sends a client's write to this node. Returns the number of the write. */
  propose(host: Host, bytes = 0, slow?: SlowEntry): number {
    const id = this.checks.propose();
    if (slow !== undefined) this.slowEntries.set(id, slow);
    host.proposals.add(id);
    this.coverage.count('writes proposed');
    this.step(host, { type: 'propose', now: this.clock(host), id, payload: payloadOf(id, bytes) });
    return id;
  }

  /** Sends a client's read to this node. Returns the number of the read. */
  read(host: Host, mayUseLease = false): number {
    const id = host.nextReadId++;
    const { readLease } = this.options;
    // A lease must end before the next leader commits anything, even if no client has seen that yet.
    const required = readLease === undefined ? this.checks.readBegins() : this.checks.committedIndex;
    host.reads.set(id, { required, mayBeStale: mayUseLease && readLease === 'frozen' });
    const now = this.clock(host);
    if (this.options.mutation === 'unconfirmed-reads' && host.leads) this.endRead(host, id);
    else this.step(host, { type: 'read', now, id, mayUseLease, wall: now + host.wallOffsetMs });
    return id;
  }

  /** RPCs have their own connection, so a notice also crosses a link that loses Raft messages. */
  sendCommitNotice(from: Host, to: Host, ms: number): void {
    if (from === to || from.node === null || !to.isUp || from.isImpostor || to.isImpostor) return;
    const notice = { term: from.node.term, index: from.applied };
    this.schedule.after(ms, to, () => {
      this.coverage.count('commit notices');
      this.step(to, { type: 'commitNotice', now: this.clock(to), ...notice });
    });
  }

  transfer(host: Host, to: NodeId | null): void {
    this.coverage.count('transfers begun');
    host.transfers += 1;
    this.step(host, { type: 'transfer', now: this.clock(host), to });
  }

  /**
   * Sends a membership change request to this node, as an operator does. Returns the number of the request.
   */
  change(host: Host, change: MembershipChange): number {
    const id = this.nextChange++;
    this.coverage.count('membership changes asked for');
    host.changes.add(id);
    this.step(host, { type: 'changeMembership', now: this.clock(host), id, change });
    return id;
  }

  /** Fills the disk for `ms`. The node is notified on its ticks, and writes that need space wait. */
  fillDisk(host: Host, ms: number): void {
    this.coverage.count('full disks');
    host.fullUntil = this.now + ms;
  }

  /** Passes any other event to the node. */
  feed(host: Host, event: Event): void {
    this.step(host, event);
  }

  /** Returns the time of the node's own clock in ms. */
  clock(host: Host): number {
    return host.clockBase + Math.max(0, this.now - host.clockSince) * host.clockRate;
  }

  // --- The driver ------------------------------------------------------------------------------------------

  private scheduleTick(host: Host): void {
    this.schedule.after(this.options.tickMs * host.random.between(0.8, 1.2), host, () => {
      if (host.unhealthy !== this.unhealthy) {
        host.unhealthy = this.unhealthy;
        this.step(host, { type: 'fitness', unhealthy: this.unhealthy, now: this.clock(host) });
      }
      const { readLeaseMs } = this;
      this.step(host, {
        type: 'tick',
        diskLow: host.fullUntil > this.now,
        readLeaseMs,
        now: this.clock(host),
      });
      this.scheduleTick(host);
    });
  }

  private step(host: Host, event: Event): void {
    const { node } = host;
    if (node === null) return;
    // The checks of liveness also send requests to a busy node.
    if (host.running !== null) this.finishEntry(host);
    const effects = this.guarded(host, () => step(node, event));
    const { log, term, commitIndex } = node;
    const view = { role: node.role.name, term, lastIndex: log.lastIndex, commit: commitIndex };
    this.trace.step(this.now, host.id, event, effects, view);
    this.checks.stepped(host, node);
    countLeasedRead(this, node, event);
    if (node.recovering !== host.recovering) this.recoveringChanged(host, node.recovering);
    for (const effect of effects) this.perform(host, node, effect);
    check(
      host.restoring !== null || node.restoring !== null || host.applied === node.appliedIndex,
      'EO',
      () =>
        `${host.id} reports applied index ${node.appliedIndex}, but the state machine is at ${host.applied}`,
    );
    check(
      node.restoring === null ||
        host.restoring !== null ||
        !isCurrentSnapshot(node.restoring.snapshot, host.disk),
      'LV',
      () => `${host.id} keeps its state machine waiting for a snapshot that is durable`,
    );
    if (this.trace.steps % INSPECTION_STEPS === 0) this.checks.inspect(host, node);
    this.onStepped?.(host, event, effects);
    for (const effect of effects) this.followUp(host, effect);
  }

  /** Reports the events that follow an effect immediately. */
  private followUp(host: Host, effect: Effect): void {
    if (effect.type === 'proposed' && this.slowEntries.get(effect.id)?.isExpected === true)
      this.step(host, { type: 'slowEntry', now: this.clock(host), index: effect.index });
    if (effect.type !== 'apply' || !host.isUp) return;
    const { entry, hasMore } = effect;
    const slow = entry.type === EntryType.batch ? this.slowEntries.get(proposalOf(entry)) : undefined;
    if (slow !== undefined) this.runSlowly(host, slow.ms * host.random.between(1, SLOWNESS_MAX));
    else if (hasMore) this.applyMore(host);
  }

  /** Applies a backlog in a loop, because recursion would overflow the stack. */
  private applyMore(host: Host): void {
    if (host.applySteps++ > 0) return;
    for (; host.applySteps > 0; host.applySteps--)
      if (host.running === null) this.step(host, { type: 'applyMore', now: this.clock(host) });
  }

  /** Blocks the process for `ms`. Meanwhile it only sends the messages of a busy node. */
  runSlowly(host: Host, ms: number, isEntry = true, isBounded: boolean = ms !== Infinity): void {
    this.coverage.count('slow entries applied');
    this.trace.note(this.now, host.id, `is busy for ${ms.toFixed(0)} ms`);
    const running = { startedAt: this.clock(host), until: this.now + ms + AFTER_ENTRY_MS, isEntry };
    host.running = running;
    host.pausedUntil = Math.max(host.pausedUntil, running.until);
    const progress = (leftMs: number): void => {
      const { node } = host;
      if (host.running !== running || node === null) return;
      // A process that was frozen in the meantime has no chance to do anything.
      if (host.pausedUntil > running.until) return this.schedule.after(0, host, () => this.finishEntry(host));
      if (leftMs <= 0) return this.finishEntry(host);
      for (const effect of whileBusy(node, this.clock(host), isBounded)) {
        if (effect.type === 'send' && !host.sendsWhileBusy) continue;
        this.coverage.count('messages sent while busy');
        this.perform(host, node, effect);
      }
      this.schedule.after(Math.min(leftMs, PROGRESS_MS), null, () => progress(leftMs - PROGRESS_MS));
    };
    progress(ms);
  }

  private finishEntry(host: Host): void {
    const { running } = host;
    if (running === null) return;
    host.running = null;
    if (!running.isEntry) return;
    const now = this.clock(host);
    this.step(host, { type: 'applyPaused', now, entryMs: now - running.startedAt });
    this.resumeApplying(host);
  }

  private resumeApplying(host: Host): void {
    this.schedule.after(1, host, () => this.step(host, { type: 'applyMore', now: this.clock(host) }));
  }

  private recoveringChanged(host: Host, recovering: boolean): void {
    host.recovering = recovering;
    this.coverage.count(recovering ? 'old copies noticed' : 'nodes recovered');
  }

  /** Converts a failed assertion of the core into a {@link Failure}. */
  private guarded<T>(host: Host, work: () => T): T {
    try {
      return work();
    } catch (error) {
      if (error instanceof InvariantError || error instanceof TypeError) {
        throw new Failure('AS', `${host.id}: ${error.message}`, { cause: error });
      }
      throw error;
    }
  }

  private perform(host: Host, node: Node, effect: Effect): void {
    switch (effect.type) {
      case 'persist':
        check(effect.sequence === host.persistSequence + 1, 'DC', () => `${host.id} skips a disk write`);
        host.persistSequence = effect.sequence;
        this.checks.persisting(host, node, effect);
        this.persist(host, effect);
        break;
      case 'send':
        this.send(host, effect);
        break;
      case 'apply':
        check(
          host.restoring === null,
          'DC',
          () => `${host.id} applies entries while a snapshot is being restored`,
        );
        this.apply(host, effect.entry);
        if (!effect.hasMore) this.considerSnapshot(host, node);
        break;
      case 'commitAnnounced':
        this.coverage.count('slow entries announced');
        this.resumeApplying(host);
        break;
      case 'restoreSnapshot':
        this.restore(host, effect.snapshot);
        break;
      case 'fetchSnapshot':
        this.fetch(host, effect.from, effect.snapshot);
        break;
      case 'readLog':
        this.readLog(host, effect.id, effect.from, effect.to, effect.maxBytes);
        break;
      case 'compact':
        this.coverage.count('compactions');
        host.disk.compact(effect.to);
        break;
      case 'deferralTimer':
        if (effect.ms !== COMMIT_WAIT_MS) this.coverage.count('messages deferred');
        this.schedule.after(effect.ms, host, () =>
          this.step(host, { type: 'deferralExpired', now: this.clock(host) }),
        );
        break;
      case 'proposed': {
        const proposal = this.checks.proposals[effect.id];
        check(proposal !== undefined, 'DC', () => `${host.id} replies to unknown write ${effect.id}`);
        proposal.index = effect.index;
        proposal.term = effect.term;
        break;
      }
      case 'rejected': {
        const proposal = this.checks.proposals[effect.id];
        check(
          host.proposals.delete(effect.id) && proposal !== undefined,
          'DC',
          () => `write ${effect.id} is not pending`,
        );
        proposal.outcome = 'rejected';
        this.coverage.count('writes turned away');
        if (effect.reason === 'diskFull') this.coverage.count('writes turned away for a full disk');
        break;
      }
      case 'readReady':
        check(host.restoring === null, 'DC', () => `${host.id} reads while a snapshot is being restored`);
        for (const id of effect.ids) this.endRead(host, id);
        break;
      case 'readFailed':
        for (const id of effect.ids) {
          this.coverage.count('reads failed');
          check(host.reads.delete(id), 'DC', () => `${host.id} replies to read ${id}, which is not pending`);
        }
        break;
      case 'leadership':
        this.onLeadership(host, effect.role);
        break;
      case 'transferEnded':
        check(host.transfers > 0, 'DC', () => `${host.id} ends a transfer that was not requested`);
        host.transfers -= 1;
        if (effect.ok) this.coverage.count('transfers done');
        break;
      case 'membershipChanged':
        check(
          host.changes.delete(effect.id) && effect.configuration.outgoing.length === 0,
          'DC',
          () => `${host.id} reports change ${effect.id} as done`,
        );
        this.coverage.count('membership changes done');
        break;
      case 'membershipRejected':
        check(host.changes.delete(effect.id), 'DC', () => `${host.id} rejects unknown change ${effect.id}`);
        this.coverage.count(
          effect.reason === 'unknown'
            ? 'membership changes with unknown outcome'
            : 'membership changes turned away',
        );
        break;
      case 'configuration':
        this.configured(host, node, effect.configuration, effect.leaving);
        break;
    }
  }

  /**
   * Records the node's new configuration, and counts the kind of membership change for the coverage report.
   */
  private configured(host: Host, node: Node, configuration: Configuration, leaving: readonly Member[]): void {
    const { configuration: before, configurationIndex: beforeIndex } = host;
    const { configurationIndex } = node.log;
    host.configuration = configuration;
    host.configurationIndex = configurationIndex;
    host.leaving = leaving;
    if (before === configuration) return;
    const { coverage } = this;
    if (configurationIndex < beforeIndex && before.outgoing.length > 0)
      coverage.count('joint configurations rolled back');
    if (!host.leads) return;
    if (configuration.outgoing.length > 0) {
      coverage.count('joint configurations begun');
      host.jointIndex = configurationIndex;
      const [added, left] = [
        configuration.voters.some(({ id }) => !isVoter(before, id)),
        before.voters.some(({ id }) => !configuration.voters.some((voter) => voter.id === id)),
      ];
      if (added) coverage.count(left ? 'voters replaced' : 'learners promoted');
    } else if (before.outgoing.length > 0 && host.jointIndex !== beforeIndex) {
      coverage.count('joint configurations finished by another leader');
    }
    const moved = membersOf(configuration).some(({ id, url }) =>
      membersOf(before).some((member) => member.id === id && member.url !== url),
    );
    if (moved) coverage.count('addresses changed');
  }

  private onLeadership(host: Host, role: string): void {
    if (role === 'leader') this.coverage.count('leaders elected');
    else if (host.wasLeader) {
      this.coverage.count('leaders deposed');
      if (!isVoter(host.configuration, host.id) && host.leaving.length === 0)
        this.coverage.count('leaders removed');
    }
    host.wasLeader = role === 'leader';
    check(
      role === 'leader' || host.changes.size === 0,
      'DC',
      () => `${host.id} is not leader but has a pending membership change`,
    );
    if (role === 'preCandidate') this.coverage.count('pre-votes');
    if (role === 'candidate') this.coverage.count('campaigns');
    if (role !== 'leader') this.forget(host, 'lost leadership');
  }

  /** Completes pending writes with "outcome unknown". After a crash, pending reads are lost as well. */
  private forget(host: Host, why: 'crash' | 'lost leadership'): void {
    for (const id of host.proposals) {
      const proposal = this.checks.proposals[id];
      if (proposal !== undefined) proposal.outcome = 'unknown';
      this.coverage.count('writes with unknown outcome');
    }
    host.proposals.clear();
    if (why === 'crash') host.reads.clear();
  }

  // --- Disk ------------------------------------------------------------------------------------------------

  private persist(host: Host, effect: Extract<Effect, { type: 'persist' }>): void {
    const { disk } = host;
    this.coverage.count('disk writes');
    const first = effect.entries[0]?.index;
    if (first !== undefined && effect.snapshot === null && first <= disk.lastIndex)
      this.coverage.count('log tails cut off');
    disk.begin(effect);
    if (disk.mutation === 'early-replies') for (const reply of effect.replies) this.send(host, reply);
    const stall = host.stallMs;
    host.stallMs = 0;
    // On a full disk, the write is retried until there is free space.
    const needsSpace = effect.entries.length > 0 || effect.snapshot !== null;
    const full = needsSpace ? Math.max(0, host.fullUntil - this.now) : 0;
    this.schedule.after(this.diskDelay(host) + stall + full, host, () => {
      disk.finish();
      if (disk.mutation !== 'early-replies') for (const reply of effect.replies) this.send(host, reply);
      this.step(host, { type: 'persisted', now: this.clock(host), sequence: effect.sequence });
    });
  }

  private diskDelay(host: Host): number {
    return host.random.between(host.diskSpeed.minMs, host.diskSpeed.maxMs);
  }

  private readLog(host: Host, id: number, from: Index, to: Index, maxBytes: number): void {
    const { disk } = host;
    this.coverage.count('log reads');
    check(from <= to, 'DC', () => `${host.id} reads its log from ${from} to ${to}`);
    // A real read happens at some point between the request and the reply, while writes and compaction
    // continue.
    const early = host.random.chance(0.5) ? disk.read(from, to, maxBytes) : null;
    const slowness = host.random.chance(0.2) ? COLD_READ_SLOWNESS : 1;
    const readMs = Math.min(this.diskDelay(host), READ_MS_MAX);
    this.schedule.after(readMs * slowness, host, () => {
      const entries = early ?? disk.read(from, to, maxBytes);
      if (entries.length === 0) this.coverage.count('log reads of gone entries');
      this.step(host, { type: 'logRead', now: this.clock(host), id, entries });
    });
  }

  // --- Network ---------------------------------------------------------------------------------------------

  private send(host: Host, { to, message }: Outbound): void {
    this.checks.sent(host.id, message);
    if (message.type === 'voteReply' && message.granted) {
      this.coverage.count('votes granted');
      this.checks.grantSent(host.id, to, message.term);
    }
    this.network.send(host.id, to, message);
  }

  private arrive(from: NodeId, to: NodeId, message: Message): void {
    const host = this.byId.get(to);
    if (host === undefined || !host.isUp || !this.isAccepted(from, to)) {
      this.notArrived(from, to, message);
      return;
    }
    // Delivery only has to be rescheduled if the process is paused.
    if (host.pausedUntil > this.now) this.schedule.after(0, host, () => this.receive(host, from, message));
    else this.receive(host, from, message);
  }

  /**
   * Whether the transports of both nodes accept each other. They reject removed nodes, and nodes that use a
   * member's id with a different data directory (impostors). An unknown node is accepted, because it may be a
   * member of a newer configuration. A node that is leaving still counts as a member.
   */
  private isAccepted(from: NodeId, to: NodeId): boolean {
    const [one, other] = [this.host(from), this.host(to)];
    return this.admits(one, other) && this.admits(other, one);
  }

  private admits(host: Host, peer: Host): boolean {
    if (!host.isUp) return true;
    switch (standingOf(host.configuration, peer.id, peer.incarnation)) {
      case 'member':
      case 'unknown':
        return true;
      case 'impostor':
        this.coverage.count('messages of impostors refused');
        return false;
      case 'removed':
        if (!this.options.refusesRemoved) return true;
        if (host.leaving.some(({ id, incarnation }) => id === peer.id && incarnation === peer.incarnation))
          return true;
        this.coverage.count('messages of removed nodes refused');
        return false;
    }
  }

  private receive(host: Host, from: NodeId, message: Message): void {
    this.step(host, { type: 'message', now: this.clock(host), from, message });
  }

  /** Records a lost message. The sender's transport detects some of the losses. */
  private notArrived(from: NodeId, to: NodeId, message: Message): void {
    this.trace.lost(this.now, from, to, message);
    const sender = this.byId.get(from);
    if (sender === undefined || !sender.random.chance(0.3)) return;
    this.schedule.after(sender.random.between(0, 5), sender, () => {
      this.step(sender, { type: 'unreachable', now: this.clock(sender), peer: to });
    });
  }

  /**
   * Lets the other nodes detect that `host` has died, as they would from closed streams and refused
   * connections.
   */
  reportDown(host: Host): void {
    const { life } = host;
    for (const other of this.hosts) {
      if (other === host || !other.isUp || this.network.isCut(host.id, other.id)) continue;
      this.schedule.after(other.random.between(0, 20), other, () => {
        if (host.isUp || host.life !== life) return;
        this.coverage.count('peers reported down');
        this.step(other, { type: 'peerDown', now: this.clock(other), peer: host.id });
      });
    }
  }

  // --- State machine and snapshots -------------------------------------------------------------------------

  private apply(host: Host, entry: Entry): void {
    host.state = this.checks.applying(host, entry);
    host.applied = entry.index;
    if (entry.type !== EntryType.batch) return;
    const id = proposalOf(entry);
    if (!host.proposals.delete(id)) return;
    this.coverage.count('writes acknowledged');
    this.checks.acknowledged(id);
  }

  private endRead(host: Host, id: number): void {
    const read = host.reads.get(id);
    check(read !== undefined, 'DC', () => `${host.id} replies to read ${id}, which is not pending`);
    host.reads.delete(id);
    if (read.mayBeStale && host.applied < read.required) this.coverage.count('stale leased reads');
    else this.checks.readEnds(host.id, read.required, host.applied);
    this.coverage.count(host.leads ? 'reads on leaders' : 'reads on followers');
  }

  private considerSnapshot(host: Host, node: Node): void {
    const { snapshotEntries } = this.options;
    const { applied, state } = host;
    if (snapshotEntries === 0 || host.savingSnapshot) return;
    if (applied - (host.disk.snapshot?.index ?? 0) < snapshotEntries) return;
    const at = node.log.configurationAt(applied);
    const snapshot: SnapshotMeta = Object.freeze({
      index: applied,
      term: node.log.termAt(applied) ?? node.log.lastTerm,
      configuration: at.configuration,
      configurationIndex: at.index,
      bytes: 1000 + applied,
      checksum: state,
    });
    this.checks.isTrueSnapshot(host.id, snapshot);
    host.savingSnapshot = true;
    this.schedule.after(this.diskDelay(host) * SNAPSHOT_SLOWNESS, host, () => {
      host.savingSnapshot = false;
      // The leader has sent a newer snapshot in the meantime.
      if (snapshot.index <= (host.disk.snapshot?.index ?? 0)) return;
      // A snapshot from the leader may be replacing the log right now.
      if (node.restoring !== null || host.disk.termAt(snapshot.index) !== snapshot.term) return;
      this.coverage.count('snapshots saved');
      host.disk.saveFile(snapshot);
      const compactTo = asIndex(Math.max(0, snapshot.index - this.options.snapshotTail));
      this.step(host, { type: 'snapshotSaved', now: this.clock(host), snapshot, compactTo });
    });
  }

  private fetch(host: Host, from: NodeId, snapshot: SnapshotMeta): void {
    const source = this.byId.get(from);
    const sourceLife = source?.life;
    this.schedule.after(this.diskDelay(host) * SNAPSHOT_SLOWNESS, host, () => {
      const served =
        source !== undefined &&
        source.isUp &&
        source.life === sourceLife &&
        source.disk.hasFile(snapshot) &&
        !this.network.isCut(from, host.id) &&
        this.isAccepted(from, host.id) &&
        !host.random.chance(this.network.weather.lossRate);
      const now = this.clock(host);
      if (served) {
        host.disk.addFile(snapshot);
        this.coverage.count('snapshots fetched');
        this.step(host, { type: 'snapshotFetched', now, from, snapshot });
      } else {
        this.coverage.count('snapshot fetches failed');
        this.step(host, { type: 'snapshotFetchFailed', now, from, snapshot });
      }
    });
  }

  private restore(host: Host, snapshot: SnapshotMeta): void {
    check(
      host.disk.snapshot?.index === snapshot.index,
      'DC',
      () => `${host.id} restores a snapshot that is not the current one on its disk`,
    );
    this.checks.isTrueSnapshot(host.id, snapshot);
    check(host.restoring === null, 'DC', () => `${host.id} restores two snapshots concurrently`);
    host.restoring = snapshot;
    this.schedule.after(this.diskDelay(host) * SNAPSHOT_SLOWNESS, host, () => {
      host.restoring = null;
      check(
        snapshot.index >= host.applied,
        'EO',
        () => `${host.id} goes back from ${host.applied} to ${snapshot.index}`,
      );
      host.applied = snapshot.index;
      host.state = snapshot.checksum;
      this.coverage.count('snapshots restored');
      this.step(host, { type: 'snapshotRestored', now: this.clock(host), index: snapshot.index });
    });
  }

  /** Returns the hosts that are members according to the latest leader, if there is one. */
  members(): readonly Host[] {
    const leader = this.leader();
    if (leader === null) return [];
    return this.hosts.filter(
      ({ id, incarnation }) => standingOf(leader.configuration, id, incarnation) === 'member',
    );
  }

  /**
   * Whether all members are up and have the same log and state, the leader is a member, and no membership
   * change is in progress.
   */
  hasConverged(): boolean {
    const leader = this.leader()?.node;
    if (leader === undefined || leader === null) return false;
    // A leadership transfer that started before the faults stopped makes the leader reject writes until it
    // ends.
    if (leader.role.name === 'leader' && leader.role.transfer !== null) return false;
    const { lastIndex, configuration, configurationIndex } = leader.log;
    if (configuration.outgoing.length > 0 || configurationIndex > leader.commitIndex) return false;
    if (!isVoter(configuration, leader.id)) return false;
    const members = this.members();
    if (configuration.learners.some((one) => one.promote && members.some(({ id }) => id === one.id)))
      return false;
    return members.every(
      ({ node, applied }) =>
        node !== null &&
        !node.recovering &&
        node.term === leader.term &&
        node.leader === leader.id &&
        node.log.lastIndex === lastIndex &&
        node.commitIndex === lastIndex &&
        applied === lastIndex,
    );
  }
}

/** Whether `snapshot` is the current snapshot on this disk, the one that the log follows. */
function isCurrentSnapshot(snapshot: SnapshotMeta, disk: Disk): boolean {
  return disk.snapshot?.index === snapshot.index && disk.snapshot.checksum === snapshot.checksum;
}
