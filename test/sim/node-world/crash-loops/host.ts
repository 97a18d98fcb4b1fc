/** One node of the crash loop simulator: the real driver, log and store, and a command that can crash it. */
import { pino } from 'pino';
import { encodeConfiguration } from '../../../../src/raft/configuration.ts';
import type { Node } from '../../../../src/raft/node.ts';
import {
  asGroupId,
  asIndex,
  asTerm,
  type Configuration,
  type Effect,
  EntryType,
  type Event,
  type NodeId,
  type SnapshotMeta,
} from '../../../../src/raft/types.ts';
import type { Clock } from '../../../../src/server/clock.ts';
import type { Peers } from '../../../../src/server/engine/driver-options.ts';
import { Driver } from '../../../../src/server/engine/driver.ts';
import { restoreStore } from '../../../../src/server/engine/snapshotter.ts';
import { isSkipRecord } from '../../../../src/server/rescue/skip-records.ts';
import type { Stuck } from '../../../../src/server/status.ts';
import { FORMAT_MAX } from '../../../../src/store/entry-format.ts';
import { StateMachine } from '../../../../src/store/state-machine.ts';
import type { SnapshotSink } from '../../../../src/transport/snapshot.ts';
import type { MarkerFile } from '../../../../src/wal/crash-marker.ts';
import { Wal } from '../../../../src/wal/wal.ts';
import { Failure } from '../../failure.ts';
import type { Process } from '../../schedule.ts';
import { MachineClock } from '../clock.ts';
import { NodeCoverage } from '../coverage.ts';
import { Disk } from '../storage.ts';
import type { CrashWorld } from './world.ts';

const HEARTBEAT_MS = 100;
const REPORT_EVERY_MS = 600;
/** Periodic timers fire this much less often. Idle ticks would take most of the time of a seed. */
const TIMER_SLOWDOWN = 10;
const GROUP = asGroupId('main');
const TERM = asTerm(1);
const quiet = pino({ enabled: false });

class DeliberateCrash extends Error {}

export class Host implements Process {
  readonly id: NodeId;
  life = 0;
  pausedUntil = 0;
  isUp = false;
  /** A request crashes this node if it needs more memory than this. */
  memory: number;
  driver: Driver | null = null;
  store: StateMachine | null = null;
  node: Node | null = null;
  /**
   * The last applied index that each member has reported to this process. It is 0 for a member that has
   * diverged.
   */
  readonly reported: Map<NodeId, number> = new Map();
  readonly #world: CrashWorld;
  readonly #configuration: Configuration;
  readonly #disk: Disk;
  readonly #clock: MachineClock;
  #marker = '';
  /** An aborted process runs no more code. Here the stack still unwinds, so its effects are ignored. */
  #hasAborted = false;
  #stuck: Stuck | null = null;
  /** The entry that the node was stuck at and is now applying again, and the reason for the new attempt. */
  #attempt: { readonly entry: number; readonly why: 'retry' | 'more memory' } | null = null;
  #skipIndexes: number[] = [];

  constructor(world: CrashWorld, id: NodeId, configuration: Configuration, memory: number) {
    const parts = { schedule: world.schedule, random: world.random, disturbed: () => world.disturb() };
    this.id = id;
    this.memory = memory;
    this.#world = world;
    this.#configuration = configuration;
    this.#disk = new Disk({ ...parts, coverage: new NodeCoverage() });
    this.#clock = new MachineClock(parts);
  }

  start(): void {
    if (this.isUp) return;
    this.isUp = true;
    this.#hasAborted = false;
    this.#world.note(`${this.id} starts with memory ${this.memory}`);
    this.#world.disturb();
    this.#boot().catch((error: unknown) => this.#ended(error));
  }

  /** Kills the process. A supervisor restarts it after `downMs`. */
  kill(downMs: number, losesPower = false): void {
    if (!this.isUp) return;
    const { schedule, network, random } = this.#world;
    this.#world.note(`${this.id} goes down`);
    this.life += 1;
    this.isUp = false;
    this.driver = this.store = this.node = null;
    this.reported.clear();
    network.forget(this.id);
    if (losesPower) this.#disk.losePower();
    else this.#disk.processDied();
    if (losesPower && random.chance(0.5)) this.#marker = this.#marker.slice(0, random.below(40));
    schedule.after(downMs, null, () => this.start());
  }

  retry(entry: number): void {
    if (this.driver?.retry() === true) this.#attempt = { entry, why: 'retry' };
  }

  addMemory(entry: number): void {
    this.memory += 1;
    this.kill(0);
    this.#attempt = { entry, why: 'more memory' };
  }

  async #boot(): Promise<void> {
    const world = this.#world;
    const { id } = this;
    const exact = this.#clock.of(this);
    const clock: Clock = { ...exact, every: (ms, task) => exact.every(ms * TIMER_SLOWDOWN, task) };
    const payload = encodeConfiguration(this.#configuration);
    const { wal, recovered, selected } = await Wal.open({
      directory: '/data',
      storage: this.#disk.mount(this, (ms, task) => clock.every(ms, task)),
      fsync: 'always',
      segmentBytes: 12 * 1024,
      identity: { clusterId: 'c1', nodeId: id, group: GROUP },
      bootstrap: {
        hardState: { term: TERM, vote: null, recovering: false },
        entries: [{ index: asIndex(1), term: TERM, type: EntryType.configuration, payload }],
      },
      select: isSkipRecord,
      onFailure: (error) => this.#ended(error),
    });
    const store = this.#newStore();
    if (recovered.snapshot !== null) await restoreStore(store, wal, recovered.snapshot, clock);
    if (selected.some(({ index }) => index > store.appliedIndex)) world.reach('skip record found at startup');
    const driver = new Driver(
      {
        id,
        group: GROUP,
        clusterId: 'c1',
        recovered,
        crashes: { file: this.#markerFile(), runtime: `memory ${this.memory}`, skipRecords: selected },
        wal,
        store,
        clock,
        logger: quiet,
        heartbeatMs: HEARTBEAT_MS,
        snapshotEntries: world.snapshotEntries,
        snapshotBytes: 1 << 20,
        fsync: 'always',
        bootstraps: true,
        seed: world.random.seed(),
        clientAddress: () => ({ host: id, port: 1 }),
        urls: new Map(),
        settings: '',
        onFatal: (error) => this.#ended(error),
        onStepped: (node, event, effects) => this.#stepped(node, event, effects),
      },
      this.#peers(clock),
    );
    if (this.#stuck !== null && driver.stuck !== null) world.reach('restart while stuck');
    this.store = store;
    this.driver = driver;
    const others = world.hosts.filter((host) => host !== this);
    for (const { id: peer } of others)
      driver.onPeerFacts(peer, { host: peer, port: 1, logFormat: FORMAT_MAX, settings: '' });
    driver.connectPeers();
    driver.start();
    const report = (): void => others.forEach((other) => this.#report(other));
    report();
    exact.every(REPORT_EVERY_MS, report);
  }

  #newStore(): StateMachine {
    const store = new StateMachine();
    const execute = store.execute.bind(store);
    store.execute = (command, args, ...rest) => {
      // The command runs before the crash, so that the crash leaves a modified store behind.
      const stopped = execute(command, args, ...rest);
      if (command.name !== 'incr' || !this.#world.workload.crashes(args[1] ?? '', this)) return stopped;
      this.#hasAborted = this.#world.random.chance(0.5);
      this.#world.reach(this.#hasAborted ? 'abort in a request' : 'exception in a request');
      throw new DeliberateCrash(`${args[1]} in entry ${store.appliedIndex + 1}`);
    };
    return store;
  }

  #markerFile(): MarkerFile {
    const set = (text: string): void => {
      if (!this.#hasAborted) this.#marker = text;
    };
    return {
      read: () => this.#marker,
      write: (text, at) => set(this.#marker.slice(0, at) + text + this.#marker.slice(at + text.length)),
      remove: () => set(''),
      close: () => {},
    };
  }

  #peers(clock: Clock): Peers {
    const world = this.#world;
    return {
      setPeers: () => {},
      connected: (peer) => world.areConnected(world.host(peer), this),
      flush: () => undefined,
      problem: () => null,
      cause: () => null,
      urlOf: () => null,
      send: (to, message) => world.network.send(this.id, to, message),
      fetchSnapshot: (from, snapshot, sink, signal) =>
        this.#fetch(world.host(from), snapshot, sink, signal, clock),
    };
  }

  async #fetch(
    source: Host,
    snapshot: SnapshotMeta,
    sink: SnapshotSink,
    signal: AbortSignal,
    clock: Clock,
  ): Promise<void> {
    const world = this.#world;
    const pieces: Buffer[] = [];
    let isComplete = false;
    // Not awaited, because the read never completes if the source's process dies in the meantime.
    void (async () => {
      for await (const piece of source.driver?.snapshotter.pieces(snapshot, sink.offset) ?? [])
        pieces.push(Buffer.from(piece));
      isComplete = true;
    })();
    await new Promise<void>((resolve) => clock.after(world.random.spread(5, 1500), resolve));
    signal.throwIfAborted();
    if (!isComplete || !world.areConnected(source, this)) throw new Error('the connection was lost');
    for (const piece of pieces) await sink.write(piece);
    if (sink.offset < snapshot.bytes) throw new Error('the snapshot is gone');
  }

  #report(to: Host): void {
    const { driver } = this;
    if (driver === null || !this.#world.areConnected(this, to)) return;
    const condition = driver.condition();
    const applied = driver.stuck?.reason === 'diverged' ? 0 : driver.store.appliedIndex;
    this.#world.schedule.after(1, to, () => {
      to.reported.set(this.id, applied);
      to.driver?.onCondition(this.id, condition);
    });
  }

  #stepped(node: Node, event: Event, effects: readonly Effect[]): void {
    const world = this.#world;
    const before = this.#stuck;
    const stuck = (this.#stuck = this.driver?.isStuck === true ? this.driver.stuck : null);
    this.node = node;
    world.disturb();
    if (stuck !== null && stuck.entry !== before?.entry) {
      world.note(`${this.id} is stuck: ${JSON.stringify(stuck)}`);
      world.reach(stuck.reason === 'crashed' ? 'stuck after crashes' : 'stuck after diverging');
      if (stuck.reason === 'crashed') world.workload.checkCulprit(stuck, this);
    }
    if (this.#attempt !== null && (this.store?.appliedIndex ?? 0) >= this.#attempt.entry) {
      world.reach(`${this.#attempt.why} succeeds`);
      this.#attempt = null;
    }
    if (stuck !== null && event.type !== 'applyLimit') this.#attempt = null;
    for (const effect of effects) this.#observe(effect, before);
  }

  #observe(effect: Effect, stuck: Stuck | null): void {
    const world = this.#world;
    if (effect.type === 'restoreSnapshot') {
      world.note(`${this.id} restores snapshot ${effect.snapshot.index}`);
      if (stuck !== null)
        world.reach(stuck.reason === 'crashed' ? 'healed after crashes' : 'healed after diverging');
    } else if (effect.type === 'send' && effect.message.type === 'timeoutNow' && stuck !== null) {
      world.reach('stuck leader transfers leadership');
    } else if (effect.type === 'persist') {
      const first = effect.entries[0]?.index ?? Infinity;
      if (this.#skipIndexes.some((index) => index >= first)) world.reach('skip record truncated');
      const added = effect.entries.filter(isSkipRecord).map(({ index }) => index);
      this.#skipIndexes = [...this.#skipIndexes.filter((index) => index < first), ...added];
    }
  }

  #ended(error: unknown): void {
    const world = this.#world;
    if (!(error instanceof DeliberateCrash)) {
      world.failure ??=
        error instanceof Failure
          ? error
          : new Failure('AS', `${this.id}: ${String(error)}`, { cause: error });
      return;
    }
    world.note(`${this.id} crashes on ${error.message}`);
    world.schedule.after(0, this, () => this.kill(world.random.between(20, 200)));
  }
}
