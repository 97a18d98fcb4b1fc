/**
 * A shadow copy of everything that a node's log has reported as durable. The invariant checks use it as the
 * node's disk. It also defines what the log must still contain when it is reopened, no matter what happened
 * to the process. Only writes that were in progress may be either present or missing.
 */
import {
  asIndex,
  asTerm,
  type Entry,
  type HardState,
  type Index,
  type Recovered,
  type SnapshotMeta,
  type Term,
} from '../../../src/raft/types.ts';
import type { Wal } from '../../../src/wal/wal.ts';
import type { DurableState } from '../checks.ts';
import { check } from '../failure.ts';
import type { NodeCoverage } from './coverage.ts';

type Appended = Parameters<Wal['append']>[0];

interface Position {
  readonly index: Index;
  readonly term: Term;
}

/** The contents of a log: the position that it starts after, and its entries. */
interface Shape {
  readonly base: Position;
  readonly entries: readonly Entry[];
}

export class Shadow implements DurableState {
  readonly #name: string;
  hardState: HardState;
  snapshot: SnapshotMeta | null = null;
  #base: Position = { index: asIndex(0), term: asTerm(0) };
  /** Everything written after the base. The log removes whole segments, so it may hold more than it must. */
  #entries: Entry[];
  /** Entries up to this index may have been compacted away. */
  #compacted = 0;
  /** Indexes of the snapshots that are durable here, or were being written when the process died. */
  readonly #files = new Set<number>();
  /** Entries that were truncated and overwritten by conflicting ones. */
  readonly #replaced = new Map<string, Entry>();
  /** Entries lost to corruption: their terms, by index. */
  readonly #owed = new Map<number, Term>();
  #appending: Appended | null = null;
  #resetting: SnapshotMeta | null = null;
  /** The disk is corrupt. The node may fail to start, but must not start with an invalid log. */
  corrupted = false;

  constructor(name: string, hardState: HardState, entries: readonly Entry[]) {
    this.#name = name;
    this.hardState = hardState;
    this.#entries = [...entries];
  }

  /** Replaces the initial log with the snapshot of an origin. */
  startFrom(snapshot: SnapshotMeta): void {
    this.saved(snapshot);
    this.#reset(snapshot);
  }

  get lastIndex(): Index {
    return asIndex(this.#base.index + this.#entries.length);
  }

  termAt(index: Index): Term | null {
    return termIn({ base: this.#base, entries: this.#entries }, index);
  }

  holds(index: Index, term: Term): boolean {
    return (this.snapshot !== null && this.snapshot.index >= index) || this.termAt(index) === term;
  }

  hasFile(snapshot: SnapshotMeta): boolean {
    return this.#files.has(snapshot.index);
  }

  read(from: Index, to: Index): Entry[] {
    return this.#entries.filter(({ index }) => index >= from && index <= to);
  }

  /** Observes the requests to the log and their completion. */
  watch(wal: Wal, coverage: NodeCoverage): void {
    const append = wal.append.bind(wal);
    const appendDirect = wal.appendDirect.bind(wal);
    const reset = wal.resetToSnapshot.bind(wal);
    const compact = wal.compact.bind(wal);
    const create = wal.createSnapshot.bind(wal);
    const receive = wal.receiveSnapshot.bind(wal);
    wal.append = async (work) => {
      this.#appending = work;
      await append(work);
      this.#appended(work);
    };
    wal.appendDirect = (work, mayBlock, done) => {
      this.#appending = work;
      return appendDirect(work, mayBlock, (error) => {
        coverage.count(error === null ? 'direct writes' : 'failed direct writes');
        if (error === null) this.#appended(work);
        done(error);
      });
    };
    wal.resetToSnapshot = async (snapshot) => {
      this.#resetting = snapshot;
      await reset(snapshot);
      this.#reset(snapshot);
    };
    wal.compact = (to) => {
      this.#compact(to);
      return compact(to);
    };
    wal.createSnapshot = async (state, isFinal) => {
      this.#files.add(state.index);
      const writer = await create(state, isFinal);
      // The core has stopped before a final snapshot, so no event reports it.
      const finish = async (): Promise<SnapshotMeta> => {
        const snapshot = await writer.finish();
        this.saved(snapshot);
        return snapshot;
      };
      return isFinal === true ? { ...writer, finish } : writer;
    };
    wal.receiveSnapshot = (meta) => {
      this.#files.add(meta.index);
      return receive(meta);
    };
  }

  /** Records a complete snapshot file that this node wrote itself, or healed from. */
  saved(snapshot: SnapshotMeta): void {
    this.#files.add(snapshot.index);
    if (snapshot.index > (this.snapshot?.index ?? 0)) this.snapshot = snapshot;
  }

  #appended({ hardState, entries }: Appended): void {
    this.#appending = null;
    if (hardState !== null) this.hardState = hardState;
    const [first] = entries;
    if (first === undefined) return;
    check(
      first.index > this.#base.index && first.index <= this.lastIndex + 1,
      'DC',
      () =>
        `${this.#name} wrote entry ${first.index} into a log of ${this.#base.index + 1} to ${this.lastIndex}`,
    );
    for (const entry of this.#entries.splice(first.index - this.#base.index - 1))
      this.#replaced.set(`${entry.index}@${entry.term}`, entry);
    this.#entries.push(...entries);
  }

  #reset(snapshot: SnapshotMeta): void {
    this.#resetting = null;
    this.snapshot = snapshot;
    this.#base = { index: snapshot.index, term: snapshot.term };
    this.#entries = [];
    this.#compacted = snapshot.index;
  }

  #compact(to: Index): void {
    check(
      to <= (this.snapshot?.index ?? 0),
      'DC',
      () => `${this.#name} compacts to ${to}, but its snapshot covers ${this.snapshot?.index ?? 0}`,
    );
    this.#compacted = Math.max(this.#compacted, to);
  }

  /**
   * Compares the recovered log with what had been reported as durable, and continues from the recovered
   * state.
   */
  reopened(recovered: Recovered): void {
    this.#hardStateReopened(recovered);
    this.#snapshotReopened(recovered);
    this.#logReopened(recovered);
    this.hardState = recovered.hardState;
    this.snapshot = recovered.snapshot;
    this.#appending = null;
    this.#resetting = null;
  }

  #hardStateReopened({ hardState, snapshot }: Recovered): void {
    const allowed = [this.hardState];
    const writing = this.#appending?.hardState ?? null;
    if (writing !== null) allowed.push(writing);
    // The term may also be that of a received snapshot whose installation is completed during startup.
    if (snapshot !== null && snapshot.term > this.hardState.term && this.#files.has(snapshot.index)) {
      allowed.push({ ...this.hardState, term: snapshot.term, vote: null });
    }
    check(
      allowed.some(({ term, vote }) => term === hardState.term && vote === hardState.vote),
      'MT',
      () =>
        `${this.#name} started with ${show(hardState)}, but had persisted ${allowed.map(show).join(' or ')}`,
    );
    check(
      !hardState.recovering ||
        this.hardState.recovering ||
        this.corrupted ||
        this.#appending?.hardState?.recovering === true,
      'DU',
      () => `${this.#name} is recovering after a crash without corruption`,
    );
    check(
      hardState.recovering || !this.hardState.recovering || this.#appending?.hardState?.recovering === false,
      'DU',
      () => `${this.#name} lost its recovering flag in a restart`,
    );
  }

  #snapshotReopened({ snapshot }: Recovered): void {
    const index = snapshot?.index ?? 0;
    check(
      index >= (this.snapshot?.index ?? 0) || this.corrupted,
      'DU',
      () => `${this.#name} started with a snapshot at ${index}, but had one at ${this.snapshot?.index ?? 0}`,
    );
  }

  #logReopened(recovered: Recovered): void {
    const { compacted, lastIndex, termRuns, snapshot, hardState } = recovered;
    const found = (index: number): number => {
      if (index === compacted.index) return compacted.term;
      return termRuns.findLast(({ first }) => first <= index)?.term ?? -1;
    };
    const shapes = this.#allowedLogs(snapshot);
    // Corruption may destroy the oldest segments, as long as the snapshot covers them.
    const begins = this.corrupted ? (snapshot?.index ?? 0) : this.#compacted;
    const shape = shapes.find((one) => {
      if (lastIndex !== lastOf(one) || compacted.index > Math.max(begins, one.base.index)) return false;
      for (let index: number = Math.max(compacted.index, one.base.index); index <= lastIndex; index += 1)
        if (found(index) !== termIn(one, asIndex(index))) return false;
      return true;
    });
    // A node in the recovering state may have lost entries. The protocol compensates for that.
    if (shape === undefined && hardState.recovering && this.corrupted) {
      this.#acceptLoss(recovered, found);
      this.#compacted = Math.max(this.#compacted, compacted.index);
      return;
    }
    check(shape !== undefined, 'DU', () => {
      const logs = shapes.map(
        (one) => `${one.base.index + 1} to ${lastOf(one)}@${termIn(one, asIndex(lastOf(one)))}`,
      );
      return `${this.#name} started with entries ${compacted.index + 1} to ${lastIndex}@${found(lastIndex)}; durable were ${logs.join(' or ')}`;
    });
    this.#base = shape.base;
    this.#entries = [...shape.entries];
    this.#compacted = Math.max(this.#compacted, compacted.index);
  }

  /**
   * Accepts a log that ends earlier than expected, or that ends with entries that its last batches had
   * overwritten. A log that would end before its snapshot is replaced by the snapshot.
   */
  #acceptLoss({ compacted, lastIndex, snapshot }: Recovered, termOf: (index: number) => number): void {
    check(
      compacted.index <= Math.max(this.#compacted, snapshot?.index ?? 0),
      'DU',
      () => `${this.#name} started with a log that begins after ${compacted.index}, which no snapshot covers`,
    );
    const before = this.#entries;
    const from = this.#base.index + 1;
    const replacedBySnapshot = lastIndex === compacted.index && lastIndex === snapshot?.index;
    if (replacedBySnapshot && this.#files.has(snapshot.index))
      this.#base = { index: snapshot.index, term: snapshot.term };
    this.#entries = [];
    for (let index = this.#base.index + 1; index <= lastIndex; index += 1) {
      const known = before[index - from];
      const kept = index <= this.#compacted ? known?.term : termOf(index);
      const entry = known?.term === kept ? known : this.#replaced.get(`${index}@${kept}`);
      check(
        entry !== undefined,
        'DU',
        () => `${this.#name} started with entry ${index}@${kept}, which it never had`,
      );
      this.#entries.push(entry);
    }
    for (const { index, term } of before)
      if (index > this.#base.index && this.termAt(index) !== term) this.#owed.set(index, term);
  }

  /**
   * Whether the node had the entry, lost it, and knows that it cannot vote until it has received the entry
   * again.
   */
  owes(index: Index, term: Term): boolean {
    return this.hardState.recovering && this.#owed.get(index) === term;
  }

  #allowedLogs(snapshot: SnapshotMeta | null): Shape[] {
    const now: Shape = { base: this.#base, entries: this.#entries };
    const shapes = [now];
    const [first] = this.#appending?.entries ?? [];
    if (this.#appending !== null && first !== undefined) {
      const kept = this.#entries.slice(0, Math.max(0, first.index - this.#base.index - 1));
      shapes.push({ base: this.#base, entries: [...kept, ...this.#appending.entries] });
    }
    // A newer snapshot can arrive while the log is still being reset to an earlier one.
    for (const installed of [this.#resetting, snapshot]) {
      if (installed === null || !this.#files.has(installed.index)) continue;
      const { index, term } = installed;
      if (installed === this.#resetting || this.termAt(index) !== term)
        shapes.push({ base: { index, term }, entries: [] });
    }
    return shapes;
  }
}

function termIn({ base, entries }: Shape, index: Index): Term | null {
  return index === base.index ? base.term : (entries[index - base.index - 1]?.term ?? null);
}

function lastOf({ base, entries }: Shape): number {
  return base.index + entries.length;
}

function show({ term, vote, recovering }: HardState): string {
  return `term ${term}, vote ${vote ?? 'none'}${recovering ? ', recovering' : ''}`;
}
