/** Adds a command that can crash it, and a crash marker, to a machine. Records how the node recovers. */
import type { Effect, Entry, Event, NodeId } from '../../../../src/raft/types.ts';
import type { CrashHistory } from '../../../../src/server/rescue/rescue.ts';
import type { Stuck } from '../../../../src/server/reports/status.ts';
import type { StateMachine } from '../../../../src/store/state-machine.ts';
import type { MarkerFile } from '../../../../src/wal/crash-marker.ts';
import type { CrashSource, Machine } from '../machine.ts';
import type { CrashWorld } from './world.ts';

class DeliberateCrash extends Error {}

export class CrashingNode implements CrashSource {
  readonly machine: Machine;
  /** A request crashes this node if it needs more memory than this. */
  memory: number;
  /** The last applied index that each member has reported to this process. */
  readonly reported: Map<NodeId, number> = new Map();
  readonly #world: CrashWorld;
  #marker = '';
  /** An aborted process runs no more code. Here the stack still unwinds, so its effects are ignored. */
  #hasAborted = false;
  #stuck: Stuck | null = null;
  /** The entry that the node was stuck at and is now applying again, and the reason for the new attempt. */
  #attempt: { readonly entry: number; readonly why: 'retry' | 'more memory' } | null = null;
  #skipIndexes: number[] = [];
  #hasStepped = false;

  constructor(world: CrashWorld, machine: Machine, memory: number) {
    this.#world = world;
    this.machine = machine;
    this.memory = memory;
    machine.crashSource = this;
  }

  /** Kills the process. A supervisor restarts it after `downMs`. */
  kill(downMs: number, losesPower = false): void {
    if (!this.machine.isUp) return;
    const { schedule, network, random } = this.#world;
    this.#world.crash(this.machine, losesPower);
    network.forget(this.machine.id);
    if (losesPower && random.chance(0.5)) this.#marker = this.#marker.slice(0, random.below(40));
    schedule.after(downMs, null, () => this.machine.start());
  }

  retry(entry: number): void {
    if (this.machine.driver?.retry() === true) this.#attempt = { entry, why: 'retry' };
  }

  addMemory(entry: number): void {
    this.memory += 1;
    this.kill(0);
    this.#attempt = { entry, why: 'more memory' };
  }

  attach(store: StateMachine, skipRecords: readonly Entry[]): CrashHistory {
    this.#hasAborted = this.#hasStepped = false;
    this.reported.clear();
    if (skipRecords.some(({ index }) => index > store.appliedIndex))
      this.#world.reach('skip record found at startup');
    const execute = store.execute.bind(store);
    store.execute = (command, args, ...rest) => {
      // The command runs before the crash, so that the crash leaves a modified store behind.
      const stopped = execute(command, args, ...rest);
      if (command.name !== 'incr' || !this.#world.workload.crashes(args[1] ?? '', this)) return stopped;
      this.#hasAborted = this.#world.random.chance(0.5);
      this.#world.reach(this.#hasAborted ? 'abort in a request' : 'exception in a request');
      throw new DeliberateCrash(`${args[1]} in entry ${store.appliedIndex + 1}`);
    };
    return { file: this.#markerFile(), runtime: `memory ${this.memory}`, skipRecords };
  }

  handle(error: unknown): boolean {
    if (!(error instanceof DeliberateCrash)) return false;
    this.#world.note(this.machine, `crashes on ${error.message} with memory ${this.memory}`);
    this.kill(this.#world.random.between(20, 200));
    return true;
  }

  onReport(from: NodeId, applied: number): void {
    this.reported.set(from, applied);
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

  onStepped(event: Event, effects: readonly Effect[]): void {
    const world = this.#world;
    const before = this.#stuck;
    const stuck = (this.#stuck = this.machine.driver?.isStuck === true ? this.machine.driver.stuck : null);
    if (!this.#hasStepped && before !== null && stuck !== null) world.reach('restart while stuck');
    this.#hasStepped = true;
    if (stuck !== null && stuck.entry !== before?.entry) {
      world.note(this.machine, `is stuck: ${JSON.stringify(stuck)}`);
      world.reach(stuck.reason === 'crashed' ? 'stuck after crashes' : 'stuck after diverging');
      if (stuck.reason === 'crashed') world.workload.checkCulprit(stuck, this);
    }
    if (this.#attempt !== null && (this.machine.store?.appliedIndex ?? 0) >= this.#attempt.entry) {
      world.reach(`${this.#attempt.why} succeeds`);
      this.#attempt = null;
    }
    if (stuck !== null && event.type !== 'applyLimit') this.#attempt = null;
    for (const effect of effects) this.#observe(effect, before);
  }

  #observe(effect: Effect, stuck: Stuck | null): void {
    const world = this.#world;
    if (effect.type === 'restoreSnapshot') {
      world.note(this.machine, `restores snapshot ${effect.snapshot.index}`);
      this.machine.disk.saved(effect.snapshot);
      if (stuck !== null)
        world.reach(stuck.reason === 'crashed' ? 'healed after crashes' : 'healed after diverging');
    } else if (effect.type === 'send' && effect.message.type === 'timeoutNow' && stuck !== null) {
      world.reach('stuck leader transfers leadership');
    } else if (effect.type === 'persist') {
      const first = effect.entries[0]?.index ?? Infinity;
      if (this.#skipIndexes.some((index) => index >= first)) world.reach('skip record truncated');
      const added = effect.entries.filter(this.machine.program.isSkipRecord).map(({ index }) => index);
      this.#skipIndexes = [...this.#skipIndexes.filter((index) => index < first), ...added];
    }
  }
}
