/**
 * Clients that wait for a key: what happens to BLPOP and the other blocking commands when there is nothing to
 * return.
 *
 * ```
 *   first run ──nothing──▶ in the line of each key ──a key changed──▶ run again, for that key ──▶ answered
 *                              ▲    │                                   │
 *                              │    └─▶ timeout, CLIENT UNBLOCK,        │
 *                              │        client or leadership lost       │
 *                              └───────────────nothing──────────────────┘
 * ```
 *
 * Only this node knows its blocked clients. A leader takes those along in an entry that its writes may bring
 * something for (`feeds.ts`), and they are served right behind the write (`entry-waits.ts`). What was not
 * foreseen, and what waits on a follower, is served by a run in a later entry. Such a run is a write like any
 * other, and one that finds nothing takes nothing.
 *
 * Clients are served in the order in which they came. A changed key calls no more clients than it may have
 * something for: as many as a list or a sorted set has elements, and as many readers of a stream's group as
 * there were changes. The success of each client is the change that calls the next one. The next client is
 * also called when a run ends with an error or an unknown outcome. Readers without a group take nothing away:
 * all of them are answered, from the state as applied here. That is linearizable on any node: what they wait
 * for was committed after they asked.
 *
 * A client that is called and finds nothing keeps its place: others may have come in between. A timeout, or
 * any other end of the wait, comes too late once a run has left: the outcome of the run is the answer, unless
 * the run finds nothing.
 *
 * For XREADGROUP with CLAIM, time alone can bring entries. A timer of the line checks the applied state, and
 * calls clients only when a pending entry has been idle for long enough.
 *
 * When a slot leaves, its clients are redirected. Those of a proxy go on waiting, and are called one by one:
 * see `shards/remote-keys.ts`.
 *
 * When this node stops leading, it ends the waits that only a leader can serve. A client whose requests are
 * forwarded goes on waiting. Runs that had left have an unknown outcome.
 */
import type { CollectionType } from '../../store/types/collection.ts';
import { type DataCommand, keysOf, type Watch } from '../../store/command.ts';
import { forOneKey, groupOf, streamsOf } from '../../store/commands/one-key.ts';
import type { Wait } from '../../store/context.ts';
import { ReplyEncoder } from '../../store/encoding/encoded-reply.ts';
import { noReply, type ReplyWriter } from '../../store/reply.ts';
import type { StateMachine } from '../../store/state-machine.ts';
import { List } from '../../store/types/list.ts';
import { SortedSet } from '../../store/types/sorted-set.ts';
import { Stream } from '../../store/types/stream.ts';
import { typeOf, type Value } from '../../store/types/value.ts';
import { keySlot } from '../../store/slots/slot.ts';
import type { Clock } from '../clock.ts';
import { type Client, type CommandRequest, type Request, tellUnknown, type Waits } from './request.ts';
import { ERRORS, errorText } from '../errors.ts';
import { awaitedBy, hasNews } from '../../store/replicated/waiting-calls.ts';
import { type FeedVisitor, visitFeeds } from './feeds.ts';
import { argumentHeapBytes } from '../resp/parser.ts';
import { StandIn } from './stand-in.ts';
import type { StoreEvents } from './store-events.ts';
import { WRONG_TYPE } from '../../store/errors.ts';
import { noGroup } from '../../store/commands/stream-reads.ts';

/** Bytes of the commands and keys of all blocked clients. Beyond this no further client may wait. */
export const BLOCKED_BYTES_MAX: number = 64 * 1024 * 1024;
/**
 * Memory that a blocked client, and each key that it waits for, takes besides its bytes: objects, a place in
 * a set, a timer.
 */
const WAITER_OVERHEAD_BYTES = 512;
const KEY_OVERHEAD_BYTES = 512;
/** Clients whose run was refused (disk full, or leadership handed over) are called again after this time. */
const CALL_AGAIN_MS = 100;
/** Longest time between two checks for idle entries: XCLAIM can make one idle without changing the key. */
const IDLE_CHECK_MS_MAX = 1000;
/** The longest time that a timer can be set to. */
const TIMER_MS_MAX = 2 ** 31 - 1;

const UNBLOCKED_BY_CLIENT = 'UNBLOCKED client unblocked via CLIENT UNBLOCK';

/** How a wait ends without a result: with null, an error or no answer. `lost`: see `Client.lost`. */
export type Ending =
  | { readonly kind: 'timeout' | 'gone' }
  | { readonly kind: 'error' | 'lost'; readonly text: string };

export const TIMED_OUT: Ending = { kind: 'timeout' };
/** The client has closed its connection. */
export const GONE: Ending = { kind: 'gone' };
export const UNBLOCKED: Ending = { kind: 'error', text: UNBLOCKED_BY_CLIENT };
/** This node does not lead any more, or stops. */
export const LEADER_LOST: Ending & { readonly kind: 'lost' } = {
  kind: 'lost',
  text: errorText(ERRORS.unblocked),
};

/** A command that has nothing to return yet, and its client. */
export interface Waiting {
  readonly client: Client;
  readonly command: DataCommand;
  readonly database?: number;
  readonly wait: Wait;
  /** Submits further runs. `null`: they run here and at once, on the applied state. */
  readonly submit: Submit | null;
  /** The versions of the keys when the command was run, maybe on another node. */
  readonly seen: readonly Watch[];
  /** Whether the client can go on waiting here under any leader. */
  readonly anyLeader?: boolean;
  /** Called if the wait ends without a run of the engine, which counts the others. */
  readonly ended?: () => void;
  /** For a key of another shard: returns the error that ends the wait, or what submits further runs. */
  readonly elsewhere?: (key: string) => string | Submit;
}

type Submit = (request: Request) => void;

/** Clients that wait for one type under one key, in the order in which they came. */
interface Line {
  readonly type: CollectionType;
  /**
   * `elements`: each client takes elements. `news`: the readers of the group share the new entries of a
   * stream. `nothing`: all clients get the same.
   */
  readonly takes: 'elements' | 'news' | 'nothing';
  readonly group: string;
  readonly waiters: Set<Waiter>;
  /** How many of the clients were called for this key and have a run under way. */
  called: number;
  /** Cancels the next check for idle entries. */
  cancelIdleCheck?: () => void;
}

/** All blocked clients of this node. */
export class BlockedClients {
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #waiters = new Set<Waiter>();
  readonly #byDatabase = new Map<number, Lines>();
  #bytes = 0;
  #arrivals = 0;

  constructor(options: { store: StateMachine; clock: Clock; events: StoreEvents }) {
    this.#store = options.store;
    this.#clock = options.clock;
    const noteAll = (database: number): void => this.#byDatabase.get(database)?.noteAll();
    options.events.watch({
      changed: (key, _entry, database) => this.#byDatabase.get(database)?.note(key),
      cleared: noteAll,
      swapped: noteAll,
      restored: () => this.#byDatabase.forEach((lines) => lines.lookAtAll()),
    });
  }

  /** How many clients wait. */
  get size(): number {
    return this.#waiters.size;
  }

  /** Number of keys that clients wait for. */
  get keys(): number {
    return [...this.#byDatabase.values()].reduce((sum, lines) => sum + lines.keys, 0);
  }

  /** Estimated memory of the blocked clients, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Adds a client that waits from now on. Returns `null` when there is no room. */
  add(waiting: Waiting): Waiter | null {
    const { database = 0 } = waiting;
    const lines = this.#byDatabase.get(database) ?? new Lines(this.#store, this.#clock, database, this.#left);
    this.#byDatabase.set(database, lines);
    const waiter = new Waiter(lines, waiting, this.#arrivals++);
    if (this.#bytes > 0 && this.#bytes + waiter.bytes > BLOCKED_BYTES_MAX) return null;
    this.#bytes += waiter.bytes;
    this.#waiters.add(waiter);
    lines.add(waiter, waiting);
    return waiter;
  }

  /**
   * Returns requests of at most `bytesMax` for the clients that these may bring something for, in the order
   * in which the clients came. The requests count as having left.
   */
  fedBy(requests: readonly Request[], bytesMax: number): CommandRequest[] {
    const along = new Map<Waiter, CommandRequest>();
    /** For each line, the clients that were not asked yet. */
    const rests = new Map<Line, Iterator<Waiter, undefined>>();
    let room = bytesMax;
    const take = (line: Line, key: string, count: number): void => {
      const rest = rests.get(line) ?? line.waiters.values();
      rests.set(line, rest);
      for (let left = count; left > 0; ) {
        const waiter = rest.next().value;
        if (waiter === undefined || (room -= waiter.bytes) < 0) return;
        const request = waiter.goAlong(key);
        if (request === null) continue;
        along.set(waiter, request);
        left--;
      }
    };
    const visit: FeedVisitor = (key, database, count) => {
      for (const lines of this.#byDatabase.values())
        if (database === null || database === lines.database)
          for (const line of lines.of(key)) if (line.takes !== 'nothing') take(line, key, count);
    };
    for (const request of requests) visitFeeds(request, visit);
    // BLMOVE brings something for others, who join this walk.
    for (const request of along.values()) visitFeeds(request, visit);
    return [...along].sort(([one], [other]) => one.arrival - other.arrival).map(([, request]) => request);
  }

  /** Whether a client waits for the key. */
  has(key: string, database: number): boolean {
    return this.#byDatabase.get(database)?.has(key) === true;
  }

  /** Lets the clients of the key try again soon. */
  look(key: string, database: number): void {
    this.#byDatabase.get(database)?.look(key);
  }

  /** Called when an entry is applied. */
  applied(): void {
    for (const lines of this.#byDatabase.values()) lines.applied();
  }

  /** Ends the waits that only a leader can serve. */
  leadershipLost(): void {
    for (const waiter of this.#waiters) if (!waiter.anyLeader) waiter.end(LEADER_LOST);
  }

  readonly #left = (waiter: Waiter): void => {
    if (this.#waiters.delete(waiter)) this.#bytes -= waiter.bytes;
  };
}

/** The lines of one database. */
class Lines {
  readonly database: number;
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #left: (waiter: Waiter) => void;
  /** By key, then by what the clients wait for. */
  readonly #lines = new Map<string, Map<string, Line>>();
  /** Keys to be checked, and how often each has changed. */
  #changed = new Map<string, number>();
  /** Keys whose runs were turned away. */
  readonly #turnedAway = new Set<string>();
  #lookScheduled = false;
  #alarmSet = false;

  constructor(store: StateMachine, clock: Clock, database: number, left: (waiter: Waiter) => void) {
    this.#store = store;
    this.#clock = clock;
    this.database = database;
    this.#left = left;
  }

  add(waiter: Waiter, { wait, seen }: Waiting): void {
    for (const key of waiter.keys) {
      const line = this.#line(key, waiter);
      line.waiters.add(waiter);
      if (waiter.claimMs !== Infinity) this.#checkIdleIn(0, key, line);
    }
    this.#setTimer(waiter, wait.timeoutMs);
    for (const { key } of seen) if (this.#isElsewhere(key)) this.look(key);
    this.lookAtNewer(seen);
  }

  /** This node may have applied changes that the other node had not when it ran the command. */
  lookAtNewer(seen: Waiting['seen']): void {
    const store = this.#store;
    for (const { key, version } of seen)
      if (!this.#isElsewhere(key) && store.version(key, store.time, this.database) > version) this.look(key);
  }

  get keys(): number {
    return this.#lines.size;
  }

  of(key: string): Iterable<Line> {
    return this.#lines.get(key)?.values() ?? [];
  }

  has(key: string): boolean {
    return this.#lines.has(key);
  }

  lookAtAll(): void {
    this.noteAll();
    this.#lookSoon();
  }

  /** Called when an entry is applied. Calls the clients that it may have something for. */
  applied(): void {
    while (this.#changed.size > 0) {
      const changed = this.#changed;
      this.#changed = new Map();
      for (const [key, changes] of changed) this.#callFor(key, changes);
    }
  }

  // --- For waiters -----------------------------------------------------------------------------------------

  /** Checks a key again soon. */
  look(key: string): void {
    this.note(key);
    this.#lookSoon();
  }

  /** Called when a run for this key could not be made now. Calls the clients again later. */
  turnedAway(key: string): void {
    this.#turnedAway.add(key);
    if (this.#alarmSet) return;
    this.#alarmSet = true;
    this.#clock.after(CALL_AGAIN_MS, () => {
      this.#alarmSet = false;
      for (const key of this.#turnedAway) this.note(key);
      this.#turnedAway.clear();
      this.applied();
    });
  }

  /** Counts a client whose run begins (1) or is over (-1). */
  counted(waiter: Waiter, key: string, difference: 1 | -1): void {
    const line = this.#lines.get(key)?.get(waiter.line);
    if (line !== undefined) line.called += difference;
  }

  remove(waiter: Waiter): void {
    this.#left(waiter);
    waiter.cancelTimer?.();
    for (const key of waiter.keys) {
      const lines = this.#lines.get(key);
      const line = lines?.get(waiter.line);
      if (lines === undefined || line === undefined) continue;
      line.waiters.delete(waiter);
      if (line.waiters.size === 0) {
        line.cancelIdleCheck?.();
        lines.delete(waiter.line);
      }
      if (lines.size === 0) this.#lines.delete(key);
    }
  }

  /** Runs a read on the applied state. Returns false if it still finds nothing. */
  readHere(waiter: Waiter, key: string): boolean {
    const { command } = waiter;
    const args = forOneKey(waiter.retry, key);
    const request = waiter.permitted({
      kind: 'command',
      client: waiter,
      database: this.database,
      command,
      args,
      once: null,
    });
    if (request.kind === 'text') request.write(waiter.reply);
    else return this.#store.readOrWait(command, args, waiter.reply, this.#store.time, this.database) === null;
    return true;
  }

  // --- Which clients are called ----------------------------------------------------------------------------

  note(key: string): void {
    if (this.#lines.has(key)) this.#changed.set(key, (this.#changed.get(key) ?? 0) + 1);
  }

  noteAll(): void {
    for (const key of this.#lines.keys()) this.note(key);
  }

  #lookSoon(): void {
    if (this.#lookScheduled) return;
    this.#lookScheduled = true;
    this.#clock.soon(() => {
      this.#lookScheduled = false;
      this.applied();
    });
  }

  #isElsewhere(key: string): boolean {
    const { shard } = this.#store;
    return shard.state !== null && !shard.owns(keySlot(key));
  }

  /** Nobody here knows what the key holds. The success of a client is the change that calls the next one. */
  #callElsewhere(key: string): void {
    for (const line of this.of(key))
      for (const waiter of line.waiters) {
        const way = waiter.wayElsewhere?.(key) ?? LEADER_LOST.text;
        if (typeof way === 'string') waiter.end({ kind: 'error', text: way });
        else waiter.call(key, way);
        if (typeof way !== 'string' && line.takes !== 'nothing') break;
      }
  }

  #callFor(key: string, changes: number): void {
    if (this.#isElsewhere(key)) return this.#callElsewhere(key);
    const value = this.#store.peek(key, this.database);
    for (const line of this.of(key)) {
      const text = line.takes === 'news' ? whyGone(key, value, line.group) : null;
      if (text !== null) for (const waiter of line.waiters) waiter.end({ kind: 'error', text });
      else if (value !== undefined && typeOf(value) === line.type)
        call(line, key, quota(line, value, changes));
    }
  }

  #checkIdleIn(ms: number, key: string, line: Line): void {
    line.cancelIdleCheck?.();
    line.cancelIdleCheck = this.#clock.after(ms, () => {
      const since = idleSince(this.#store.peek(key, this.database), line.group);
      const idleMs = Math.max(this.#store.time, this.#clock.wall()) - since;
      let nextMs = Infinity;
      for (const waiter of line.waiters) {
        const { claimMs } = waiter;
        if (idleMs >= claimMs) waiter.call(key);
        // An entry that is delivered from now on is idle after `claimMs` at the earliest.
        const dueMs = Math.min(claimMs - idleMs, Math.max(claimMs, CALL_AGAIN_MS));
        nextMs = Math.min(nextMs, dueMs > 0 ? dueMs : CALL_AGAIN_MS);
      }
      if (nextMs !== Infinity) this.#checkIdleIn(Math.min(nextMs, IDLE_CHECK_MS_MAX), key, line);
    });
  }

  #line(key: string, waiter: Waiter): Line {
    let lines = this.#lines.get(key);
    if (lines === undefined) this.#lines.set(key, (lines = new Map()));
    let line = lines.get(waiter.line);
    if (line === undefined) lines.set(waiter.line, (line = emptyLine(waiter)));
    return line;
  }

  #setTimer(waiter: Waiter, timeoutMs: number): void {
    if (timeoutMs === 0) return;
    const ms = Math.min(timeoutMs, TIMER_MS_MAX);
    waiter.cancelTimer = this.#clock.after(ms, () => {
      if (timeoutMs > ms) this.#setTimer(waiter, timeoutMs - ms);
      else waiter.end(TIMED_OUT);
    });
  }
}

/** A blocked client. Makes further runs in the name of the client, and passes their reply on. */
export class Waiter extends StandIn implements Client, Waits {
  readonly again = true;
  inEntry: readonly string[] | undefined;
  /** Higher for clients that came later. */
  readonly arrival: number;
  readonly keys: readonly string[];
  readonly command: DataCommand;
  readonly retry: readonly string[];
  /** The name of the client's line. */
  readonly line: string;
  /** Idle time from which on the client takes pending entries of its group. Infinity: never. */
  readonly claimMs: number;
  readonly bytes: number;
  readonly anyLeader: boolean;
  readonly wayElsewhere: Waiting['elsewhere'];
  /** Cancels the timeout. */
  cancelTimer: (() => void) | null = null;
  readonly #table: Lines;
  readonly #ended: Waiting['ended'];
  readonly #submit: Waiting['submit'];
  /** `called`: the run waits to leave. `away`: the run has left. */
  #state: 'waiting' | 'called' | 'away' | 'done' = 'waiting';
  /** The key that the client was called for. */
  #calledFor = '';
  /** Keys that changed during a run. */
  #missed: Set<string> | null = null;
  /** Passes the reply of the run on, and notices an error. */
  #answer: ReplyEncoder | null = null;
  /** The outcome of the run is unknown. */
  #unknown = false;
  #ending: Ending | null = null;

  constructor(
    table: Lines,
    { client, command, wait, submit, anyLeader = false, elsewhere, ended }: Waiting,
    arrival: number,
  ) {
    super(client);
    this.arrival = arrival;
    this.anyLeader = anyLeader;
    this.wayElsewhere = elsewhere;
    this.#table = table;
    this.#ended = ended;
    this.#submit = submit;
    this.command = command;
    this.keys = wait.keys;
    this.retry = wait.retry;
    const group = groupOf(wait.retry);
    this.claimMs = group === null ? Infinity : streamsOf(wait.retry).claimMs;
    this.line = group === null ? command.group : `${command.group} ${group}`;
    this.bytes = waiterBytes(wait);
  }

  /** Runs the command again, as the key may have something. Returns false if a run is under way already. */
  call(key: string, submit: Submit | null = this.#submit): boolean {
    if (this.#state !== 'waiting') {
      (this.#missed ??= new Set()).add(key);
      return false;
    }
    if (submit === null) {
      if (!this.#table.readHere(this, key)) return true;
      this.#ended?.();
      this.#done();
      return true;
    }
    this.#state = 'called';
    this.inEntry = undefined;
    submit(this.#runFor(key, forOneKey(this.retry, key)));
    return true;
  }

  /** Returns a request that waits inside an entry which leaves now; null if a run is under way already. */
  goAlong(key: string): CommandRequest | null {
    if (this.#state !== 'waiting') return null;
    this.#state = 'away';
    this.inEntry = this.keys;
    return this.#runFor(key, this.retry);
  }

  #runFor(key: string, args: readonly string[]): CommandRequest {
    this.#calledFor = key;
    this.#table.counted(this, key, 1);
    const { database } = this.#table;
    return { kind: 'command', client: this, database, command: this.command, args, once: null, waits: this };
  }

  /** Ends the wait, after the run if one has left. */
  end(ending: Ending): void {
    if (this.#state === 'done') return;
    if (this.#state === 'away') {
      this.#ending ??= ending;
      return;
    }
    // The next client in line takes the place of this one.
    if (this.#state === 'called') this.#back();
    this.#ended?.();
    if (ending.kind === 'timeout') this.client.reply.nullArray();
    else if (ending.kind === 'lost' && this.client.lost !== undefined) this.client.lost();
    else if (ending.kind === 'lost' || ending.kind === 'error') this.client.reply.error(ending.text);
    this.#done();
  }

  // --- For the engine, about a run -------------------------------------------------------------------------

  get reply(): ReplyWriter {
    return (this.#answer ??= new ReplyEncoder(this.client.reply, 0));
  }

  starts(): boolean {
    if (this.#state === 'called') this.#state = 'away';
    // Called a second time, because the first attempt got nowhere.
    else if (this.#state === 'away' && this.#ending !== null) this.#comeBack();
    return this.#state === 'away';
  }

  nothingYet(wait: unknown, seen: Waiting['seen']): void {
    // An element that came meanwhile was counted as this client's, so nobody was called for it.
    this.#table.lookAtNewer(seen);
    // A run that found another type names no version.
    if (wait === null) this.#table.look(this.#calledFor);
    // An earlier entry may have brought something while the client was on its way in this one.
    for (const key of this.inEntry ?? this.#missed ?? []) this.#table.look(key);
    this.#comeBack();
  }

  refused(): void {
    this.#table.turnedAway(this.#calledFor);
    this.#comeBack();
  }

  /** Also called after a run that was refused: then the client waits again by now. */
  settled(): void {
    if (this.#state !== 'away') return;
    this.#table.counted(this, this.#calledFor, -1);
    this.#done();
    // The run has taken nothing, or nobody knows: the next client in line may.
    if (this.#unknown || this.#answer?.failed === true) this.#table.look(this.#calledFor);
  }

  unknown(): void {
    this.#unknown = true;
    tellUnknown(this.client);
  }

  watched(): void {}

  repeated(): void {}

  /** Waits again, unless the wait has ended. */
  #comeBack(): void {
    this.#back();
    if (this.#ending !== null) this.end(this.#ending);
  }

  #back(): void {
    if (this.#state === 'called') this.#table.look(this.#calledFor);
    this.#table.counted(this, this.#calledFor, -1);
    this.#state = 'waiting';
    this.#missed = null;
  }

  #done(): void {
    this.#state = 'done';
    this.#table.remove(this);
    this.client.settled(1);
  }
}

/**
 * Runs a command whose client may wait: in the open entry, or at `now` (ms since 1970) if it reads. Returns
 * false if the client waits and has no answer.
 */
export function runOrWait(
  store: StateMachine,
  { command, args, client, database }: CommandRequest,
  waits: Waits,
  now: number,
): boolean {
  // As in Redis, a client that waits for a list is not told that the key now holds something else.
  const muted = waits.again && holdsAnother(store.peek(keysOf(command, args)[0] ?? '', database), command);
  const reply = muted ? noReply : client.reply;
  const wait = command.write
    ? store.executeOrWait(command, args, reply, database)
    : store.readOrWait(command, args, reply, now, database);
  if (wait === null && !muted) return true;
  const seen = (wait?.keys ?? []).map((key) => ({ key, version: store.version(key, store.time, database) }));
  waits.nothingYet(wait, seen);
  return false;
}

/** Whether the key holds another type than the command waits for. */
function holdsAnother(value: Value | undefined, command: DataCommand): boolean {
  return value !== undefined && typeOf(value) !== awaitedBy(command);
}

function emptyLine({ command, retry }: Waiter): Line {
  const type = awaitedBy(command);
  if (type === undefined) throw new Error(`${command.name} is no command to wait with`);
  const group = groupOf(retry);
  const takes = group !== null ? 'news' : command.write ? 'elements' : 'nothing';
  return { type, takes, group: group ?? '', waiters: new Set(), called: 0 };
}

/** Returns the error when the group of a stream can expect nothing any more, otherwise `null`. */
function whyGone(key: string, value: Value | undefined, group: string): string | null {
  if (value !== undefined && !(value instanceof Stream)) return WRONG_TYPE;
  return value?.group(group) === undefined ? noGroup(key, group) : null;
}

/** Returns the earliest delivery of the group's pending entries that still exist; Infinity without any. */
function idleSince(value: Value | undefined, group: string): number {
  let since = Infinity;
  if (value instanceof Stream)
    value.group(group)?.visitByDelivery(({ id, deliveredAt }) => {
      if (value.get(id) !== undefined) since = deliveredAt;
      return since === Infinity;
    });
  return since;
}

/** Returns how many clients of the line the value may have something for. */
function quota({ takes, called, group }: Line, value: Value, changes: number): number {
  switch (takes) {
    case 'elements':
      return (value instanceof List || value instanceof SortedSet ? value.size : 1) - called;
    case 'news':
      return hasNews(value, group) ? changes : 0;
    case 'nothing':
      return Infinity;
  }
}

/** Calls the first `count` clients that have no run under way. */
function call(line: Line, key: string, count: number): void {
  let left = count;
  for (const waiter of line.waiters) {
    if (left <= 0) return;
    if (waiter.call(key)) left -= 1;
  }
}

/** Estimated memory of a blocked command, in bytes. */
export function waiterBytes({ keys, retry }: Wait): number {
  let bytes = WAITER_OVERHEAD_BYTES;
  for (const key of keys) bytes += KEY_OVERHEAD_BYTES + key.length;
  for (const arg of retry) bytes += argumentHeapBytes(0) + arg.length;
  return bytes;
}
