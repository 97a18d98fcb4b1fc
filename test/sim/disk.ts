/**
 * A node's disk: the state that survives its process. A write takes effect when it completes. A crash
 * during a write leaves a prefix of its stages, in the order that the contract of `persist` specifies:
 *   hard state ─▶ snapshot replaces log ─▶ conflicting tail cut off ─▶ entry ─▶ entry ─▶ … ─▶ commit hint
 */
import { decodeConfiguration, encodeConfiguration } from '../../src/raft/configuration.ts';
import {
  asIndex,
  asTerm,
  type Configuration,
  type Entry,
  EntryType,
  type HardState,
  type Index,
  type Persist,
  type Recovered,
  type SnapshotMeta,
  type Term,
  type TermRun,
} from '../../src/raft/types.ts';
import { check } from './failure.ts';
import type { Random } from './random.ts';

/** A safety guard that is removed on purpose. The invariant checks must detect the resulting bug. */
export type Mutation =
  'vote-persistence' | 'early-replies' | 'lost-entries' | 'commit-ahead' | 'unconfirmed-reads';

export const MUTATIONS: Readonly<Record<Mutation, string>> = {
  'vote-persistence': 'the disk forgets whom the node voted for',
  'early-replies': 'replies are sent when a disk write begins, not when it is durable',
  'lost-entries': 'a crash loses the last entries although their write was reported as durable',
  'commit-ahead': 'after a restart everything on disk is treated as committed',
  'unconfirmed-reads': 'a node that believes it is leader serves reads without a ReadIndex round',
};

/** Maximum number of entries that one fault removes from the end of the log. */
const LOST_ENTRIES_MAX = 6;
/** Number of snapshot files kept in addition to the one in use. */
const FILES_KEPT = 2;

export class Disk {
  readonly mutation: Mutation | null;
  hardState: HardState = { term: asTerm(1), vote: null, recovering: false };
  snapshot: SnapshotMeta | null = null;
  compacted: { readonly index: Index; readonly term: Term } = { index: asIndex(0), term: asTerm(0) };
  commit: Index = asIndex(0);
  /** Durable snapshot files, oldest first. */
  files: SnapshotMeta[] = [];
  inFlight: Persist | null = null;
  private entries: Entry[] = [];
  /** Terms of lost entries that were durable here, by index. Kept until the node has recovered. */
  private lost: ReadonlyMap<number, Term> = new Map();

  /**
   * Creates the disk of an initial member, with the configuration as entry 1. If `configuration` is `null`,
   * creates the empty disk of a joining node.
   */
  constructor(configuration: Configuration | null, mutation: Mutation | null) {
    this.mutation = mutation;
    if (configuration === null) {
      this.hardState = { term: asTerm(0), vote: null, recovering: false };
      return;
    }
    this.entries.push(
      Object.freeze({
        index: asIndex(1),
        term: asTerm(1),
        type: EntryType.configuration,
        payload: encodeConfiguration(configuration),
      }),
    );
  }

  /** Replaces the initial log with the snapshot of an origin. */
  startFrom(snapshot: SnapshotMeta): void {
    this.hardState = { ...this.hardState, term: snapshot.term };
    this.addFile(snapshot);
    this.resetTo(snapshot);
  }

  /** Returns a copy of the data directory, like one that an operator would make. */
  copy(): Disk {
    const copy = new Disk(null, this.mutation);
    copy.hardState = this.hardState;
    copy.snapshot = this.snapshot;
    copy.compacted = this.compacted;
    copy.commit = this.commit;
    copy.files = [...this.files];
    copy.entries = [...this.entries];
    copy.lost = this.lost;
    return copy;
  }

  /**
   * Makes the end of the log unreadable although it was durable. The log detects this: it truncates that part
   * and puts the node into the recovering state. Returns the number of lost entries.
   */
  loseTail(random: Random): number {
    const floor = Math.max(this.snapshot?.index ?? 0, this.compacted.index, 1);
    const first = Math.max(floor + 1, this.lastIndex - random.below(LOST_ENTRIES_MAX));
    const lost = new Map(this.lost);
    for (let index = first; index <= this.lastIndex; index += 1)
      lost.set(index, this.termAt(asIndex(index)) as Term);
    const count = Math.max(0, this.lastIndex - first + 1);
    this.entries.length -= count;
    this.lost = lost;
    this.commit = asIndex(Math.min(this.commit, this.lastIndex));
    this.hardState = { ...this.hardState, recovering: true };
    return count;
  }

  /** Whether the entry was durable here, is lost, and the node knows that it must not vote without it. */
  owes(index: Index, term: Term): boolean {
    return this.hardState.recovering && this.lost.get(index) === term;
  }

  /** Returns the configurations in the log, oldest first; the first may come from the snapshot. */
  configurations(): { readonly index: Index; readonly configuration: Configuration }[] {
    const found = this.entries.flatMap(({ index, type, payload }) =>
      type === EntryType.configuration ? [{ index, configuration: decodeConfiguration(payload) }] : [],
    );
    const { snapshot } = this;
    if (snapshot !== null && !found.some(({ index }) => index <= snapshot.index))
      found.unshift({ index: snapshot.configurationIndex, configuration: snapshot.configuration });
    return found;
  }

  get firstIndex(): Index {
    return asIndex(this.compacted.index + 1);
  }

  get lastIndex(): Index {
    return asIndex(this.compacted.index + this.entries.length);
  }

  termAt(index: Index): Term | null {
    if (index === this.compacted.index) return this.compacted.term;
    return this.entries[index - this.firstIndex]?.term ?? null;
  }

  /** Whether the entry is durable on this disk, either in the log or as part of a snapshot. */
  holds(index: Index, term: Term): boolean {
    return (this.snapshot !== null && this.snapshot.index >= index) || this.termAt(index) === term;
  }

  begin(persist: Persist): void {
    check(this.inFlight === null, 'DC', () => `disk write ${persist.sequence} while another is in progress`);
    this.inFlight = persist;
  }

  finish(): Persist {
    const persist = this.inFlight;
    check(persist !== null, 'DC', () => 'no disk write to finish');
    this.inFlight = null;
    this.write(persist, Number.POSITIVE_INFINITY);
    return persist;
  }

  /**
   * Simulates a power failure: a random prefix of the write in progress reaches the disk. Returns the number
   * of completed stages.
   */
  crash(random: Random): number {
    const persist = this.inFlight;
    this.inFlight = null;
    if (this.mutation === 'lost-entries') this.forgetTail(random);
    if (persist === null) return 0;
    const stages = random.below(3 + persist.entries.length + 1);
    this.write(persist, stages);
    return stages;
  }

  private write(persist: Persist, stages: number): void {
    if (stages >= 1 && persist.hardState !== null) {
      this.hardState =
        this.mutation === 'vote-persistence' ? { ...persist.hardState, vote: null } : persist.hardState;
      if (!this.hardState.recovering) this.lost = new Map();
    }
    const { snapshot } = persist;
    if (stages >= 2 && snapshot !== null) this.resetTo(snapshot);
    const first = persist.entries[0]?.index;
    if (first === undefined) {
      if (stages >= 3) this.commit = persist.commit;
      return;
    }
    if (stages >= 3) this.entries.length = Math.min(this.entries.length, first - this.firstIndex);
    const written = Math.min(persist.entries.length, stages - 3);
    for (let at = 0; at < written; at += 1) this.entries.push(persist.entries[at] as Entry);
    if (stages > 3 + persist.entries.length) this.commit = persist.commit;
  }

  private resetTo(snapshot: SnapshotMeta): void {
    this.snapshot = snapshot;
    this.compacted = { index: snapshot.index, term: snapshot.term };
    this.entries = [];
    this.commit = snapshot.index;
  }

  private forgetTail(random: Random): void {
    const floor = Math.max(this.snapshot?.index ?? 1, this.compacted.index);
    const lost = Math.min(random.below(4), this.lastIndex - floor);
    this.entries.length -= lost;
    this.commit = asIndex(Math.min(this.commit, this.lastIndex));
  }

  /** Records a complete snapshot file that this node wrote itself. */
  saveFile(snapshot: SnapshotMeta): void {
    this.addFile(snapshot);
    if (snapshot.index > (this.snapshot?.index ?? 0)) this.snapshot = snapshot;
  }

  /**
   * Records a complete snapshot file from another node. The snapshot takes effect when a `persist` effect
   * refers to it.
   */
  addFile(snapshot: SnapshotMeta): void {
    if (this.hasFile(snapshot)) return;
    this.files.push(snapshot);
    while (this.files.length > FILES_KEPT && this.files[0]?.index !== this.snapshot?.index)
      this.files.shift();
  }

  hasFile(snapshot: SnapshotMeta): boolean {
    return this.files.some((file) => file.index === snapshot.index && file.checksum === snapshot.checksum);
  }

  compact(to: Index): void {
    const term = this.termAt(to);
    check(
      term !== null && this.snapshot !== null && to <= this.snapshot.index,
      'DC',
      () => `compaction to ${to} on a disk with entries ${this.firstIndex} to ${this.lastIndex}`,
    );
    this.entries.splice(0, to - this.compacted.index);
    this.compacted = { index: to, term };
  }

  /** Returns entries from `from` to `to`, up to `maxBytes` but at least one if it exists. */
  read(from: Index, to: Index, maxBytes: number): Entry[] {
    const found: Entry[] = [];
    let bytes = 0;
    for (let index: number = from; index <= to; index += 1) {
      const entry = this.entries[index - this.firstIndex];
      if (entry === undefined) break;
      bytes += entry.payload.length;
      if (found.length > 0 && bytes > maxBytes) break;
      found.push(entry);
    }
    return found;
  }

  recover(): Recovered {
    const termRuns: TermRun[] = [];
    const configurations: { index: Index; configuration: Configuration }[] = [];
    for (const { index, term, type, payload } of this.entries) {
      if (termRuns.at(-1)?.term !== term) termRuns.push({ term, first: index });
      if (type === EntryType.configuration)
        configurations.push({ index, configuration: decodeConfiguration(payload) });
    }
    const commit = this.mutation === 'commit-ahead' ? this.lastIndex : this.commit;
    return {
      hardState: this.hardState,
      snapshot: this.snapshot,
      firstIndex: this.firstIndex,
      lastIndex: this.lastIndex,
      compacted: this.compacted,
      termRuns,
      configurations,
      commit: asIndex(Math.max(commit, this.snapshot?.index ?? 0)),
    };
  }
}
