/**
 * Requests of clients on their way through the log or a read round.
 *
 * ```
 *   submit('log', …) ──▶ gathering ──▶ sealed: one entry ──▶ proposed ──▶ applied ──▶ executed, answered
 *   submit('read', …) ─▶ gathering ──▶ read round ────────▶ ready ─────────────────▶ executed, answered
 * ```
 *
 * All requests of one event-loop turn share an entry. While the disk is busy with one batch, the next one
 * gathers: all clients that wait for a disk write share its cost. Reads in the `log` lane are not part of the
 * entry: they run on this node between the writes of their batch, where the client put them. That is
 * linearizable: the entry was proposed after the reads arrived, and its commitment proves that this node
 * still led.
 *
 * A client tells replies apart by their order alone. So the batches of a lane are answered in the order in
 * which they left, whatever their outcome: a refused batch waits until those before it are answered.
 * Otherwise a client would take the refusal of a later write for the outcome of an earlier one, and the
 * success of the earlier write for that of the later. There is one exception: while the disk is full, earlier
 * batches may wait for hours, so clients without a request in them are refused at once.
 *
 * Blocked clients (`blocked-clients.ts`) try again in front of the gathered requests: what they wait for was
 * there before the new requests came.
 *
 * The rights of a user are checked when a request runs, for a write when it is proposed (`permission.ts`).
 * Nothing is proposed behind a change of users before the change is applied. A new leader proposes nothing
 * before it has applied everything that was in the log before. The same goes for the slots of a shard: see
 * `gate.ts`.
 *
 * Keys expire by the time in the log alone, on all nodes alike (`store.time`). A read may find a key whose
 * deadline has passed on this node's clock but not in the log. The read then waits until an entry with the
 * new time is applied: a key once seen as expired stays expired, under any later leader and whatever its
 * clock says. A follower can't cause such an entry. Its reads see the key as it was just before the deadline,
 * for as long as the log has the key. The same holds for a leader whose disk is full.
 */
import { heapBytes } from '../../memory/heap.ts';
import type { Entry, Rejection } from '../../raft/types.ts';
import { BatchEncoder } from '../../store/encoding/batch.ts';
import type { CommandSpec } from '../../store/command.ts';
import { userCommands } from '../../store/commands/users.ts';
import {
  FORMAT_MAX,
  FORMAT_OF_ALL,
  FORMAT_WITH_BUDGETS,
  FORMAT_WITH_DATABASES,
  FORMAT_WITH_USERS,
} from '../../store/entry-format.ts';
import { prefetch, PREFETCHED_MAX } from '../../store/keyspace/prefetch.ts';
import { LogTime } from '../../store/keyspace/log-time.ts';
import type { Once } from '../../store/replicated/exactly-once.ts';
import { keepsReply } from '../../store/encoding/logged.ts';
import type { RequestFilter } from '../../store/skipping.ts';
import type { CallObserver, StateMachine } from '../../store/state-machine.ts';
import type { Activity } from '../activity/activity.ts';
import { type BlockedClients, runOrWait } from './blocked-clients.ts';
import type { Clock } from '../clock.ts';
import { Cohort } from './cohort.ts';
import {
  type Client,
  type CommandRequest,
  inOneDatabase,
  isTry,
  isWrite,
  keysRead,
  type Lane,
  looksAtAllKeys,
  permitted,
  answerNotRun,
  refusedWith,
  type Request,
  sizeOf,
  tellUnknown,
  unreadable,
  unknownOption,
} from './request.ts';
import { busy, diskFull } from '../errors.ts';
import { Eviction, type Room } from './eviction.ts';
import { tryOut } from './trial.ts';
import { UNLIMITED } from '../../store/budget.ts';
import { EntryWaits } from './entry-waits.ts';
import { ELSEWHERE, judge } from './gate.ts';
import { changesShard } from '../../store/commands/shards.ts';
import { Upkeep } from './upkeep.ts';

/** Bytes of requests accepted and not answered. Beyond this, new requests are refused with -BUSY. */
export const PENDING_BYTES_MAX: number = Math.min(64 * 1024 * 1024, Math.floor(heapBytes() / 6));
/** A batch is sealed before it grows beyond this; the rest waits for the next entry. */
export const BATCH_BYTES_MAX: number = 4 * 1024 * 1024;

/** Longest wait for the entry in flight, whose clients are expected to join the next batch. */
const IN_FLIGHT_MS = 2;

const USER_COMMANDS: ReadonlySet<CommandSpec> = new Set(userCommands);

/** A transaction, as the statistics count it. */
const EXEC: Pick<CommandSpec, 'name' | 'flags'> = { name: 'exec', flags: [] };

/** Requests that share an outcome. */
class Batch {
  readonly requests: Request[] = [];
  bytes = 0;
  /** Set once the batch is proposed: the index and term of its entry. */
  index = 0;
  term = 0;
  /** When the batch was proposed or its read round was asked for, by the monotonic clock. */
  leftAt = 0;
  /** The time of the entry, and the rules by which it is run. */
  time = 0;
  format: number = FORMAT_OF_ALL;
  readonly upkeep: Upkeep = new Upkeep();
  /** Null if no client waits inside the entry. */
  waits: EntryWaits | null = null;
  /**
   * Accepts no more requests, and nothing is proposed behind this batch until it is applied: its last request
   * changes a user or the shard, so later requests run by other rules.
   */
  closed = false;
  /** Requests that are not run in this shard. True: for their own slot, not for one before them. */
  away: Map<Request, boolean> | null = null;
  /** Bytes by which the requests have made the data grow in their trial: see `trial.ts`. */
  growth = 0;
  /** Set when the core has refused the batch. The requests are refused when the turn of the batch comes. */
  refused: Rejection | null = null;
  /** Reads: the core has confirmed them. */
  confirmed = false;
  /** Reads: the time that the log must have reached; 0 until it is known. */
  until = 0;
}

/** The part of the driver that this module needs. The driver owns the consensus core. */
export interface Proposer {
  /** The latest time that the clocks of a majority have reached, in ms since 1970. */
  time(): number;
  isLeading(): boolean;
  /** Whether this node leads, and has to ask others for a read round. */
  asksForReads(): boolean;
  /** Whether a write of this node's log is under way; the next batch gathers until it is done. */
  isDiskBusy(): boolean;
  /** Whether an entry that is proposed now would wait for space, maybe for hours. */
  isDiskFull(): boolean;
  /** The format of the next entry, which all members can read. */
  entryFormat(): number;
  /** Answered by {@link Requests.proposed} or {@link Requests.rejected}, within this call. */
  propose(id: number, payload: Uint8Array): void;
  /** Answered by {@link Requests.readsReady} or {@link Requests.readsFailed}. */
  read(id: number): void;
}

export class Requests {
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #proposer: Proposer;
  readonly #blocked: BlockedClients;
  readonly #activity: Activity;
  readonly #encoder = new BatchEncoder();
  #gatheringWrites: Batch[] = [];
  /** Requests of clients that wait already; the next batch begins with them. */
  #tries: CommandRequest[] = [];
  #gatheringReads: Batch | null = null;
  readonly #proposing = new Map<number, Batch>();
  /** Batches proposed and not applied, or refused behind those; oldest first. The first is not refused. */
  readonly #proposed: Batch[] = [];
  readonly #reading = new Map<number, Batch>();
  /** Submitted reads without an answer, oldest first. The first may wait for the log's time to move on. */
  readonly #reads: Batch[] = [];
  #nextId = 1;
  #flushScheduled = false;
  readonly #time = new LogTime();
  #pendingBytes = 0;
  #lastProposedIndex = 0;
  #proposedAt = 0;
  readonly #writers: Cohort;
  readonly #readers: Cohort;
  #alarmSet = false;
  /** No entry can bring a new time, because the disk is full. */
  #timeStands = false;
  readonly #eviction: Eviction;
  readonly #databases: number;
  readonly #clusterId: string;

  constructor(options: {
    store: StateMachine;
    clock: Clock;
    proposer: Proposer;
    blocked: BlockedClients;
    activity: Activity;
    /** The room for data in this process; without it there is no limit. */
    heap?: Room | undefined;
    /** The nodes that have the least room. */
    smallest?: () => readonly string[];
    /** How many databases there are to be while this node leads. */
    databases?: number | undefined;
    /** The id of this Raft group. */
    clusterId?: string;
  }) {
    this.#clusterId = options.clusterId ?? '';
    this.#databases = options.databases ?? 1;
    this.#store = options.store;
    this.#clock = options.clock;
    this.#writers = new Cohort(options.clock);
    this.#readers = new Cohort(options.clock);
    this.#proposer = options.proposer;
    this.#blocked = options.blocked;
    this.#activity = options.activity;
    this.#eviction = new Eviction({
      store: options.store,
      heap: options.heap ?? null,
      smallest: options.smallest ?? (() => []),
      pendingBytes: () => this.#pendingBytes,
    });
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Bytes that keys and values may take before writes are refused or keys evicted. */
  get memoryLimit(): number {
    return this.#eviction.limit;
  }

  get lastProposedIndex(): number {
    return this.#lastProposedIndex;
  }

  /**
   * Milliseconds since 1970, never before a time already in the log. Only a leader makes the log's time
   * follow the clocks. On other nodes the clocks may be wrong until enough members are heard, and a log that
   * is once ahead of them stays ahead.
   */
  now(): number {
    const clocks = this.#proposer.time();
    const steady = this.#clock.monotonic();
    if (this.#proposer.isLeading()) return this.#time.now(clocks, steady, this.#store.time);
    return Math.max(Math.floor(clocks), this.#time.now(-Infinity, steady, this.#store.time));
  }

  submit(lane: Lane, request: Request): void {
    const size = sizeOf(request);
    if (isTry(request)) {
      this.#pendingBytes += size;
      this.#tries.push(request);
      this.#schedule();
      return;
    }
    const full =
      this.#pendingBytes > 0 && this.#pendingBytes + size > PENDING_BYTES_MAX && request.kind !== 'text';
    const held = this.#pendingBytes;
    const refusal = full
      ? busy(held)
      : (this.#eviction.refusal(request, size) ??
        unknownOption(request, this.#store.format) ??
        (lane === 'log' ? unreadable(request, this.#store.format) : null));
    const taken = refusal === null ? request : refusedWith(refusal, request);
    const bytes = refusal === null ? size : sizeOf(taken);
    const batch = lane === 'log' ? this.#batchForWrite(bytes) : (this.#gatheringReads ??= new Batch());
    batch.requests.push(taken);
    batch.bytes += bytes;
    if (lane === 'log') batch.closed = changesRules(taken);
    this.#pendingBytes += bytes;
    this.#schedule();
  }

  /** Called when the disk is free again. Lets the gathered requests leave. */
  flush(): void {
    this.#startReads();
    this.#proposeNext();
  }

  /**
   * Proposes an entry that does the upkeep or raises the version of the cluster, unless another
   * entry will do so soon.
   */
  expire(): void {
    // Called on every node: the next leader has to know how much time has passed since the last entry.
    const now = this.now();
    if (!this.#proposer.isLeading()) return;
    const { format } = this.#store;
    const newer = format < FORMAT_MAX && this.#proposer.entryFormat() > format;
    const counts = format >= FORMAT_WITH_DATABASES && this.#newDatabases !== 0;
    if (newer || counts || this.#store.hasDue(now) || this.#eviction.due) this.moveTimeOn();
  }

  proposed(id: number, index: number, term: number): void {
    const batch = this.#take(this.#proposing, id);
    this.#timeStands = false;
    batch.index = index;
    batch.term = term;
    this.#lastProposedIndex = index;
    this.#proposedAt = this.#clock.monotonic();
    batch.leftAt = this.#proposedAt;
    this.#proposed.push(batch);
  }

  rejected(id: number, reason: Rejection): void {
    const batch = this.#take(this.#proposing, id);
    batch.refused = reason;
    this.#timeStands = reason === 'diskFull';
    if (this.#timeStands) this.#refuseUnhindered(batch);
    this.#proposed.push(batch);
    this.#answerRefused();
    if (this.#timeStands) this.#answerReads();
  }

  /**
   * Refuses clients at once that have no request in earlier batches: a full disk may hold those batches up
   * for hours. The rest of the batch waits its turn.
   */
  #refuseUnhindered(batch: Batch): void {
    const hindered = new Set(this.#proposed.flatMap(({ requests }) => requests.map(({ client }) => client)));
    const unhindered = new Batch();
    batch.bytes = 0;
    for (const request of batch.requests.splice(0)) {
      const part = hindered.has(request.client) ? batch : unhindered;
      part.requests.push(request);
      part.bytes += sizeOf(request);
    }
    this.#refuse(unhindered, 'diskFull');
  }

  readsReady(ids: readonly number[]): void {
    const now = this.#clock.monotonic();
    for (const id of ids) {
      const batch = this.#take(this.#reading, id);
      batch.confirmed = true;
      this.#activity.durations.readRound.add(now - batch.leftAt);
      this.#readers.expect(batch.requests.length + (this.#gatheringReads?.requests.length ?? 0));
    }
    this.#answerReads();
    if (this.#gatheringReads !== null) this.#schedule();
  }

  readsFailed(ids: readonly number[], reason: Rejection): void {
    for (const id of ids) this.#take(this.#reading, id).refused = reason;
    this.#answerReads();
    if (this.#gatheringReads !== null) this.#schedule();
  }

  /** Called when a snapshot has replaced the content of the store. */
  restored(): void {
    this.#answerReads();
  }

  /** Runs a committed batch. Answers its clients if this node proposed it in its current leadership. */
  apply(entry: Entry, filter?: RequestFilter): void {
    const { durations } = this.#activity;
    const startedAt = this.#clock.monotonic();
    const own = this.#proposed[0];
    if (own === undefined || own.index !== entry.index || own.term !== entry.term) {
      this.#store.applyBatch(entry.index, entry.payload, filter);
    } else {
      this.#proposed.shift();
      durations.commit.add(startedAt - own.leftAt);
      this.#execute(own, entry);
      this.#answerRefused();
      this.#writers.expect(own.requests.length - (own.waits?.unserved ?? 0) + this.#gathered());
      if (this.#gatheringWrites.length > 0 || this.#tries.length > 0) this.#schedule();
    }
    durations.apply.add(this.#clock.monotonic() - startedAt);
    this.#blocked.applied();
    if (this.#reads.length > 0) this.#answerReads();
  }

  /**
   * Called when this node no longer leads. The next leader may still commit proposed requests: their outcome
   * is unknown. Requests that were not proposed never will be.
   */
  leadershipLost(): void {
    for (const batch of this.#proposed.splice(0)) {
      if (batch.refused !== null) this.#refuse(batch, batch.refused);
      else {
        this.#answer(batch, (request) => {
          if (batch.away?.has(request) === true) answerNotRun(request);
          else if (isWrite(request)) tellUnknown(request.client);
          else answerNotRun(request);
          return true;
        });
      }
    }
    const tries = new Batch();
    for (const request of this.#tries.splice(0)) {
      tries.requests.push(request);
      tries.bytes += sizeOf(request);
    }
    this.#refuse(tries, 'notLeader');
    for (const batch of this.#gatheringWrites.splice(0)) this.#refuse(batch, 'notLeader');
    this.#answerReads();
    this.#blocked.leadershipLost();
  }

  #answerRefused(): void {
    for (
      let first = this.#proposed[0];
      first !== undefined && first.refused !== null;
      first = this.#proposed[0]
    ) {
      this.#proposed.shift();
      this.#refuse(first, first.refused);
    }
  }

  #schedule(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    this.#clock.soon(this.#flushNow);
  }

  readonly #flushNow = (): void => {
    this.#flushScheduled = false;
    this.flush();
  };

  #batchForWrite(bytes: number): Batch {
    const last = this.#gatheringWrites.at(-1);
    if (last !== undefined && !last.closed && last.bytes + bytes <= BATCH_BYTES_MAX) return last;
    const batch = new Batch();
    this.#gatheringWrites.push(batch);
    return batch;
  }

  #take(from: Map<number, Batch>, id: number): Batch {
    const batch = from.get(id);
    if (batch === undefined) throw new Error(`no batch has the id ${id}`);
    from.delete(id);
    return batch;
  }

  #startReads(): void {
    const batch = this.#gatheringReads;
    if (batch === null || this.#readsGatherOn(batch)) return;
    this.#gatheringReads = null;
    batch.leftAt = this.#clock.monotonic();
    const id = this.#nextId++;
    this.#reading.set(id, batch);
    this.#reads.push(batch);
    this.#proposer.read(id);
  }

  /** The core makes one round at a time, and a round costs as much as ten reads: see `cohort.ts`. */
  #readsGatherOn({ requests }: Batch): boolean {
    if (!this.#proposer.asksForReads()) return false;
    if (this.#reading.size > 0) return true;
    if (!this.#readers.isAwaited(requests.length, this.#clock.monotonic())) return false;
    this.#schedule();
    return true;
  }

  #proposeNext(): void {
    while (this.#gatheringWrites.length > 0 || this.#tries.length > 0) {
      if (this.#proposer.isLeading() && this.#gathersOn()) return;
      const batch = this.#nextBatch();
      if (batch === undefined) return;
      if (this.#blocked.size > 0 && this.#store.format >= FORMAT_WITH_DATABASES) this.#takeAlong(batch);
      const id = this.#nextId++;
      this.#proposing.set(id, batch);
      this.#proposer.propose(id, this.#encode(batch));
    }
  }

  /**
   * Adds the blocked clients that the batch may bring something for, behind those that are called already.
   */
  #takeAlong(batch: Batch): void {
    const { requests } = batch;
    const along = this.#blocked.fedBy(requests, BATCH_BYTES_MAX - batch.bytes);
    if (along.length === 0) return;
    const bytes = along.reduce((sum, request) => sum + sizeOf(request), 0);
    batch.bytes += bytes;
    this.#pendingBytes += bytes;
    for (const request of [...along, ...requests.splice(requests.findLastIndex(isTry) + 1)])
      requests.push(request);
  }

  /** Returns as many tries of waiting clients as fit, then the first gathered batch if there is room. */
  #nextBatch(): Batch | undefined {
    if (this.#tries.length === 0) return this.#gatheringWrites.shift();
    const batch = new Batch();
    let taken = 0;
    for (const request of this.#tries) {
      const size = sizeOf(request);
      if (batch.bytes > 0 && batch.bytes + size > BATCH_BYTES_MAX) break;
      taken += 1;
      if (request.waits?.starts() === false) {
        this.#pendingBytes -= size;
        continue;
      }
      batch.requests.push(request);
      batch.bytes += size;
    }
    this.#tries.splice(0, taken);
    const [first] = this.#gatheringWrites;
    if (this.#tries.length > 0 || first === undefined || batch.bytes + first.bytes > BATCH_BYTES_MAX)
      return batch.requests.length === 0 ? this.#gatheringWrites.shift() : batch;
    this.#gatheringWrites.shift();
    for (const request of first.requests) batch.requests.push(request);
    batch.bytes += first.bytes;
    batch.closed = first.closed;
    return batch;
  }

  /** Whether the batch should wait for more requests: see `cohort.ts`. */
  #gathersOn(): boolean {
    if (this.#proposer.isDiskBusy()) return true;
    if (!this.#proposer.isDiskFull() && this.#proposed.some((batch) => batch.closed)) return true;
    const now = this.#clock.monotonic();
    const hasRoom = this.#gatheringWrites[0]?.closed !== true;
    if (hasRoom && this.#proposed.length > 0 && now - this.#proposedAt < IN_FLIGHT_MS) {
      this.#wakeLater();
      return true;
    }
    const next = this.#gatheringWrites[0]?.requests ?? [];
    if (!this.#proposer.isDiskFull() && this.#proposed.some(({ waits }) => waits?.areFedBy(next)))
      return true;
    const gathered = this.#gathered();
    // The batch is empty: reads wait for the time that its entry brings.
    if (gathered === 0 || !hasRoom || !this.#writers.isAwaited(gathered, now)) return false;
    this.#schedule();
    return true;
  }

  /** Sets an alarm: on a slow network nothing may happen before the entry in flight is committed. */
  #wakeLater(): void {
    if (this.#alarmSet) return;
    this.#alarmSet = true;
    this.#clock.after(IN_FLIGHT_MS, () => {
      this.#alarmSet = false;
      this.flush();
    });
  }

  #gathered(): number {
    let count = this.#tries.length;
    for (const { requests } of this.#gatheringWrites) count += requests.length;
    return count;
  }

  /** Replaces writes by errors if their users may not make them. */
  #lookAgain(batch: Batch): void {
    const { requests } = batch;
    for (let at = 0; at < requests.length; at++) {
      const request = requests[at];
      if (request === undefined || !isWrite(request) || batch.away?.has(request) === true) continue;
      const allowed = permitted(request);
      if (allowed !== request) this.#replace(batch, at, allowed);
    }
  }

  /** Replaces writes by errors if they fail in a trial. */
  #tryOut(batch: Batch): void {
    const inFlight = this.#proposed.reduce((sum, { growth }) => sum + growth, 0);
    const { errors, growth } = tryOut(
      this.#store,
      batch.requests.filter((request) => batch.away?.has(request) !== true && !isTry(request)),
      batch.time,
      (grown) => this.#eviction.allowance(inFlight + grown) ?? UNLIMITED,
    );
    batch.growth = growth;
    if (errors.size === 0) return;
    for (const [at, request] of batch.requests.entries()) {
      const error = errors.get(request);
      if (error !== undefined) this.#replace(batch, at, refusedWith(error, request));
    }
  }

  #replace(batch: Batch, at: number, request: Request): void {
    const difference = sizeOf(request) - sizeOf(batch.requests[at] as Request);
    batch.requests[at] = request;
    batch.bytes += difference;
    this.#pendingBytes += difference;
  }

  /** Sorts out the requests that this shard must not run. */
  #passGate(batch: Batch): void {
    const store = this.#store;
    if (!store.shard.isStrict(store.meta) && !store.shard.isFenced) return;
    for (const [at, request] of batch.requests.entries()) {
      const { order } = request.client;
      const verdict = judge(store, this.#clusterId, request);
      if (verdict === ELSEWHERE || order?.isCut === true) {
        (batch.away ??= new Map()).set(request, verdict === ELSEWHERE);
        if (order !== undefined) order.isCut = true;
      } else if (verdict !== null) this.#replace(batch, at, refusedWith(verdict, request));
    }
  }

  #encode(batch: Batch): Uint8Array {
    this.#passGate(batch);
    this.#lookAgain(batch);
    const time = this.now();
    batch.time = time;
    const known = this.#store.format;
    const format = known < FORMAT_MAX ? Math.max(known, this.#proposer.entryFormat()) : known;
    batch.format = format;
    this.#encoder.format = format;
    const { upkeep } = batch;
    if (format >= FORMAT_WITH_DATABASES) upkeep.databases = this.#newDatabases;
    else batch.requests.forEach((request, at) => (batch.requests[at] = inOneDatabase(request)));
    const allowance = batch.requests.length === 0 ? null : this.#eviction.allowance();
    if (format >= FORMAT_WITH_BUDGETS) upkeep.allowance = allowance;
    else if (allowance !== null && this.#proposer.isLeading()) this.#tryOut(batch);
    // A batch of one huge request is as large as an entry may be.
    if (batch.bytes <= BATCH_BYTES_MAX && this.#store.hasDue(time)) upkeep.expire(this.#store, time);
    // One eviction at a time: keys on their way still count as memory.
    if (batch.bytes <= BATCH_BYTES_MAX && this.#eviction.due && !this.#evicts())
      upkeep.evict(this.#eviction.choose(batch.requests.length));
    upkeep.encode(this.#encoder);
    for (const request of batch.requests) {
      if (!isWrite(request) || batch.away?.has(request) === true) continue;
      this.#encoder.select(request.database ?? 0);
      if (request.kind === 'command' && !request.command.write && format < FORMAT_WITH_USERS)
        // Only its number matters.
        this.#encoder.addTransaction([], [], request.once);
      else if (
        request.kind === 'command' &&
        request.waits?.inEntry !== undefined &&
        format >= FORMAT_WITH_DATABASES
      ) {
        this.#encoder.addWait(request.args, request.waits.inEntry);
        (batch.waits ??= new EntryWaits(this.#store, this.#activity)).proposed(request);
      } else if (request.kind === 'command') this.#encoder.addCommand(request.args, request.once);
      else if (request.kind === 'transaction')
        this.#encoder.addTransaction(request.calls, request.watches, request.once);
    }
    return this.#encoder.finish(time);
  }

  /** The number of databases that the log should say; 0 if it does. No key is ever left out of reach. */
  get #newDatabases(): number {
    const { count, needed } = this.#store.databases;
    const wanted = Math.max(this.#databases, needed);
    return wanted === count ? 0 : wanted;
  }

  /** Whether an eviction is under way. */
  #evicts(): boolean {
    const evicts = ({ upkeep }: Batch): boolean => upkeep.evicts;
    return this.#proposed.some(evicts) || [...this.#proposing.values()].some(evicts);
  }

  #execute(batch: Batch, entry: Entry): void {
    const store = this.#store;
    store.beginEntry(entry.index, batch.time, batch.format);
    batch.upkeep.apply(store);
    this.#run(batch, (request) => {
      const { reply } = request.client;
      if (request.kind === 'command' && isWrite(request)) {
        if (request.waits !== undefined) return runOrWait(store, request, request.waits, store.time);
        if (request.once === null) store.execute(request.command, request.args, reply, request.database);
        else this.#executeOnce(request, request.once, batch.format);
      } else if (request.kind === 'transaction' && isWrite(request)) {
        if (request.once === null)
          store.executeTransaction(
            request.calls,
            request.watches,
            reply,
            this.#observer(request.client),
            request.database,
          );
        else this.#executeOnce(request, request.once, batch.format);
      } else return this.#runRead(request, store.time);
      return true;
    });
    batch.waits?.end();
    store.endEntry();
  }

  #executeOnce(request: Extract<Request, { once: Once | null }>, once: Once, format: number): void {
    const store = this.#store;
    const { client } = request;
    const keeps = keepsReply(request.kind === 'command' ? [request] : request.calls, format);
    const repeated = store.executeOnce(once, keeps, client.reply, (reply) => {
      if (request.kind === 'command') store.execute(request.command, request.args, reply, request.database);
      else
        store.executeTransaction(
          request.calls,
          request.watches,
          reply,
          this.#observer(client),
          request.database,
        );
    });
    if (repeated) client.repeated();
  }

  /**
   * Answers reads in order, up to the first that is not confirmed yet. On the leader, a read also waits if a
   * key has a deadline that has passed by the clocks but not in the log; the leader then moves the log's time
   * on. Deadlines that pass during the wait are left to later reads: with a hash of which a field expires
   * every ms, the read would wait for ever.
   */
  #answerReads(): void {
    if (this.#store.isEmptied) return;
    for (let batch = this.#reads[0]; batch !== undefined; batch = this.#reads[0]) {
      const now = this.now();
      const due = this.#store.hasDue(now);
      if (batch.refused === null) {
        if (!batch.confirmed) return;
        if (
          due &&
          !this.#timeStands &&
          this.#proposer.isLeading() &&
          this.#touchesDue(batch, (batch.until ||= now))
        ) {
          this.moveTimeOn();
          return;
        }
      }
      this.#reads.shift();
      if (batch.refused !== null) this.#refuse(batch, batch.refused);
      else {
        this.#passGate(batch);
        this.#run(batch, (request) => this.#runRead(request, due ? this.#timeFor(request, now) : now));
      }
    }
  }

  /** Makes sure that an entry with the current time is proposed. Leader only. */
  moveTimeOn(): void {
    if (this.#proposed.length > 0 || this.#gatheringWrites.length > 0) return;
    this.#gatheringWrites.push(new Batch());
    this.#schedule();
  }

  #touchesDue(batch: Batch, until: number): boolean {
    return batch.requests.some((request) =>
      keysRead(request).some((key) => this.#deadlineFor(request, key) <= until),
    );
  }

  /** Transactions and scripts may look for the key in any database. */
  #deadlineFor(request: Request, key: string): number {
    const store = this.#store;
    if (request.kind === 'command' && request.command.group !== 'scripting')
      return store.deadlineOf(key, request.database);
    return Math.min(...store.databases.all.map(({ database }) => store.deadlineOf(key, database)));
  }

  /** Returns the latest time at which a read finds no key expired that is alive in the log. */
  #timeFor(request: Request, now: number): number {
    // A command that looks at all keys can't wait for each deadline: it sees the keys as the log does.
    if (looksAtAllKeys(request)) return this.#store.time;
    let time = now;
    for (const key of keysRead(request)) time = Math.min(time, this.#deadlineFor(request, key) - 1);
    return time;
  }

  /** Returns false if the client waits. */
  #runRead(asked: Request, now: number): boolean {
    const request = permitted(asked);
    const { client } = request;
    switch (request.kind) {
      case 'command':
        if (request.waits !== undefined) return runOrWait(this.#store, request, request.waits, now);
        this.#store.read(request.command, request.args, client.reply, now, request.database);
        break;
      case 'transaction':
        this.#store.readTransaction(
          request.calls,
          request.watches,
          client.reply,
          now,
          this.#observer(client),
          request.database,
        );
        break;
      case 'watch':
        client.watched(
          request.keys.map((key) => ({
            key,
            version: this.#store.version(key, this.#store.time, request.database),
          })),
        );
        client.reply.ok();
        break;
      case 'text':
        request.write(client.reply);
        break;
    }
    return true;
  }

  /** Refuses a batch of which nothing was appended. Each client is told what it can do instead. */
  #refuse(batch: Batch, reason: Rejection): void {
    this.#answer(batch, (request) => {
      const elsewhere = reason === 'notLeader' || reason === 'transferring';
      if (request.kind === 'text' || elsewhere || isTry(request)) answerNotRun(request);
      else request.client.reply.error(reason === 'busy' ? busy(this.#pendingBytes) : diskFull());
      return true;
    });
  }

  /** Runs the requests of the batch, and counts them. */
  #run(batch: Batch, run: (request: Request) => boolean): void {
    const activity = this.#activity;
    this.#store.readBytes = this.#eviction.readBytes;
    activity.begin();
    this.#answer(batch, (request, at) => {
      if (at % PREFETCHED_MAX === 0)
        prefetch(this.#store.databases.at(request.database ?? 0), batch.requests, at, likelyKey);
      if (batch.away?.has(request) === true) return turnAway(request, batch.away.get(request) === true);
      if (request.kind === 'transaction') activity.counts(EXEC);
      if (request.kind !== 'command') return run(request);
      if (batch.waits !== null && request.waits?.inEntry !== undefined)
        return batch.waits.run(request, request.waits.inEntry);
      activity.starts(request.command);
      const answered = run(request);
      if (answered) activity.ran(request.args, request.client);
      return answered;
    });
    activity.end();
  }

  #observer(client: Client): CallObserver {
    const activity = this.#activity;
    return {
      starts: (command) => activity.starts(command),
      ran: (args, failed) => activity.ran(args, client, failed),
    };
  }

  /** `write` returns false when the client of the request waits instead. */
  #answer(batch: Batch, write: (request: Request, at: number) => boolean): void {
    this.#pendingBytes -= batch.bytes;
    const counts = new Map<Client, number>();
    const { requests } = batch;
    for (let at = 0, answered = 0; at < requests.length; at++) {
      const request = requests[at] as Request;
      if (write(request, at)) answered++;
      if (batch.waits !== null) this.#store.serveWaiting();
      // The requests of a pipeline are counted together.
      if (answered === 0 || (at + 1 < requests.length && requests[at + 1]?.client === request.client))
        continue;
      counts.set(request.client, (counts.get(request.client) ?? 0) + answered);
      answered = 0;
    }
    for (const [client, count] of counts) client.settled(count);
  }
}

function turnAway(request: Request, isElsewhere: boolean): true {
  if (isElsewhere && request.client.elsewhere !== undefined) request.client.elsewhere();
  else answerNotRun(request);
  return true;
}

function likelyKey(request: Request): string | undefined {
  return request.kind === 'command' ? request.args[1] : undefined;
}

function changesRules(request: Request): boolean {
  if (request.kind !== 'command') return false;
  return request.command.anywhere === true ? USER_COMMANDS.has(request.command) : changesShard(request);
}
