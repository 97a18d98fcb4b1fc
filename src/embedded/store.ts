/**
 * A store inside the program. Reads are synchronous. Writes apply at once and return a promise that settles
 * when the write is as durable as `sync` asks.
 *
 * ```
 * get, entries, …        the state machine                                            here, scan.ts
 * set, delete, execute … the state machine, then the journal at the end of the turn   writer.ts, journal.ts
 *                        expired entries are removed, others evicted                  expiry.ts, eviction.ts
 *                        watchers and listeners are notified                          change-notifier.ts
 * snapshot, restore                                                                   snapshots.ts
 * load, export           files of other programs                                      load.ts, export.ts
 * ```
 *
 * The state machine, its commands and the files are those of a cluster's node. Keys and values are text, held
 * as UTF-8, or bytes. `get` returns text and `getBuffer` returns bytes.
 */
import { EventEmitter } from 'node:events';
import type { Format, ImportFormat } from '../formats/format.ts';
import { HeapRoom } from '../memory/heap-room.ts';
import { memoryThere } from '../memory/process-memory.ts';
import { hasArity } from '../store/arity.ts';
import { keysOf } from '../store/command.ts';
import { withOneDatabase } from '../store/commands/databases.ts';
import { FORMAT_WITH_DATABASES } from '../store/entry-format.ts';
import { needsNewVersion } from './log-version.ts';
import { type Entry, isPlain, notePlain, TimedEntry } from '../store/keyspace/entry.ts';
import { StateMachine } from '../store/state-machine.ts';
import { dataCommandOf } from '../store/table.ts';
import { bytesOf, isString, textOf, type Value as StoredValue } from '../store/types/value.ts';
import { Batch } from './batch.ts';
import { ChangeNotifier } from './change-notifier.ts';
import { clockOf } from './clock.ts';
import { Counter, Hash, List, MemberSet, SortedSet } from './collections.ts';
import { CommandError, StoreError } from './errors.ts';
import { evictionOrder } from './eviction.ts';
import { exportFile } from './export.ts';
import { Journal, readJournal } from './journal.ts';
import { loadFile } from './load.ts';
import { type Settings, settingsOf, type StoreOptions } from './options.ts';
import type { Parts } from './parts.ts';
import { type RangeOptions, rangeOf } from './range.ts';
import { RecentEntries } from './recent-entries.ts';
import { chosen, scanUnordered, type Visited } from './scan.ts';
import { type SnapshotInfo, Snapshots } from './snapshots.ts';
import { type Bytes, textOrNull, toBuffer, toStored, toText } from './text.ts';
import { runTransaction, type Transaction } from './transaction.ts';
import { type Argument, type Executor, type Value, ValueReply } from './value-reply.ts';
import type { Change, Target, WatchOptions } from './watch.ts';
import { Writer } from './writer.ts';

/** Options for setting a key. */
export interface SetOptions {
  /** Time to live in milliseconds; 0: the entry never expires. Default: the store's `defaultTtl`. */
  ttl?: number;
  /** Set the key only if it does not exist. Default: false. */
  nx?: boolean;
  /** Set the key only if it exists. Default: false. */
  xx?: boolean;
}

/** An entry with its metadata. */
export interface StoredEntry {
  /** The key. */
  readonly key: string;
  /** The text of the value; null if the value is not a string. */
  readonly value: string | null;
  /** The type as the command TYPE returns it: `string`, `list`, `hash` and so on. */
  readonly type: string;
  /** Creation time in ms since 1970; null if the option `timestamps` is off, or was off at that time. */
  readonly createdAt: number | null;
  /** Time of the last change in ms since 1970; null as for `createdAt`. */
  readonly updatedAt: number | null;
  /** Expiry time in ms since 1970; null if the entry never expires. */
  readonly expiresAt: number | null;
  /** A number that is different after every change of the entry. */
  readonly version: number;
  /** Approximate memory of key and value, in bytes. */
  readonly bytes: number;
}

/** Counts since the store was opened. `entries` and `bytes` are current values. */
export interface StoreStats {
  /** Number of entries. */
  readonly entries: number;
  /** Approximate memory of all keys and values, in bytes. */
  readonly bytes: number;
  /** Reads by `get` and `getBuffer` that found the key. */
  readonly hits: number;
  /** Reads by `get` and `getBuffer` that did not find the key. */
  readonly misses: number;
  /** Hits divided by reads, from 0 to 1; 0 before the first read. */
  readonly hitRate: number;
  /** Sum of hits and misses. */
  readonly gets: number;
  /** Keys set. Writes by `execute` and by lists, hashes and other types are not counted. */
  readonly sets: number;
  /** Deletions of keys, existing or not. Deletions by `execute` are not counted. */
  readonly deletes: number;
  /** Entries that have expired. */
  readonly expired: number;
  /** Entries evicted to make room for others. */
  readonly evicted: number;
}

/** Options for the reply of a command. */
export interface ExecuteOptions {
  /** Return strings of the reply as buffers. Default: false, strings are text. */
  buffers?: boolean;
}

/**
 * Maximum share of the heap that may be live. The program takes what it needs; the data gets only the rest.
 */
const HEAP_SHARE = 0.8;
/** Maximum share of the machine's memory outside the heap: the program's buffers, and values from 1 MB on. */
const OUTSIDE_SHARE = 0.8;

/**
 * Opens a store. The argument is the path of a directory, where every write is on disk before its promise
 * settles, or an object of options. Without an argument, the store is in memory only. Rejects with
 * `INVALID_OPTION`, and for a directory also with `LOCKED`, `DAMAGED`, `MEMORY` or `DISK`.
 */
export async function open(directory?: string | StoreOptions): Promise<Store> {
  const settings = settingsOf(typeof directory === 'string' ? { directory } : (directory ?? {}));
  const heap = heapOfProgram();
  const machine = new StateMachine(settings.timestamps);
  const journal =
    settings.directory === null || settings.persistence === 'none'
      ? null
      : await Journal.open(settings.directory, settings, machine);
  return new Store(settings, machine, journal, heap);
}

function heapOfProgram(): HeapRoom {
  return new HeapRoom(HEAP_SHARE, memoryThere() * OUTSIDE_SHARE);
}

/**
 * @internal Returns the contents of a directory as a store in memory.
 * Nothing in the directory is changed, and the directory is unlocked again.
 */
export async function openCopy(directory: string): Promise<Store> {
  const settings = settingsOf({});
  const machine = new StateMachine(settings.timestamps);
  await readJournal(machine, directory);
  return new Store(settings, machine, null, heapOfProgram());
}

/**
 * A store, returned by `open`. Keys and values are text or bytes. Bytes that are not valid UTF-8 become
 * U+FFFD when they are read as text.
 *
 * Reads are synchronous. Writes apply at once and return a promise that settles when the write is as durable
 * as `sync` asks. A refused write changes nothing. The codes are `KEY_TOO_LARGE`, `VALUE_TOO_LARGE`,
 * `STORE_FULL`, `MEMORY`, `BUSY` (256 MiB wait for the disk), `INVALID_ARGUMENT` and `COMMAND` (the key holds
 * another type). After `DISK` it is unknown whether the write is durable. `set`, `clear` and `execute` throw
 * the error of a refused write; the other methods reject with the error.
 *
 * `on('change', listener)` reports every `Change` as soon as the change has happened, before it is durable.
 * The changes of a batch are reported after the whole batch. An exception thrown by a listener does not reach
 * the caller of the write; it becomes an uncaught exception of the program.
 */
export class Store extends EventEmitter<{ change: [Change] }> implements AsyncDisposable {
  readonly #parts: Parts;
  readonly #machine: StateMachine;
  readonly #recent: RecentEntries;
  readonly #writer: Writer;
  readonly #snapshots: Snapshots;
  readonly #now: () => number;
  readonly #timers: NodeJS.Timeout[] = [];
  readonly #executor: Executor = {
    execute: (args) => this.execute(args),
    durable: () => this.#writer.durable,
  };
  #closing: Promise<void> | null = null;
  #hits = 0;
  #misses = 0;

  /** @internal Use {@link open}. */
  constructor(settings: Settings, machine: StateMachine, journal: Journal | null, heap: HeapRoom) {
    super();
    const order = evictionOrder(settings.eviction, machine);
    const recent = new RecentEntries(order !== null);
    const notifier = new ChangeNotifier(this, machine, order, recent);
    const now = clockOf(machine);
    const counts = { sets: 0, deletes: 0, expired: 0, evicted: 0 };
    this.#parts = { settings, machine, journal, notifier, order, recent, heap, now, counts };
    this.#machine = machine;
    this.#recent = recent;
    this.#now = now;
    this.#writer = new Writer(this.#parts, () => this.#snapshots.writeInBackground());
    this.#snapshots = new Snapshots(this.#parts, this.#writer);
    // Covers every way to add a listener: `on`, `once`, `prependListener`.
    super.on('newListener' as 'change', () => {
      notifier.listening = true;
    });
    const every = (ms: number, task: () => void): void =>
      void this.#timers.push(setInterval(task, ms).unref());
    every(settings.cleanupInterval, () => this.#writer.cleanUp());
    if (journal !== null && settings.snapshotInterval > 0)
      every(settings.snapshotInterval, () => this.#snapshots.writeInBackground());
  }

  // --- Reading ---------------------------------------------------------------------------------------------

  /**
   * Returns the text of a string; `undefined` if the key does not exist. Throws a `CommandError` if the key
   * holds another type.
   */
  get(key: Bytes): string | undefined {
    const slot = this.#recent.slot(key);
    if (slot !== undefined) {
      const recent = this.#recent.text(slot);
      if (recent !== undefined) {
        this.#hits++;
        return recent;
      }
    }
    const storedKey = toStored(key);
    const entry = this.#use(storedKey);
    if (entry === undefined) return undefined;
    const { value } = entry;
    if (typeof value !== 'string') return toText(stringOf(value));
    const text = isPlain(entry) ? value : toText(value);
    if (text === value) {
      notePlain(entry);
      if (storedKey === key && this.#recent.takes(entry)) this.#recent.add(key, text, entry);
    }
    return text;
  }

  /**
   * Returns the bytes of a string; `undefined` if the key does not exist. Throws a `CommandError` if the key
   * holds another type.
   */
  getBuffer(key: Bytes): Buffer | undefined {
    const entry = this.#use(toStored(key));
    return entry === undefined ? undefined : toBuffer(stringOf(entry.value));
  }

  #use(key: string): Entry | undefined {
    this.#writer.check();
    const { settings, order } = this.#parts;
    const entry = this.#machine.use(key, this.#now);
    if (entry === undefined) {
      this.#misses++;
      return undefined;
    }
    this.#hits++;
    if (order !== null) order.used(key);
    if (!settings.refreshTtlOnAccess || entry.expiresAt === 0) return entry;
    this.#writer.refresh(key, entry.expiresAt);
    // A listener that was notified of the new expiry time may have written the key.
    return this.#machine.find(key, this.#now());
  }

  #find(key: string): Readonly<Entry> | undefined {
    this.#writer.check();
    return this.#machine.find(key, this.#now());
  }

  /**
   * Returns the entry with its metadata; `undefined` if the key does not exist. Does not count as a use of
   * the entry.
   */
  getEntry(key: Bytes): StoredEntry | undefined {
    const stored = toStored(key);
    const entry = this.#find(stored);
    if (entry === undefined) return undefined;
    const { value, expiresAt, version } = entry;
    const { createdAt, updatedAt } = entry instanceof TimedEntry ? entry : { createdAt: 0, updatedAt: 0 };
    return {
      key: toText(stored),
      value: textOrNull(value),
      type: typeof value === 'string' ? 'string' : value.type,
      createdAt: createdAt === 0 ? null : createdAt,
      updatedAt: updatedAt === 0 ? null : updatedAt,
      expiresAt: expiresAt === 0 ? null : expiresAt,
      version,
      bytes: bytesOf(stored, value),
    };
  }

  /** Whether the key exists, with a value of any type. */
  has(key: Bytes): boolean {
    return this.#find(toStored(key)) !== undefined;
  }

  /** The same as `has`. */
  exists(key: Bytes): boolean {
    return this.has(key);
  }

  /** Number of entries. Entries that expired a moment ago may still be counted. */
  get size(): number {
    return this.#machine.size;
  }

  /**
   * Returns the remaining time to live in milliseconds; null if the entry never expires, `undefined` if the
   * key does not exist.
   */
  ttl(key: Bytes): number | null | undefined {
    const entry = this.#find(toStored(key));
    if (entry === undefined) return undefined;
    return entry.expiresAt === 0 ? null : Math.max(0, entry.expiresAt - this.#now());
  }

  /**
   * Returns all keys that match the pattern, as the command KEYS does: `*`, `?`, `[a-z]`, and `\` before a
   * literal character. The pattern matches bytes. A non-ASCII letter is two or more bytes, so it needs as
   * many `?` and can't stand in brackets.
   */
  keys(pattern: string): string[];
  /** Returns the keys within the bounds and in the order that the options set. */
  keys(options?: RangeOptions): IterableIterator<string>;
  keys(options: string | RangeOptions = {}): string[] | IterableIterator<string> {
    if (typeof options !== 'string') return this.#keysIn(options);
    return this.execute(['KEYS', options]) as unknown as string[];
  }

  /** Returns the values of strings. Entries of other types are left out. */
  *values(options: RangeOptions = {}): IterableIterator<string> {
    for (const found of this.#visit(options, true)) {
      const text = textFound(found);
      if (text !== null) yield text;
    }
  }

  /**
   * Returns keys and values of strings. Entries of other types are left out.
   *
   * An unsorted iteration returns all entries as they were at its start, regardless of later writes. A sorted
   * iteration visits the keys that existed at its start. Keys that no longer exist when their turn comes are
   * skipped. Each value is read when the iteration reaches its key.
   */
  *entries(options: RangeOptions = {}): IterableIterator<[key: string, value: string]> {
    for (const found of this.#visit(options, true)) {
      const text = textFound(found);
      if (text !== null) yield [toText(found.key), text];
    }
  }

  /** Returns the same as `entries()`. */
  [Symbol.iterator](): IterableIterator<[key: string, value: string]> {
    return this.entries();
  }

  *#keysIn(options: RangeOptions): IterableIterator<string> {
    for (const { key } of this.#visit(options, false)) yield toText(key);
  }

  /** `strings`: entries of other types do not count towards the limit. The caller leaves them out. */
  #visit(options: RangeOptions, strings: boolean): IterableIterator<Visited> {
    this.#writer.check();
    const range = rangeOf(options);
    if (range.sorted) this.#parts.notifier.listening = true;
    const all = range.sorted
      ? this.#parts.notifier.index.scan(range, this.#now)
      : scanUnordered(this.#machine, range, this.#now);
    const { filter } = options;
    return filter === undefined && range.limit === Infinity ? all : chosen(all, filter, range.limit, strings);
  }

  // --- Writing ---------------------------------------------------------------------------------------------

  /**
   * Sets the key and replaces any old value. For `nx` and `xx`, {@link setIf} also returns whether the key
   * was set.
   */
  set(key: Bytes, value: Bytes, options?: SetOptions): Promise<void> {
    const slot = this.#recent.slot(key);
    // Keys with a slot are plain.
    const storedKey = slot === undefined ? toStored(key) : (key as string);
    if (
      options !== undefined &&
      (options.nx === true || options.xx === true) &&
      !this.#allows(storedKey, options)
    )
      return this.#writer.durable;
    const storedValue = toStored(value);
    this.#writer.put(storedKey, storedValue, options?.ttl, storedKey === key && storedValue === value, slot);
    return this.#writer.durable;
  }

  /** Sets the key like `set`; resolves to whether the key was set. */
  async setIf(key: Bytes, value: Bytes, options: SetOptions): Promise<boolean> {
    const storedKey = toStored(key);
    const allowed = this.#allows(storedKey, options);
    if (allowed) this.#writer.put(storedKey, toStored(value), options.ttl);
    await this.#writer.durable;
    return allowed;
  }

  /** Sets the key if it does not exist; resolves to whether the key was set. */
  setNX(key: Bytes, value: Bytes, options: Pick<SetOptions, 'ttl'> = {}): Promise<boolean> {
    return this.setIf(key, value, { ...options, nx: true });
  }

  /**
   * Sets the key if it holds the value `expected`, or if `expected` is `undefined` and the key does not
   * exist. Resolves to whether the key was set.
   */
  async compareAndSet(
    key: Bytes,
    expected: Bytes | undefined,
    value: Bytes,
    options: Pick<SetOptions, 'ttl'> = {},
  ): Promise<boolean> {
    const storedKey = toStored(key);
    const found = this.#find(storedKey)?.value;
    const isExpected =
      expected === undefined
        ? found === undefined
        : found !== undefined && isString(found) && textOf(found) === toStored(expected);
    if (isExpected) this.#writer.put(storedKey, toStored(value), options.ttl);
    await this.#writer.durable;
    return isExpected;
  }

  /** Deletes the key; resolves to whether the key existed. */
  async delete(key: Bytes): Promise<boolean> {
    const gone = this.#writer.remove(toStored(key));
    await this.#writer.durable;
    return gone;
  }

  /** Deletes all keys. */
  clear(): Promise<void> {
    this.execute(['FLUSHALL']);
    return this.#writer.durable;
  }

  /**
   * Sets the time to live to `ttl` milliseconds from now; resolves to whether the key existed. With 0 the
   * entry expires at once. To remove the expiry time, use {@link persist}.
   */
  async expire(key: Bytes, ttl: number): Promise<boolean> {
    const done = this.#writer.expire(key, ttl);
    await this.#writer.durable;
    return done;
  }

  /** Removes the expiry time, so that the entry never expires; resolves to whether the entry had one. */
  async persist(key: Bytes): Promise<boolean> {
    const done = this.execute(['PERSIST', key]) === 1;
    await this.#writer.durable;
    return done;
  }

  #allows(key: string, { nx = false, xx = false }: SetOptions): boolean {
    if (nx && xx)
      throw new StoreError('INVALID_ARGUMENT', 'nx and xx together allow nothing; give one of them');
    const there = this.#find(key) !== undefined;
    return nx ? !there : !xx || there;
  }

  /** Creates a batch: writes that are applied together or not at all. */
  batch(): Batch {
    return new Batch((operations) => this.#writer.apply(operations));
  }

  /**
   * Runs the function `run`, records its reads and collects its writes. If no key that was read has changed
   * when `run` is done, all writes are applied at once. Otherwise `run` is called again, up to 100 times in
   * total; then the promise rejects with `CONFLICT`. If `run` throws, nothing is written. Resolves to the
   * result of `run` when the writes are durable.
   */
  transaction<T>(run: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    return runTransaction(run, {
      generation: () => this.#machine.generation,
      find: (key) => {
        this.#writer.check();
        const at = this.#now();
        const value = this.#machine.find(key, at)?.value;
        return {
          value: value !== undefined && isString(value) ? textOf(value) : undefined,
          version: this.#machine.version(key, at),
        };
      },
      apply: (operations) => this.#writer.apply(operations),
    });
  }

  /**
   * Runs a data command by its Redis name. The reply is returned at once. Writes of the command are durable
   * when {@link flush} resolves. Throws a `CommandError` if the command replies with an error, and
   * `INVALID_ARGUMENT` if the library has no such command. `BLPOP` and other blocking commands do not wait.
   */
  execute(args: readonly [string, ...Argument[]], { buffers = false }: ExecuteOptions = {}): Value {
    const stored = args.map((arg) =>
      typeof arg === 'number' || typeof arg === 'bigint' ? String(arg) : toStored(arg),
    );
    const named = dataCommandOf(stored);
    const command = named && (withOneDatabase.get(named.name) ?? named);
    if (command === undefined)
      throw new StoreError(
        'INVALID_ARGUMENT',
        `${args[0]}: no such command here; expected one that concerns data`,
      );
    if (!hasArity(command, stored))
      throw new CommandError(command.name, `ERR wrong number of arguments for '${command.name}' command`);
    const reply = new ValueReply(command.name, buffers);
    if (command.write) this.#writer.execute(command, stored, reply);
    else {
      this.#writer.check();
      const format = needsNewVersion(this.#machine, command, stored)
        ? FORMAT_WITH_DATABASES
        : this.#machine.format;
      this.#machine.readIn(format, command, stored, reply, this.#now());
      const { order } = this.#parts;
      if (order !== null)
        for (const key of keysOf(command, stored))
          if (this.#machine.stored(key) !== undefined) order.used(key);
    }
    return reply.result();
  }

  // --- Other types -----------------------------------------------------------------------------------------

  /** Returns the list at the key. The key need not exist yet. */
  list(key: Bytes): List {
    return new List(this.#executor, key);
  }

  /** Returns the hash at the key. The key need not exist yet. */
  hash(key: Bytes): Hash {
    return new Hash(this.#executor, key);
  }

  /** Returns the set at the key. The key need not exist yet. */
  memberSet(key: Bytes): MemberSet {
    return new MemberSet(this.#executor, key);
  }

  /** Returns the sorted set at the key. The key need not exist yet. */
  sortedSet(key: Bytes): SortedSet {
    return new SortedSet(this.#executor, key);
  }

  /** Returns the counter at the key. The key need not exist yet. */
  counter(key: Bytes): Counter {
    return new Counter(this.#executor, key);
  }

  // --- Watching --------------------------------------------------------------------------------------------

  /**
   * Returns the changes of a key, or of all keys with a prefix, from now on. The iteration ends when the
   * signal in the options is aborted or the store is closed. Rejects with `OVERFLOW` when too many changes
   * are waiting to be read.
   */
  watch(target: string | Target, options: WatchOptions = {}): AsyncIterableIterator<Change> {
    this.#writer.check();
    this.#parts.notifier.listening = true;
    return this.#parts.notifier.watchers.add(typeof target === 'string' ? { key: target } : target, options);
  }

  // --- Files and the end -----------------------------------------------------------------------------------

  /** Resolves when all earlier writes are as durable as `sync` asks; rejects with `DISK`. */
  async flush(): Promise<void> {
    this.#writer.check();
    await this.#writer.durable;
    await this.#parts.journal?.flush();
  }

  /**
   * Writes all current entries into a file. Without a file name, writes a snapshot into the store's directory
   * and removes the log that the snapshot covers. Writes can continue meanwhile. An existing file is replaced
   * when the new one is complete.
   */
  snapshot(file?: string): Promise<SnapshotInfo> {
    return this.#snapshots.write(file);
  }

  /**
   * Replaces everything in the store by the contents of a file that {@link snapshot} wrote. The replacement
   * is complete or does not happen, even after a crash. A damaged file is refused with `DAMAGED`. Writes
   * during the restore are refused with `BUSY`. The heap holds both the old and the new entries until the
   * restore ends.
   */
  restore(file: string): Promise<void> {
    return this.#snapshots.restore(file);
  }

  /**
   * Loads a file of another program: JSON, the binary formats, Redis snapshots, files of commands, or the
   * manifest of an append-only file. The format is recognised by the beginning of the file. Existing keys are
   * overwritten. The whole file is checked before the first key is written, so a damaged file changes nothing
   * and rejects with `DAMAGED`. A refused command ends the load; the error says how many commands were run
   * before. Resolves to the number of commands when all their writes are durable.
   */
  async load(file: string, format: ImportFormat | null = null): Promise<{ commands: number }> {
    this.#writer.check();
    const commands = await loadFile(file, format, this.#executor);
    await this.flush();
    return { commands };
  }

  /**
   * Writes all current entries in a format of another program. Rejects with `INVALID_ARGUMENT` if the format
   * can't represent an entry. `sorted`: writes the entries in the order of their keys, for human readers.
   * Sorting blocks the event loop.
   */
  async export(
    file: string,
    format: Format,
    { sorted = false }: { sorted?: boolean } = {},
  ): Promise<SnapshotInfo> {
    this.#writer.check();
    return exportFile(this.#machine, this.#now(), file, format, sorted);
  }

  /** Returns the counts of the store. */
  stats(): StoreStats {
    const gets = this.#hits + this.#misses;
    return {
      entries: this.#machine.size,
      bytes: this.#machine.bytes,
      hits: this.#hits,
      misses: this.#misses,
      hitRate: gets === 0 ? 0 : this.#hits / gets,
      gets,
      ...this.#parts.counts,
    };
  }

  /**
   * Makes all writes durable, takes a last snapshot if the options say so, and releases the directory, even
   * if one of these steps fails. From this call on, all other methods are refused with `CLOSED`. Later calls
   * return the same promise.
   */
  close(): Promise<void> {
    if (this.#closing === null) this.#parts.notifier.end();
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#writer.endTurn();
    this.#writer.closed = true;
    this.#recent.clear();
    for (const timer of this.#timers) clearInterval(timer);
    this.#parts.notifier.watchers.close();
    try {
      await this.#snapshots.close();
    } finally {
      await this.#parts.journal?.close();
    }
  }

  /** Closes the store like `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Returns the text of a string; null for other types. */
function textFound({ value, plain }: Visited): string | null {
  return plain && typeof value === 'string' ? value : textOrNull(value);
}

/** Returns the bytes of a string. Throws a `CommandError` for other types. */
function stringOf(value: StoredValue): string {
  if (!isString(value))
    throw new CommandError('get', 'WRONGTYPE Operation against a key holding the wrong kind of value');
  return textOf(value);
}
