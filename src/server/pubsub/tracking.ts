/**
 * CLIENT TRACKING: client-side caching. Clients that cache keys get an invalidation when a key changes.
 *
 * ```
 *   a client reads a key ──▶ remembered, as the read runs ─┐
 *                                                          ├─▶ `invalidate` before the next reply
 *   the key changes on this node, by any client ───────────┘
 * ```
 *
 * Only changes on this node count. The store of the node, leader or follower, reports every change as it
 * applies the log: a write of any client, an expiry or an eviction. A read that runs on this node is
 * remembered in the same step, so no change falls between the two. For a read that runs on the leader, see
 * `forwarded-reads.ts`.
 *
 * A node that falls behind, cut off from the others, sends invalidations late: the cached copies are as old
 * as the node's own state. When a snapshot replaces that state, the node can't know what has changed. Then,
 * as after FLUSHALL, all copies are invalid.
 *
 * For a script, the keys of the read commands that it calls are remembered. A forwarded script runs on
 * another node, so its declared keys are remembered instead.
 *
 * As in Redis, keys are remembered by their names alone, whatever their database.
 *
 * A connection that does not track costs nothing. Connections that track submit wrapped commands, which
 * remember the keys that they read before they run ({@link Tracker.following}). The store is watched only
 * while there are such connections.
 */
import { LargeMap } from '../../store/base/large-map.ts';
import { INDEXED_BYTES, PrefixIndex } from '../../store/base/prefix-index.ts';
import { TombstoneMap } from '../../store/base/tombstone-map.ts';
import { type Call, type DataCommand, keysOf, runCommand } from '../../store/command.ts';
import type { Context } from '../../store/context.ts';
import { dataCommandOf } from '../../store/table.ts';
import type { ClientMemory } from '../client-memory.ts';
import { callsOf, type Request } from '../engine/request.ts';
import type { StoreEvents, StoreWatcher } from '../engine/store-events.ts';
import type { Push } from '../resp/push.ts';
import { ForwardedReads } from './forwarded-reads.ts';
import type { PushQueue } from './push-queue.ts';
import { pushOf, type Subscriber } from './subscriptions.ts';

/** RESP2 clients can't get invalidations on the connection that reads. Another connection gets them here. */
const CHANNEL = '__redis__:invalidate';
/**
 * Bytes of remembered keys, or less if the memory budget is smaller. Beyond this, some keys are forgotten,
 * and their clients get an invalidation.
 */
const TABLE_BYTES_MAX: number = 128 * 1024 * 1024;
/**
 * Measured heap: of a key besides its bytes, of a set of several clients, and of each client in such a set.
 */
const KEY_OVERHEAD_BYTES = 96;
const SET_BYTES = 160;
const ITEM_BYTES = 40;
/** Measured heap of a tracker, and of a prefix besides its bytes. */
const TRACKER_BYTES = 2048;
const PREFIX_BYTES = 560;
/** A full table shrinks to this share of its limit: each search for the oldest key skips all deleted ones. */
const KEPT_SHARE = 63 / 64;
/** Ended trackers stay in the table until they take this share of its limit. */
const ENDED_SHARE = 1 / 4;
/**
 * Memory of the keys that one script has read, which wait for its commit. Beyond it, all copies of its client
 * are invalidated.
 */
const SCRIPT_READS_BYTES_MAX: number = 1024 * 1024;

/** Setting that limits the number of remembered keys. */
export const TABLE_SETTING = 'tracking-table-max-keys';

/** A connection as tracking sees it. */
export interface Reader extends Subscriber {
  readonly id: number;
  readonly protocol: 2 | 3;
  /** Whether the connection is ending, and may not send another message. */
  readonly closing: boolean;
}

export interface TrackingOptions {
  /** REDIRECT: id of the connection that gets the invalidations instead; 0 for none. */
  readonly redirect: number;
  /** BCAST: the client gets invalidations for all changed keys with its prefixes, whatever it reads. */
  readonly broadcast: boolean;
  /**
   * OPTIN (`in`): only the reads after CLIENT CACHING YES are remembered. OPTOUT (`out`): all reads are,
   * except those after CLIENT CACHING NO.
   */
  readonly choice: 'in' | 'out' | null;
  /** NOLOOP: the client gets no invalidations for its own changes. */
  readonly noLoop: boolean;
}

export function prefixBytes(prefixes: readonly string[]): number {
  return prefixes.reduce((sum, { length }) => sum + PREFIX_BYTES + INDEXED_BYTES + length, 0);
}

type Role = 'read' | 'write' | 'both';

/** The tracking of one connection. */
export class Tracker {
  readonly prefixes: Set<string> = new Set();
  /** Memory of the tracker and its prefixes. */
  bytes: number = TRACKER_BYTES;
  options: TrackingOptions;
  /** Whether CLIENT CACHING was given for the next command. */
  caching = false;
  /** Whether the connection that should get the invalidations is gone. */
  redirectBroken = false;
  /** `null` once tracking has ended. */
  reader: Reader | null;
  /** Set while the connection has forwarded requests. */
  forwarded: ForwardedReads | null = null;

  readonly #tracking: Tracking;
  /** Cached wrappers of commands, by role: read, write or both. */
  readonly #wrappers: Readonly<Record<Role, Map<DataCommand, DataCommand>>> = {
    read: new Map(),
    write: new Map(),
    both: new Map(),
  };
  /** The wrappers that track reads. */
  readonly #reads = new Set<DataCommand>();

  constructor(tracking: Tracking, reader: Reader, options: TrackingOptions) {
    this.#tracking = tracking;
    this.reader = reader;
    this.options = options;
  }

  /** Returns the command to run instead of `command`: it does the same, and reports to tracking. */
  following(command: DataCommand): DataCommand {
    const reads = this.#remembers(command);
    const writes = command.write && this.options.noLoop;
    if (reads) return this.#wrap(command, writes ? 'both' : 'read');
    return writes ? this.#wrap(command, 'write') : command;
  }

  #remembers({ flags, runsScripts }: DataCommand): boolean {
    const { broadcast, choice } = this.options;
    if (broadcast || (choice !== null && this.caching !== (choice === 'in'))) return false;
    return flags.includes('readonly') || runsScripts === true;
  }

  /** Records a request that is forwarded to the leader instead of running here. */
  onForwarded(request: Request, pushes: PushQueue): void {
    if (this.reader === null) return;
    const forwarded = (this.forwarded ??= new ForwardedReads(pushes, this.#reads));
    for (const call of callsOf(request))
      for (const key of forwarded.keysOf(call)) this.#tracking.addForwardedRead(this, key);
  }

  /** As in Redis, a read counts even if it blocks. It may have run on the leader, and has no reply yet. */
  onBlocked({ command, args }: Call): void {
    if (this.#reads.has(command)) for (const key of keysOf(command, args)) this.#tracking.remember(this, key);
  }

  #wrap(command: DataCommand, role: Role): DataCommand {
    const made = this.#wrappers[role];
    const known = made.get(command);
    if (known !== undefined) return known;
    const wrapper: DataCommand = {
      ...command,
      run: (context, args, reply) => {
        if (context.databases.usage.isPaused) return runCommand(command, context, args, reply);
        const isScript = command.runsScripts === true;
        const keys = role === 'write' || isScript ? [] : keysOf(command, args);
        // The changes of a script or a transaction are reported only when it commits. `whenApplied` defers
        // the tracking steps too, so that they stay in order with those changes.
        const { undo } = context.databases;
        undo.whenApplied(() => {
          for (const key of keys) this.#tracking.remember(this, key);
          if (role !== 'read') this.#tracking.writer = this;
        });
        if (role !== 'write' && isScript) this.#tracking.onScriptCall = this.#scriptObserver(context);
        try {
          runCommand(command, context, args, reply);
          // Delete an emptied collection now, so that the deletion is attributed to this command's client.
          if (role !== 'read') context.keyspace.settle();
        } finally {
          this.#tracking.onScriptCall = null;
          if (command.write)
            undo.whenApplied(() => {
              this.#tracking.writer = null;
            });
        }
      },
    };
    made.set(command, wrapper);
    if (role !== 'write') this.#reads.add(wrapper);
    return wrapper;
  }

  /** Returns a function that remembers the keys of a script's reads, in order with the script's changes. */
  #scriptObserver({ databases: { undo } }: Context): (args: readonly string[]) => void {
    let waitingBytes = 0;
    return (args) => {
      const command = dataCommandOf(args);
      if (command?.flags.includes('readonly') !== true) return;
      for (const key of keysOf(command, args)) {
        if (waitingBytes > SCRIPT_READS_BYTES_MAX) return;
        if (undo.isOpen) waitingBytes += key.length + KEY_OVERHEAD_BYTES;
        if (waitingBytes > SCRIPT_READS_BYTES_MAX)
          undo.whenApplied(() => this.#tracking.invalidateAllKeys(this));
        else undo.whenApplied(() => this.#tracking.remember(this, key));
      }
    };
  }
}

/** Clients that get invalidations for all keys with one prefix. */
interface Broadcast {
  readonly prefix: string;
  readonly trackers: Set<Tracker>;
  /**
   * Keys changed since the last invalidations, and the client that changed them; false for several clients,
   * or for one without NOLOOP.
   */
  readonly changed: LargeMap<string, Tracker | false>;
  /** The trackers with NOLOOP, and the keys that others have changed during their forwarded requests. */
  readonly changedByOthers: Map<Tracker, Set<string>>;
}

interface Change {
  readonly key: string;
  isExpiry: boolean;
}

export class Tracking {
  /** The client whose write runs, if it has NOLOOP. */
  writer: Tracker | null = null;
  /** Set while a script of a tracking client runs. */
  onScriptCall: ((args: readonly string[]) => void) | null = null;

  readonly #events: StoreEvents;
  readonly #readers: ReadonlyMap<number, Reader>;
  readonly #memory: ClientMemory;
  readonly #trackers = new Set<Tracker>();
  /** Memory of the ended trackers that the table may still refer to. */
  #endedBytes = 0;
  /** Clients that may have a copy, by key; nearly always one. Some of them may have ended their tracking. */
  readonly #table = new TombstoneMap<string, Tracker | Set<Tracker>>();
  /** Clients with a forwarded read, by key. */
  readonly #forwardedReads = new TombstoneMap<string, Set<Tracker>>();
  /** The latest change that was deferred for forwarded requests. An expiry is reported after its change. */
  #deferredChange: Change | null = null;
  readonly #redirectTargets = new WeakSet<Reader>();
  #tableBytes = 0;
  #items = 0;
  /** 0: no limit. */
  #keysMax = 0;
  readonly #prefixes = new TombstoneMap<string, Broadcast>();
  readonly #prefixIndex = new PrefixIndex<Broadcast>();
  /** Those that have changed keys. */
  #dueBroadcasts: Broadcast[] = [];
  /** Key that the running write has changed without an invalidation for its client, because of NOLOOP. */
  #suppressedKey: string | null = null;
  #unwatch: (() => void) | null = null;
  readonly #watcher: StoreWatcher = {
    // Without an entry, the key has not changed: the call is only for blocked clients.
    changed: (key, entry) => entry === undefined || this.#changed(key),
    called: (_name, args) => this.onScriptCall?.(args),
    cleared: () => this.#clearedAll(),
    swapped: (_database, hasNext) => hasNext === true || this.#clearedAll(),
    restored: () => this.#clearedAll(),
    entryEnded: () => this.#broadcast(),
    event: (type, event, key) => {
      if (type !== 'x' && event !== 'hexpired') return;
      if (key === this.#deferredChange?.key) this.#deferredChange.isExpiry = true;
      // The client's own write found an expired key or hash field. The client did not cause that change, so
      // it is notified.
      if (key === this.#suppressedKey && this.writer !== null) this.#sendInvalidation(this.writer, [key]);
    },
  };

  /** `readers`: all connections of this node. */
  constructor(events: StoreEvents, readers: ReadonlyMap<number, Reader>, memory: ClientMemory) {
    this.#memory = memory;
    this.#events = events;
    this.#readers = readers;
  }

  set keysMax(keys: number) {
    this.#keysMax = keys;
    this.#evictOldest(null);
  }

  /** Number of tracking connections. The next getters count their keys, cached copies and prefixes. */
  get clients(): number {
    return this.#trackers.size;
  }

  get keys(): number {
    return this.#table.size;
  }

  get items(): number {
    return this.#items;
  }

  get prefixes(): number {
    return this.#prefixes.size;
  }

  /** Whether the connection may get the invalidations of another. */
  redirectsTo(reader: Reader): boolean {
    return this.#trackers.size > 0 && this.#redirectTargets.has(reader);
  }

  /** Starts tracking for a connection, or continues with other options. */
  start(
    tracker: Tracker | null,
    reader: Reader,
    options: TrackingOptions,
    prefixes: readonly string[],
  ): Tracker {
    const own = tracker ?? new Tracker(this, reader, options);
    own.options = options;
    own.redirectBroken = false;
    this.#trackers.add(own);
    const target = this.#readers.get(options.redirect);
    if (target !== undefined) this.#redirectTargets.add(target);
    this.#unwatch ??= this.#events.watch(this.#watcher);
    if (!options.broadcast) return own;
    for (const prefix of prefixes.length === 0 ? [''] : prefixes) {
      if (!own.prefixes.has(prefix)) own.bytes += prefixBytes([prefix]);
      own.prefixes.add(prefix);
      const broadcast = this.#prefixes.get(prefix) ?? {
        prefix,
        trackers: new Set(),
        changed: new LargeMap(),
        changedByOthers: new Map(),
      };
      broadcast.trackers.add(own);
      this.#prefixes.set(prefix, broadcast);
      this.#prefixIndex.add(prefix, broadcast);
    }
    if (options.noLoop)
      for (const prefix of own.prefixes) this.#prefixes.get(prefix)?.changedByOthers.set(own, new Set());
    return own;
  }

  /** Ends tracking for a connection. Its keys stay remembered until they change. */
  end(tracker: Tracker): void {
    tracker.reader = null;
    this.endForwarding(tracker);
    this.#trackers.delete(tracker);
    for (const prefix of tracker.prefixes) {
      const broadcast = this.#prefixes.get(prefix);
      broadcast?.trackers.delete(tracker);
      broadcast?.changedByOthers.delete(tracker);
      if (broadcast?.trackers.size !== 0) continue;
      this.#prefixes.delete(prefix);
      this.#prefixIndex.delete(prefix, broadcast);
    }
    this.#endedBytes += tracker.bytes;
    if (this.#endedBytes > ENDED_SHARE * this.#bytesMax) this.#forgetEnded();
    if (this.#trackers.size > 0) return;
    this.#unwatch?.();
    this.#unwatch = null;
    this.#forgetAll();
  }

  #forgetEnded(): void {
    this.#endedBytes = 0;
    for (const [key, known] of this.#table) {
      if (known instanceof Tracker) {
        if (known.reader === null) this.#invalidate(key, known);
        continue;
      }
      const before = known.size;
      for (const tracker of known) if (tracker.reader === null) known.delete(tracker);
      this.#items -= before - known.size;
      this.#count((known.size - before) * ITEM_BYTES);
      if (known.size === 0) this.#invalidate(key, known);
    }
  }

  get #bytesMax(): number {
    return Math.min(TABLE_BYTES_MAX, this.#memory.cacheBytesMax);
  }

  #count(bytes: number): void {
    this.#tableBytes += bytes;
    this.#memory.countState(bytes);
  }

  /** Remembers that the connection of the tracker reads a key. */
  remember(tracker: Tracker, key: string): void {
    if (tracker.reader === null) return;
    const known = this.#table.get(key);
    if (known === tracker) return;
    if (known === undefined) {
      this.#table.set(key, tracker);
      this.#count(key.length + KEY_OVERHEAD_BYTES);
    } else if (known instanceof Tracker) {
      this.#table.set(key, new Set([known, tracker]));
      this.#count(SET_BYTES + 2 * ITEM_BYTES);
    } else if (known.has(tracker)) return;
    else {
      known.add(tracker);
      this.#count(ITEM_BYTES);
    }
    this.#items += 1;
    this.#evictOldest(key);
  }

  addForwardedRead(tracker: Tracker, key: string): void {
    if (tracker.forwarded?.isCached.has(key) !== false) return;
    const known = this.#table.get(key);
    tracker.forwarded.isCached.set(key, known === tracker || (known instanceof Set && known.has(tracker)));
    this.#forwardedReads.set(key, (this.#forwardedReads.get(key) ?? new Set<Tracker>()).add(tracker));
  }

  /** Call when the deferred changes are replayed. Remembers the keys that are still cached. */
  endForwarding(tracker: Tracker): void {
    const { forwarded } = tracker;
    if (forwarded === null) return;
    tracker.forwarded = null;
    for (const [key, isCached] of forwarded.isCached) {
      const trackers = this.#forwardedReads.get(key);
      trackers?.delete(tracker);
      if (trackers?.size === 0) this.#forwardedReads.delete(key);
      if (isCached) this.remember(tracker, key);
    }
  }

  /** Invalidates all copies of one client. */
  invalidateAllKeys(tracker: Tracker): void {
    const { forwarded } = tracker;
    if (forwarded === null) return this.#sendInvalidation(tracker, null);
    forwarded.pushes.defer(() => {
      for (const key of forwarded.isCached.keys()) forwarded.isCached.set(key, false);
      this.#sendInvalidation(tracker, null);
    });
  }

  /** Forgets the keys that have been remembered for longest while there are too many. */
  #evictOldest(newest: string | null): void {
    const bytesMax = this.#bytesMax;
    const keysMax = this.#keysMax === 0 ? Infinity : this.#keysMax;
    if (!this.#exceeds(keysMax, bytesMax)) return;
    const keysKept = Math.ceil(KEPT_SHARE * keysMax);
    // Keys that were read again after an invalidation are not the oldest.
    this.#table.purge();
    for (const [key, known] of this.#table) {
      // Keeps the key that is being read, however long it is: the reply is not written yet.
      if (key !== newest) this.#invalidate(key, known);
      if (!this.#exceeds(keysKept, KEPT_SHARE * bytesMax)) return;
    }
  }

  #exceeds(keys: number, bytes: number): boolean {
    return this.#table.size > keys || this.#tableBytes > bytes;
  }

  #changed(key: string): void {
    if (this.#prefixes.size > 0) this.#prefixIndex.some(key, this.#recordChange, null);
    const known = this.#table.get(key);
    this.#deferredChange = null;
    if (known !== undefined) this.#invalidate(key, known, true);
    const readers = this.#forwardedReads.get(key);
    if (readers !== undefined) for (const tracker of readers) this.#deferChange(tracker, key);
  }

  #deferChange(tracker: Tracker, key: string): void {
    const { forwarded, options } = tracker;
    const change = (this.#deferredChange ??= { key, isExpiry: false });
    forwarded?.pushes.defer(() => {
      const isCached = forwarded.isCached.get(key);
      if (isCached === false) return;
      if (isCached === true) forwarded.isCached.set(key, false);
      if (!options.noLoop || !forwarded.isOwnChange || change.isExpiry)
        this.#sendInvalidation(tracker, [key]);
    });
  }

  /** `hasChanged`: false if the key is only forgotten. */
  #invalidate(key: string, known: Tracker | Set<Tracker>, hasChanged = false): void {
    this.#table.delete(key);
    const setBytes = known instanceof Tracker ? 0 : SET_BYTES + known.size * ITEM_BYTES;
    this.#count(-(key.length + KEY_OVERHEAD_BYTES + setBytes));
    this.#items -= known instanceof Tracker ? 1 : known.size;
    const keys = [key];
    for (const tracker of known instanceof Tracker ? [known] : known) {
      const { forwarded, options } = tracker;
      if (forwarded?.isCached.has(key) === true) continue;
      if (hasChanged && tracker === this.writer) this.#suppressedKey = key;
      else if (hasChanged && forwarded !== null && options.noLoop) this.#deferChange(tracker, key);
      else this.#sendInvalidation(tracker, keys);
    }
  }

  /** Invalidates all keys. */
  #clearedAll(): void {
    this.#forgetAll();
    for (const tracker of this.#trackers) this.invalidateAllKeys(tracker);
  }

  #forgetAll(): void {
    this.#table.clear();
    this.#count(-this.#tableBytes);
    this.#endedBytes = 0;
    this.#items = 0;
  }

  // --- Broadcasts ------------------------------------------------------------------------------------------

  readonly #recordChange = (broadcast: Broadcast, key: string): boolean => {
    const { changed } = broadcast;
    if (changed.size === 0) this.#dueBroadcasts.push(broadcast);
    for (const [{ forwarded, options }, keys] of broadcast.changedByOthers)
      if (options.noLoop) forwarded?.pushes.defer(() => void (forwarded.isOwnChange || keys.add(key)));
    const writer = this.writer ?? false;
    changed.set(key, (changed.get(key) ?? writer) === writer ? writer : false);
    return false;
  };

  /** Sends one message for each prefix with the changes of an entry. */
  #broadcast(): void {
    if (this.#dueBroadcasts.length === 0) return;
    const due = this.#dueBroadcasts.sort((one, other) => (one.prefix < other.prefix ? -1 : 1));
    this.#dueBroadcasts = [];
    for (const { trackers, changed, changedByOthers } of due) {
      const keys = [...changed.keys()].sort();
      const all = new Messages(keys, trackers.size);
      for (const tracker of trackers) {
        const news = tracker.options.noLoop ? keys.filter((key) => changed.get(key) !== tracker) : keys;
        const byOthers = tracker.options.noLoop ? changedByOthers.get(tracker) : undefined;
        const send = (some: readonly string[]): void => {
          if (some.length > 0) this.#send(tracker, some.length === keys.length ? all : new Messages(some));
        };
        if (tracker.forwarded === null) send(news);
        else
          tracker.forwarded.pushes.defer(() =>
            send(byOthers ? keys.filter((key) => byOthers.delete(key)) : keys),
          );
      }
      changed.clear();
    }
  }

  // --- Messages --------------------------------------------------------------------------------------------

  /** `keys`: `null` for all keys. */
  #sendInvalidation(tracker: Tracker, keys: readonly string[] | null): void {
    this.#send(tracker, new Messages(keys));
  }

  #send(tracker: Tracker, messages: Messages): void {
    const { reader, options } = tracker;
    if (reader === null) return;
    const target = options.redirect === 0 ? reader : this.#readers.get(options.redirect);
    if (target === undefined || (target !== reader && target.closing)) {
      tracker.redirectBroken = true;
      if (reader.protocol === 3) reader.push(redirectBroken(options.redirect));
    } else if (target.protocol === 3 || (options.redirect !== 0 && target.subscriptionCount > 0))
      target.push(messages.push, messages.receivers);
  }
}

/** The invalidation of some keys, encoded when the first client needs it. */
class Messages {
  readonly receivers: number;
  readonly #keys: readonly string[] | null;
  #push: Push | null = null;

  constructor(keys: readonly string[] | null, receivers = 1) {
    this.receivers = receivers;
    this.#keys = keys;
  }

  get push(): Push {
    this.#push ??= invalidation(this.#keys);
    return this.#push;
  }
}

function invalidation(keys: readonly string[] | null): Push {
  const head = pushOf(['invalidate']).resp3.replace('>1', '>2');
  const message = pushOf(['message', CHANNEL]).resp2.replace('*2', '*3');
  if (keys === null) return { resp2: `${message}$-1\r\n`, resp3: `${head}_\r\n` };
  const names = pushOf(keys).resp2;
  return { resp2: message + names, resp3: head + names };
}

function redirectBroken(id: number): Push {
  const { resp3 } = pushOf(['tracking-redir-broken']);
  return { resp2: '', resp3: `${resp3.replace('>1', '>2')}:${id}\r\n` };
}
