/**
 * Clients that wait for a key: what happens to BLPOP and the other blocking commands when there is nothing to
 * return.
 *
 * ```
 *   first run ──nothing──▶ wait queue of each key ───a key changed──▶ retry, for that key ──▶ reply
 *                              ▲    │                                   │
 *                              │    └─▶ timeout, CLIENT UNBLOCK,        │
 *                              │        client or leadership lost       │
 *                              └───────────────nothing──────────────────┘
 * ```
 *
 * The queues are not replicated. Followers put their consumers into those of the leader: see
 * `routing/follower-waits.ts`. The leader adds clients to an entry whose writes may produce data for them
 * (`wake-forecast.ts`), and they are served right after the write (`entry-waits.ts`). Clients whose data was
 * not predicted, and those that no leader has taken, are served by a retry in a later entry. A retry is a
 * write like any other, and one that finds nothing changes nothing. Either way, a follower has to show that
 * it is alive before an element is popped for its client: see `held-pushes.ts`.
 *
 * Clients are served in arrival order. A changed key wakes no more clients than it may have data for: as many
 * as a list or a sorted set has elements, and as many readers of a stream's group as there were changes. The
 * success of each client is the change that wakes the next one. The next client is also woken when a retry
 * ends with an error or an unknown outcome. Readers without a group consume nothing: all of them are served
 * from the locally applied state. That is linearizable on any node: what they wait for was committed after
 * they sent their command. They are served in slices, like other slow reads.
 *
 * A client that is woken and finds nothing keeps its place: another may have taken the data first. A timeout,
 * or any other end of the wait, is deferred once a retry is in flight: the outcome of the retry is the reply,
 * unless the retry finds nothing.
 *
 * For XREADGROUP with CLAIM, time alone can make entries available. A timer of the wait queue checks the
 * applied state, and wakes clients only when a pending entry has been idle for long enough.
 *
 * When a slot migrates away, its clients are redirected. Proxied clients stay blocked, and are woken by
 * polls: see `shards/proxy/remote-keys.ts`.
 *
 * When this node stops leading, it ends the waits that only a leader can serve. A client whose requests are
 * forwarded stays blocked. Retries in flight have an unknown outcome.
 */
import type { Ticket } from '../../../store/tickets.ts';
import { TombstoneMap } from '../../../store/base/tombstone-map.ts';
import type { CollectionType } from '../../../store/types/collection.ts';
import { type DataCommand, keysOf, type Watch, forOneKey } from '../../../store/command.ts';
import { streamsOf } from '../../../store/commands/stream-options.ts';
import type { Wait } from '../../../store/context.ts';
import { ReplyEncoder } from '../../../store/encoding/encoded-reply.ts';
import { noReply, type ReplyWriter } from '../../../store/reply.ts';
import type { StateMachine } from '../../../store/state-machine.ts';
import { List } from '../../../store/types/list.ts';
import { SortedSet } from '../../../store/types/sorted-set.ts';
import { Stream } from '../../../store/types/stream.ts';
import { typeOf, type Value } from '../../../store/types/value.ts';
import { keySlot } from '../../../store/slots/slot.ts';
import { afterAnyTime, type Clock, coalesced } from '../../clock.ts';
import { type Blocked, LOST, type Outcome, REPLIED } from '../outcome.ts';
import { type CommandRequest, permitted, type Request, type Waits } from '../request.ts';
import { ERRORS, errorText } from '../../errors.ts';
import { awaitedBy, hasUnreadEntries } from '../../../store/waiting-calls.ts';
import { argumentHeapBytes } from '../../resp/parser.ts';
import { ClientWrapper } from '../client-wrapper.ts';
import type { StoreEvents } from '../store-events.ts';
import { TimeBudget } from '../slices/time-budget.ts';
import { WRONG_TYPE } from '../../../store/errors.ts';
import { noGroup } from '../../../store/commands/stream-reads.ts';

/** Bytes of the commands and keys of all blocked clients. Beyond this no further client may wait. */
export const BLOCKED_BYTES_MAX: number = 64 * 1024 * 1024;
/**
 * Memory that a blocked client, and each key that it waits for, takes besides its bytes: objects, a place in
 * a set, a timer.
 */
const WAITER_OVERHEAD_BYTES = 512;
const KEY_OVERHEAD_BYTES = 512;
/** Clients whose retry was rejected (disk full, or leadership transfer) are woken again after this time. */
const RETRY_DELAY_MS = 100;
/** Longest time between two checks for idle entries: XCLAIM can make one idle without changing the key. */
const IDLE_CHECK_MS_MAX = 1000;
/** Clients that each successful retry on a key of another shard wakes. */
const REMOTE_WAKES_PER_SUCCESS = 2;

const UNBLOCKED_BY_CLIENT = 'UNBLOCKED client unblocked via CLIENT UNBLOCK';

/** How a wait ends without a result: with a null reply, an error, or no reply. */
export type Ending =
  | Extract<Outcome, { kind: 'cancelled' | 'lost' }>
  | { readonly kind: 'timeout' }
  | { readonly kind: 'error'; readonly text: string };

export const TIMED_OUT: Ending = { kind: 'timeout' };
export const UNBLOCKED: Ending = { kind: 'error', text: UNBLOCKED_BY_CLIENT };

/** A command that has nothing to return yet. */
export interface Waiting {
  readonly request: CommandRequest;
  readonly wait: Wait;
  /** Submits retries. `null`: they run synchronously on the locally applied state. */
  readonly submit: Submit | null;
  /** The versions of the keys when the command was run, maybe on another node. */
  readonly seen: readonly Watch[];
  /** Whether the client can stay blocked on this node whichever node is the leader. */
  readonly anyLeader?: boolean;
  /**
   * Called if the wait ends without the engine running the command. The engine counts the other cases itself.
   */
  readonly ended?: () => void;
  /** For a key of another shard: returns the error that ends the wait, or a function that submits retries. */
  readonly elsewhere?: (key: string) => string | Submit;
  /** Set if the client is connected to a follower. */
  readonly origin?: { readonly ticket: Ticket; readonly follower: Follower };
}

/** A node with clients in this leader's queues. Times are numbers from {@link BlockedClients.nextArrival}. */
export interface Follower {
  /** Whether it has acknowledged a probe that was sent after the arrival. */
  wasAliveAfter(arrival: number): boolean;
  /**
   * Calls `listener` once such a probe is acknowledged, or the waits of the follower's clients are ended.
   * Returns false instead if either has happened already.
   */
  probe(arrival: number, listener: () => void): boolean;
}

/** The leader's wait queues, as a follower sees them. */
export interface LeaderQueue {
  /** Returns false if the client has to wait here. Otherwise `release` or `finish` is called later. */
  add(waiter: Waiter): boolean;
  /** Asks for the release of a client, which may still be served first. */
  remove(waiter: Waiter): void;
  /** Whether the leader has yet to confirm that it has the client. */
  isAdding(waiter: Waiter): boolean;
}

/** What the queues of all databases share. */
interface QueueOwner {
  readonly leaderQueue: LeaderQueue | null;
  nextArrival(): number;
  onRemoved(waiter: Waiter): void;
}

type Submit = (request: Request) => void;

/** The clients blocked on one key for one type, in arrival order. */
export interface WaitQueue {
  readonly type: CollectionType;
  /**
   * What the clients consume. `elements`: each client takes elements. `groupEntries`: the readers of the
   * group share the new entries of a stream. `nothing`: all clients get the same reply.
   */
  readonly takes: 'elements' | 'groupEntries' | 'nothing';
  readonly group: string;
  readonly waiters: Set<Waiter>;
  /** How many further clients wait in the leader's queue. Changes here do not concern them. */
  atLeader: number;
  /** How many of the clients were woken for this key and have a retry pending. */
  pendingRetries: number;
  /** Cancels the next check for idle entries. */
  cancelIdleCheck?: () => void;
}

/** All blocked clients of this node. */
export class BlockedClients implements QueueOwner {
  leaderQueue: LeaderQueue | null = null;
  lastArrival = 0;
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly #waiters = new Set<Waiter>();
  readonly #byDatabase = new Map<number, WaitQueues>();
  #bytes = 0;
  #ownClients = 0;

  constructor(options: { store: StateMachine; clock: Clock; events: StoreEvents }) {
    this.#store = options.store;
    this.#clock = options.clock;
    const markAllChanged = (database: number): void => this.#byDatabase.get(database)?.markAllChanged();
    options.events.watch({
      changed: (key, _entry, database) => {
        if (this.#byDatabase.size > 0) this.#byDatabase.get(database)?.markChanged(key);
      },
      cleared: markAllChanged,
      swapped: markAllChanged,
      restored: () => this.#byDatabase.forEach((queues) => queues.recheckAll()),
    });
  }

  /** How many clients wait, including those of followers. */
  get size(): number {
    return this.#waiters.size;
  }

  get ownClients(): number {
    return this.#ownClients;
  }

  /** Number of keys that clients wait for. */
  get keys(): number {
    return [...this.#byDatabase.values()].reduce((sum, queues) => sum + queues.keys, 0);
  }

  /** Estimated memory of this node's own blocked clients, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Adds a blocked client. Returns `null` if that would exceed {@link BLOCKED_BYTES_MAX}. */
  add(waiting: Waiting): Waiter | null {
    const { database = 0 } = waiting.request;
    const queues = this.#byDatabase.get(database) ?? new WaitQueues(this.#store, this.#clock, database, this);
    this.#byDatabase.set(database, queues);
    const waiter = new Waiter(queues, waiting, this.nextArrival());
    if (waiting.origin === undefined) {
      if (this.#bytes > 0 && this.#bytes + waiter.bytes > BLOCKED_BYTES_MAX) return null;
      this.#bytes += waiter.bytes;
      this.#ownClients++;
    }
    this.#waiters.add(waiter);
    queues.add(waiter, waiting);
    waiter.offerToLeader();
    return waiter;
  }

  offerToLeader(): void {
    for (const waiter of this.#waiters) waiter.offerToLeader();
  }

  /** Numbers blocked clients, and the data for them, in the order of their arrival. */
  nextArrival(): number {
    return ++this.lastArrival;
  }

  /** Whether a client waits for the key. `database`: null for any. */
  has(key: string, database: number | null): boolean {
    if (database !== null) return this.#byDatabase.get(database)?.has(key) === true;
    for (const queues of this.#byDatabase.values()) if (queues.has(key)) return true;
    return false;
  }

  /** Returns the queues whose clients consume the key's data. `database`: null for any. */
  consumersOf(key: string, database: number | null): WaitQueue[] {
    const found: WaitQueue[] = [];
    for (const queues of this.#byDatabase.values())
      if (database === null || database === queues.database)
        for (const queue of queues.of(key)) if (queue.takes !== 'nothing') found.push(queue);
    return found;
  }

  /** Lets the clients of the key try again soon. */
  recheckSoon(key: string, database: number): void {
    this.#byDatabase.get(database)?.recheckSoon(key);
  }

  /** Called when an entry is applied. */
  applied(): void {
    for (const queues of this.#byDatabase.values()) queues.applied();
  }

  /** Ends the waits that only a leader can serve. */
  leadershipLost(): void {
    for (const waiter of this.#waiters) if (!waiter.anyLeader) waiter.end(LOST);
  }

  onRemoved(waiter: Waiter): void {
    if (!this.#waiters.delete(waiter) || waiter.ticket !== undefined) return;
    this.#bytes -= waiter.bytes;
    this.#ownClients--;
  }
}

/** The wait queues of one database. */
class WaitQueues {
  readonly database: number;
  readonly #store: StateMachine;
  readonly #clock: Clock;
  readonly owner: QueueOwner;
  /** By key, then by what the clients wait for. */
  readonly #byKey = new TombstoneMap<string, Map<string, WaitQueue>>();
  /** Keys to be checked, and how often each has changed. */
  #changed = new Map<string, number>();
  /** Keys whose retries were rejected. */
  readonly #rejectedKeys = new Set<string>();
  /** Keys whose readers wait for the next slice. */
  readonly #pausedKeys = new Set<string>();
  readonly #readBudget: TimeBudget;
  readonly #scheduleCheck: () => void;
  readonly #scheduleRetries: () => void;

  constructor(store: StateMachine, clock: Clock, database: number, owner: QueueOwner) {
    this.#store = store;
    this.#clock = clock;
    this.database = database;
    this.owner = owner;
    this.#scheduleCheck = coalesced(clock, () => this.applied());
    this.#scheduleRetries = coalesced(clock, () => this.#wakeAgain(this.#rejectedKeys), RETRY_DELAY_MS);
    this.#readBudget = new TimeBudget(clock, () => this.#wakeAgain(this.#pausedKeys));
  }

  add(waiter: Waiter, { wait, seen }: Waiting): void {
    for (const key of waiter.keys) this.#enqueue(key, waiter);
    if (wait.timeoutMs !== 0)
      waiter.cancelTimer = afterAnyTime(this.#clock, wait.timeoutMs, () => waiter.end(TIMED_OUT));
    for (const { key } of seen) if (this.#isRemote(key)) this.recheckSoon(key);
    this.recheckNewer(seen);
  }

  #enqueue(key: string, waiter: Waiter): WaitQueue {
    const queue = this.#queueFor(key, waiter);
    queue.waiters.add(waiter);
    if (waiter.claimMs !== Infinity) this.#checkIdleIn(0, key, queue);
    return queue;
  }

  /**
   * Rechecks the keys that are newer here than the versions in `seen`. The command may have run on another
   * node, which had not applied those changes yet.
   */
  recheckNewer(seen: Waiting['seen']): void {
    const store = this.#store;
    for (const { key, version } of seen)
      if (!this.#isRemote(key) && store.version(key, store.time, this.database) > version)
        this.recheckSoon(key);
  }

  get keys(): number {
    return this.#byKey.size;
  }

  of(key: string): Iterable<WaitQueue> {
    return this.#byKey.get(key)?.values() ?? [];
  }

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  recheckAll(): void {
    this.markAllChanged();
    this.#scheduleCheck();
  }

  /** Called when an entry is applied. Wakes the clients that it may unblock. */
  applied(): void {
    while (this.#changed.size > 0) {
      const changed = this.#changed;
      this.#changed = new Map();
      for (const [key, changes] of changed) this.#wakeFor(key, changes);
    }
  }

  // --- For waiters -----------------------------------------------------------------------------------------

  /** Checks a key again soon. */
  recheckSoon(key: string): void {
    this.markChanged(key);
    this.#scheduleCheck();
  }

  /** Called when a retry has consumed data. For a local key, that is a change which wakes the next client. */
  served(key: string): void {
    if (this.#isRemote(key))
      for (let count = 0; count < REMOTE_WAKES_PER_SUCCESS; count++) this.recheckSoon(key);
  }

  /** Called when a retry for this key was rejected. Wakes the clients again later. */
  retryLater(key: string): void {
    this.#rejectedKeys.add(key);
    this.#scheduleRetries();
  }

  #wakeAgain(keys: Set<string>): void {
    for (const key of keys) this.markChanged(key);
    keys.clear();
    this.applied();
  }

  /** Counts a client whose retry starts (1) or ends (-1). */
  countRetry(waiter: Waiter, key: string, difference: 1 | -1): void {
    const queue = this.#byKey.get(key)?.get(waiter.queueName);
    if (queue !== undefined) queue.pendingRetries += difference;
  }

  /** Returns whether the client waits in the leader's queues from now on. */
  moveToLeader(waiter: Waiter): boolean {
    if (this.#isRemote(waiter.keys[0] ?? '') || this.owner.leaderQueue?.add(waiter) !== true) return false;
    for (const key of waiter.keys) {
      const queue = this.#queueFor(key, waiter);
      queue.waiters.delete(waiter);
      queue.atLeader++;
    }
    return true;
  }

  moveFromLeader(waiter: Waiter): void {
    for (const key of waiter.keys) this.#enqueue(key, waiter).atLeader--;
  }

  remove(waiter: Waiter): void {
    this.owner.onRemoved(waiter);
    waiter.cancelTimer?.();
    for (const key of waiter.keys) {
      const queues = this.#byKey.get(key);
      const queue = queues?.get(waiter.queueName);
      if (queues === undefined || queue === undefined) continue;
      queue.waiters.delete(waiter);
      if (queue.waiters.size + queue.atLeader === 0) {
        queue.cancelIdleCheck?.();
        queues.delete(waiter.queueName);
      }
      if (queues.size === 0) this.#byKey.delete(key);
    }
  }

  /** Runs a read on the applied state. Returns false if it still finds nothing. */
  readHere(waiter: Waiter, key: string): boolean {
    const { command } = waiter;
    const args = forOneKey(command, waiter.retry, key);
    const { database } = this;
    const request = permitted({ kind: 'command', client: waiter, database, command, args, once: null });
    if (request.kind === 'text') request.write(waiter.reply);
    else return this.#store.readOrWait(command, args, waiter.reply, this.#store.time, database) === null;
    return true;
  }

  // --- Which clients are woken -----------------------------------------------------------------------------

  markChanged(key: string): void {
    if (this.#byKey.has(key)) this.#changed.set(key, (this.#changed.get(key) ?? 0) + 1);
  }

  markAllChanged(): void {
    for (const key of this.#byKey.keys()) this.markChanged(key);
  }

  #isRemote(key: string): boolean {
    const { shard } = this.#store;
    return shard.state !== null && !shard.owns(keySlot(key));
  }

  /**
   * Wakes clients of a key in another shard, whose value is unknown here. A single change goes to the first
   * client. Successes wake further ones, so the retries double with each round trip until they find nothing.
   */
  #wakeForRemoteKey(key: string, changes: number): void {
    for (const queue of this.of(key)) {
      let left = queue.takes === 'nothing' ? Infinity : changes;
      let isFirst = true;
      for (const waiter of queue.waiters) {
        const route = waiter.remoteRoute?.(key) ?? errorText(ERRORS.unblocked);
        if (typeof route === 'string') waiter.end({ kind: 'error', text: route });
        // Among consumers with a pending retry, only the first has to remember the change.
        else if (isFirst || waiter.isWaiting || queue.takes === 'nothing') {
          isFirst = false;
          if (waiter.wake(key, route) || changes === 1) left--;
          if (left === 0) break;
        }
      }
    }
  }

  #wakeFor(key: string, changes: number): void {
    if (this.#isRemote(key)) return this.#wakeForRemoteKey(key, changes);
    const value = this.#store.peek(key, this.database);
    for (const queue of this.of(key)) {
      const text = queue.takes === 'groupEntries' ? missingGroupError(key, value, queue.group) : null;
      if (text !== null) for (const waiter of queue.waiters) waiter.end({ kind: 'error', text });
      else if (value === undefined || typeOf(value) !== queue.type) continue;
      else if (queue.takes === 'nothing') this.#wakeReaders(queue, key);
      else {
        wakeFirst(queue, key, quota(queue, value, changes));
        // Entries that XNACK has released need not wait for the idle check.
        if (queue.cancelIdleCheck !== undefined && hasReleasedEntries(value, queue.group))
          for (const waiter of queue.waiters) if (waiter.claimMs <= this.#store.time) waiter.wake(key);
      }
    }
  }

  #wakeReaders({ waiters }: WaitQueue, key: string): void {
    for (const waiter of waiters) {
      if (this.#readBudget.isPaused) return void this.#pausedKeys.add(key);
      const startedAt = this.#clock.monotonic();
      waiter.wake(key);
      // Readers that find nothing stay first in the queue, and must not use up every slice.
      if (!waiters.has(waiter)) this.#readBudget.spend(this.#clock.monotonic() - startedAt);
    }
  }

  #checkIdleIn(ms: number, key: string, queue: WaitQueue): void {
    queue.cancelIdleCheck?.();
    queue.cancelIdleCheck = this.#clock.after(ms, () => {
      const since = idleSince(this.#store.peek(key, this.database), queue.group);
      const idleMs = Math.max(this.#store.time, this.#clock.wall()) - since;
      let nextMs = Infinity;
      for (const waiter of queue.waiters) {
        const { claimMs } = waiter;
        if (idleMs >= claimMs) waiter.wake(key);
        // Check again when the oldest pending entry has been idle for `claimMs`. An entry that is delivered
        // later can't reach that idle time sooner than `claimMs` from now.
        const dueMs = Math.min(claimMs - idleMs, Math.max(claimMs, RETRY_DELAY_MS));
        nextMs = Math.min(nextMs, dueMs > 0 ? dueMs : RETRY_DELAY_MS);
      }
      if (nextMs !== Infinity) this.#checkIdleIn(Math.min(nextMs, IDLE_CHECK_MS_MAX), key, queue);
    });
  }

  #queueFor(key: string, waiter: Waiter): WaitQueue {
    let queues = this.#byKey.get(key);
    if (queues === undefined) this.#byKey.set(key, (queues = new Map()));
    let queue = queues.get(waiter.queueName);
    if (queue === undefined) queues.set(waiter.queueName, (queue = emptyQueue(waiter)));
    return queue;
  }
}

/** A blocked client. Submits retries on behalf of the client, and forwards their reply. */
export class Waiter extends ClientWrapper implements Waits {
  readonly flowControl = null;
  readonly group = null;
  readonly again = true;
  inEntry: readonly string[] | undefined;
  /** Arrival sequence number: higher for later clients. */
  readonly arrival: number;
  readonly keys: readonly string[];
  readonly command: DataCommand;
  readonly retry: readonly string[];
  /** The name of the client's wait queue. */
  readonly queueName: string;
  /** Minimum idle time at which the client claims pending entries of its group. Infinity: never. */
  readonly claimMs: number;
  readonly bytes: number;
  readonly anyLeader: boolean;
  readonly remoteRoute: Waiting['elsewhere'];
  /** Whether an {@link Ending} has taken effect, so that the client was not served. */
  wasEnded = false;
  /** Cancels the timeout. */
  cancelTimer: (() => void) | null = null;
  /** The command as the client sent it. */
  readonly request: CommandRequest;
  readonly origin: Waiting['origin'];
  readonly #queues: WaitQueues;
  readonly #ended: Waiting['ended'];
  readonly #submit: Waiting['submit'];
  /** `queued`: the retry waits for a probe or a batch. `inFlight`: the retry is in flight. */
  #state: 'waiting' | 'queued' | 'inFlight' | 'atLeader' | 'done' = 'waiting';
  /** The key that the client was woken for. */
  #wokenFor = '';
  /** Keys that changed during a retry. */
  #missed: Set<string> | null = null;
  /** Forwards the reply of the retry, and records whether it was an error. */
  #replyEncoder: ReplyEncoder | null = null;
  #ending: Ending | null = null;

  constructor(
    queues: WaitQueues,
    { request, wait, submit, anyLeader = false, elsewhere, ended, origin }: Waiting,
    arrival: number,
  ) {
    super(request.client);
    const { command } = request;
    this.request = request;
    this.origin = origin;
    this.arrival = arrival;
    this.anyLeader = anyLeader;
    this.remoteRoute = elsewhere;
    this.#queues = queues;
    this.#ended = ended;
    this.#submit = submit;
    this.command = command;
    this.keys = wait.keys;
    this.retry = wait.retry;
    const group = command.consumerGroup?.(wait.retry) ?? null;
    this.claimMs = group === null ? Infinity : streamsOf(wait.retry).claimMs;
    this.queueName = group === null ? command.group : `${command.group} ${group}`;
    this.bytes = waiterBytes(wait);
  }

  /** Whether the client is blocked, and has no retry pending. */
  get isWaiting(): boolean {
    return this.#state === 'waiting';
  }

  get ticket(): Ticket | undefined {
    return this.origin?.ticket;
  }

  /** Whether the reply is an error. */
  get hasFailed(): boolean {
    return this.#replyEncoder?.failed === true;
  }

  /** Retries the command because the key may have data. Returns false if a retry is already pending. */
  wake(key: string, submit: Submit | null = this.#submit): boolean {
    if (this.#state !== 'waiting') {
      (this.#missed ??= new Set()).add(key);
      return false;
    }
    if (submit === null) {
      if (!this.#queues.readHere(this, key)) return true;
      this.#ended?.();
      this.#done(REPLIED);
      return true;
    }
    this.#state = 'queued';
    this.inEntry = undefined;
    const retry = this.#runFor(key, forOneKey(this.command, this.retry, key));
    if (this.origin === undefined) submit(retry);
    else
      this.origin.follower.probe(this.#queues.owner.nextArrival(), () => {
        if (this.#state === 'queued') submit(retry);
      });
    return true;
  }

  /** Returns a request that blocks inside the entry about to be proposed. No retry may be pending. */
  joinEntry(key: string): CommandRequest {
    this.#state = 'inFlight';
    this.inEntry = this.keys;
    return this.#runFor(key, this.retry);
  }

  #runFor(key: string, args: readonly string[]): CommandRequest {
    this.#wokenFor = key;
    this.#queues.countRetry(this, key, 1);
    const { database } = this.#queues;
    const { command, once } = this.request;
    return { kind: 'command', client: this, database, command, args, once, waits: this };
  }

  /** Ends the wait. This is deferred while a retry in flight, or the leader, may still serve the client. */
  end(ending: Ending): void {
    if (this.#state === 'done') return;
    if (this.#state === 'inFlight' || this.isAtLeader) {
      this.#ending ??= ending;
      this.#queues.owner.leaderQueue?.remove(this);
      return;
    }
    // The next client in the queue is woken instead.
    if (this.#state === 'queued') this.#resetToWaiting();
    this.wasEnded = true;
    this.#ended?.();
    if (ending.kind === 'timeout') this.client.reply.nullArray();
    else if (ending.kind === 'error') this.client.reply.error(ending.text);
    this.#done(ending.kind === 'cancelled' || ending.kind === 'lost' ? ending : REPLIED);
  }

  // --- In the leader's queues ------------------------------------------------------------------------------

  get isAtLeader(): boolean {
    return this.#state === 'atLeader';
  }

  /** Whether the client has no place in the leader's queues yet. */
  get isInTransit(): boolean {
    return this.#queues.owner.leaderQueue?.isAdding(this) === true;
  }

  offerToLeader(): void {
    // The leader's queues know no idempotency ids.
    if (this.request.once !== null) return;
    if (this.isWaiting && this.anyLeader && this.command.write && this.#queues.moveToLeader(this))
      this.#state = 'atLeader';
  }

  /** Called when the leader has not served the client, and never will. */
  release(): void {
    this.#queues.moveFromLeader(this);
    this.#state = 'waiting';
    if (this.#ending !== null) this.end(this.#ending);
    else for (const key of this.keys) this.#queues.recheckSoon(key);
  }

  /** Called when the leader has served the client, or may have. */
  finish(outcome: Outcome): void {
    this.#queues.moveFromLeader(this);
    this.#done(outcome);
  }

  // --- Called by the engine during a retry -----------------------------------------------------------------

  get reply(): ReplyWriter {
    if (this.#state === 'done') return noReply;
    // Read for every retry, because the getter first writes the client's pending pushes.
    const { reply } = this.client;
    return (this.#replyEncoder ??= new ReplyEncoder(reply, 0));
  }

  starts(): boolean {
    if (this.#state === 'queued') this.#state = 'inFlight';
    // Called a second time, because the first attempt was not run.
    else if (this.#state === 'inFlight' && this.#ending !== null) {
      this.#queues.recheckSoon(this.#wokenFor);
      this.#resumeWaiting();
    }
    return this.#state === 'inFlight';
  }

  complete(_retry: Request, outcome: Outcome): void {
    // The wait has ended while the retry was queued.
    if (this.#state === 'done') return;
    switch (outcome.kind) {
      case 'blocked':
        return this.#foundNothing(outcome);
      case 'notRun':
        for (const key of [this.#wokenFor, ...(this.#missed ?? [])]) this.#queues.retryLater(key);
        this.#missed = null;
        return this.#resumeWaiting();
      case 'replied':
      case 'watched':
      case 'unknown':
      case 'lost':
      case 'cancelled':
        this.#queues.countRetry(this, this.#wokenFor, -1);
        this.#done(outcome);
        // Unless the retry has certainly consumed data, there may be some for the next client.
        if (outcome.kind !== 'replied' || this.hasFailed) this.#queues.recheckSoon(this.#wokenFor);
        else this.#queues.served(this.#wokenFor);
        return this.#recheckMissed();
      default:
        outcome satisfies never;
    }
  }

  #foundNothing({ wait, seen }: Blocked): void {
    // No other client was woken for an element that arrived during this retry, because this client was
    // expected to take it.
    this.#queues.recheckNewer(seen);
    // A retry that found a value of another type reports no key version to compare, so always recheck the
    // key.
    if (wait === null) this.#queues.recheckSoon(this.#wokenFor);
    // An earlier entry may have added data while this client's retry was in flight.
    for (const key of this.inEntry ?? []) this.#queues.recheckSoon(key);
    this.#resumeWaiting();
  }

  /** Waits again, unless the wait has ended. */
  #resumeWaiting(): void {
    this.#resetToWaiting();
    if (this.#ending !== null) this.end(this.#ending);
    else this.offerToLeader();
  }

  #resetToWaiting(): void {
    if (this.#state === 'queued') this.#queues.recheckSoon(this.#wokenFor);
    this.#queues.countRetry(this, this.#wokenFor, -1);
    this.#state = 'waiting';
    this.#recheckMissed();
  }

  /** However a retry ends, the changes that it has missed must wake this client or the next one. */
  #recheckMissed(): void {
    for (const key of this.#missed ?? []) this.#queues.recheckSoon(key);
    this.#missed = null;
  }

  #done(outcome: Outcome): void {
    this.#state = 'done';
    this.#queues.remove(this);
    this.client.complete(this.request, outcome);
  }
}

/** Runs a blocking command: a write in the open entry, a read at `now` (ms since 1970). */
export function runOrWait(
  store: StateMachine,
  { command, args, client, database, once }: CommandRequest,
  waits: Waits,
  now: number,
): Outcome {
  // As in Redis, a client that waits for a list is not told that the key now holds something else. A group
  // reader is told, because its group is gone.
  const muted =
    waits.again &&
    (command.consumerGroup?.(args) ?? null) === null &&
    holdsOtherType(store.peek(keysOf(command, args)[0] ?? '', database), command);
  const reply = muted ? noReply : client.reply;
  const wait = command.write
    ? store.executeOrWait(command, args, reply, database, once)
    : store.readOrWait(command, args, reply, now, database);
  if (wait === null && !muted) return REPLIED;
  const seen = (wait?.keys ?? []).map((key) => ({ key, version: store.version(key, store.time, database) }));
  return { kind: 'blocked', wait, seen };
}

/** Whether the key holds another type than the command waits for. */
function holdsOtherType(value: Value | undefined, command: DataCommand): boolean {
  return value !== undefined && typeOf(value) !== (awaitedBy(command) ?? typeOf(value));
}

function emptyQueue({ command, retry }: Waiter): WaitQueue {
  const type = awaitedBy(command);
  if (type === undefined) throw new Error(`${command.name} is not a blocking command`);
  const group = command.consumerGroup?.(retry) ?? null;
  const takes = group !== null ? 'groupEntries' : command.write ? 'elements' : 'nothing';
  return { type, takes, group: group ?? '', waiters: new Set(), atLeader: 0, pendingRetries: 0 };
}

/**
 * Returns the error for blocked group readers if their stream or group no longer exists, otherwise `null`.
 */
function missingGroupError(key: string, value: Value | undefined, group: string): string | null {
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

function hasReleasedEntries(value: Value, group: string): boolean {
  return (
    value instanceof Stream && (value.group(group)?.released.size ?? 0) > 0 && idleSince(value, group) === 0
  );
}

/** Returns how many consumers of the queue the value may be able to serve. */
function quota({ takes, pendingRetries, group }: WaitQueue, value: Value, changes: number): number {
  if (takes === 'groupEntries') return hasUnreadEntries(value, group) ? changes : 0;
  return (value instanceof List || value instanceof SortedSet ? value.size : 1) - pendingRetries;
}

/** Wakes the first `count` clients that have no retry pending. */
function wakeFirst(queue: WaitQueue, key: string, count: number): void {
  let left = count;
  for (const waiter of queue.waiters) {
    if (left <= 0) return;
    if (waiter.wake(key)) left -= 1;
  }
}

/** Estimated memory of a blocked command, in bytes. */
export function waiterBytes({ keys, retry }: Wait): number {
  let bytes = WAITER_OVERHEAD_BYTES;
  for (const key of keys) bytes += KEY_OVERHEAD_BYTES + key.length;
  for (const arg of retry) bytes += argumentHeapBytes(0) + arg.length;
  return bytes;
}
