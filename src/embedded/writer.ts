/**
 * The path of a write. All writes in one turn of the event loop form one log entry. The first write opens the
 * entry, and the end of the turn passes it to the journal. The state machine runs each write at once;
 * `durable` settles for all writes of the turn together.
 *
 * A write first checks size limits, then opens the entry, removes expired entries and makes room. Only then
 * does it change anything.
 */
import { type DataCommand, keysOf } from '../store/command.ts';
import { FORMAT_OF_ALL, FORMAT_WITH_DATABASES } from '../store/entry-format.ts';
import { notePlain } from '../store/keyspace/entry.ts';
import { dataCommands } from '../store/table.ts';
import { CompressedString } from '../store/types/compressed-string.ts';
import type { BatchResult } from './batch.ts';
import { StoreError, type StoreErrorCode } from './errors.ts';
import { checkRoom, makeHeapRoom, makeRoom, makeRoomFor } from './room.ts';
import { expireDue } from './expiry.ts';
import { needsNewVersion } from './log-version.ts';
import type { Operation } from './operation.ts';
import type { Parts } from './parts.ts';
import { type Bytes, toStored } from './text.ts';
import { type Value, ValueReply } from './value-reply.ts';

/**
 * A read extends a TTL only by at least this share of `defaultTtl`. One log entry per read would be too many.
 */
const REFRESH_SHARE = 1 / 16;
/**
 * Maximum bytes of keys and values in a batch or transaction. Together with all bytes that may already wait,
 * they fit into one write of the log.
 */
const TOGETHER_BYTES_MAX = 512 * 1024 * 1024;
const DONE: Promise<void> = Promise.resolve();
const SET = 'SET';
const PXAT = 'PXAT';
const DEL = commandNamed('del');
const PEXPIREAT = commandNamed('pexpireat');

export class Writer {
  readonly #parts: Parts;
  readonly #snapshotDue: () => void;
  /** Whether the log entry of this turn is open because something was written. */
  #writing = false;
  /** Settles when the writes of this turn are as durable as `sync` asks. */
  durable: Promise<void> = DONE;
  #settle: ((outcome: Promise<void>) => void) | null = null;
  /** Timer for the next part of the removal of expired entries. */
  #cleaning: NodeJS.Timeout | null = null;
  /** Whether a snapshot is being restored. Writes are refused meanwhile. */
  restoring = false;
  closed = false;

  /** `snapshotDue` is called when the log has grown enough for a snapshot. */
  constructor(parts: Parts, snapshotDue: () => void) {
    this.#parts = parts;
    this.#snapshotDue = snapshotDue;
  }

  /** Throws when the store is closed. */
  check(): void {
    if (this.closed) throw new StoreError('CLOSED', 'the store is closed');
  }

  // --- The entry of a turn ---------------------------------------------------------------------------------

  /** Opens the log entry of this turn unless it is open. Throws when writes are impossible. */
  #begin(): void {
    const { machine, journal, notifier, now } = this.#parts;
    if (this.#writing) {
      if (!notifier.held) journal?.check(journal.batch.bytes);
      return;
    }
    this.check();
    if (this.restoring)
      throw new StoreError('BUSY', 'a snapshot is being restored; wait for the promise of restore()');
    journal?.check();
    this.#beginEntry(now(), machine.format < FORMAT_WITH_DATABASES ? FORMAT_OF_ALL : machine.format);
    this.#writing = true;
    if (journal === null) this.durable = DONE;
    else {
      this.durable = new Promise((resolve) => {
        this.#settle = resolve;
      });
      // A caller that does not wait for the promise learns of a failed disk from the next write.
      this.durable.catch(() => undefined);
    }
    queueMicrotask(() => {
      this.endTurn();
      // Even a refused write may have removed other entries before.
      notifier.tell();
    });
  }

  #beginEntry(time: number, format: number): void {
    const { machine, journal } = this.#parts;
    machine.beginEntry(machine.appliedIndex + 1, time, format);
    if (journal !== null) journal.batch.format = format;
  }

  /** Continues the turn in a second entry, because its earlier writes ran by the rules of the old version. */
  #raiseVersion(): void {
    const { machine, journal } = this.#parts;
    machine.endEntry();
    journal?.add(machine.appliedIndex, machine.time);
    this.#beginEntry(machine.time, FORMAT_WITH_DATABASES);
  }

  /**
   * Opens the log entry of this turn for a write without a caller; returns false when writes are impossible.
   */
  #mayWrite(): boolean {
    try {
      this.#begin();
      return true;
    } catch {
      return false;
    }
  }

  /** Closes the log entry and passes it to the journal. */
  endTurn(): void {
    if (!this.#writing) return;
    const { settings, machine, journal } = this.#parts;
    this.#writing = false;
    machine.endEntry();
    if (journal === null) return;
    const settle = this.#settle;
    this.#settle = null;
    journal.add(machine.appliedIndex, machine.time);
    settle?.(journal.endTurn());
    const { bytesSinceSnapshot, lastSnapshotBytes } = journal;
    const { persistence, snapshotBytes } = settings;
    if (persistence === 'hybrid' && bytesSinceSnapshot >= Math.max(snapshotBytes, lastSnapshotBytes))
      this.#snapshotDue();
  }

  // --- Writes ----------------------------------------------------------------------------------------------

  /**
   * Sets a key. `plain`: key and value are known to be pure ASCII. `slot`: slot of the key in the recent
   * entries, if known.
   */
  put(key: string, value: string, ttl: number | undefined, plain = false, slot?: number): void {
    const { settings, machine, journal, notifier, recent, now, counts } = this.#parts;
    const { maxKeySize, maxValueSize, maxEntries, defaultTtl } = settings;
    if (key.length > maxKeySize) throw tooLarge('KEY_TOO_LARGE', 'key', key.length, maxKeySize);
    if (value.length > maxValueSize) throw tooLarge('VALUE_TOO_LARGE', 'value', value.length, maxValueSize);
    const lives = ttl === undefined ? defaultTtl : wholeMs(ttl);
    const held = this.#held(value);
    this.#begin();
    if (settings.onExpire !== null) expireDue(this.#parts);
    // A batch has made room for all of its writes before the first one.
    if (!notifier.held) makeHeapRoom(this.#parts, key.length + value.length);
    if (machine.size >= maxEntries && machine.stored(key) === undefined) makeRoom(this.#parts, 1);
    counts.sets++;
    // The expiry time counts from the time of the log entry or later, even if the clock was set back.
    const expiresAt = lives === 0 ? 0 : deadlineIn(lives, Math.max(now(), machine.time));
    const { size } = machine;
    const known = slot === undefined ? undefined : recent.entry(slot);
    const entry = machine.put(key, held, expiresAt, known);
    if (plain && typeof held === 'string') {
      notePlain(entry);
      if (recent.takes(entry)) {
        if (slot !== undefined) recent.put(slot, held, entry);
        // New keys are left out: many are written once and seldom read.
        else if (machine.size === size) recent.add(key, held, entry);
      }
    }
    if (journal !== null) {
      if (typeof held !== 'string') journal.batch.addPut(key, held, expiresAt);
      else if (expiresAt === 0) journal.batch.addCommand([SET, key, held]);
      else journal.batch.addCommand([SET, key, held, PXAT, String(expiresAt)]);
    }
    notifier.wrote();
  }

  /** Returns the value in the form that the options ask for. */
  #held(value: string): string | CompressedString {
    const { valueCompression, valueCompressionMinSize } = this.#parts.settings;
    if (valueCompression === 'none' || value.length < valueCompressionMinSize) return value;
    return CompressedString.of(value, valueCompression) ?? value;
  }

  /** Deletes a key; returns whether the key existed. */
  remove(key: string): boolean {
    this.#parts.counts.deletes++;
    return this.#run(DEL, ['DEL', key]) === 1;
  }

  /** Sets the time to live of a key in milliseconds from now; returns whether the key existed. */
  expire(key: Bytes, ttl: number): boolean {
    const deadline = String(deadlineIn(wholeMs(ttl, 'gone at once'), this.#parts.now()));
    return this.#run(PEXPIREAT, ['PEXPIREAT', toStored(key), deadline]) === 1;
  }

  /** Extends the TTL of a key that was read to `defaultTtl`, unless the gain is too small. */
  refresh(key: string, expiresAt: number): void {
    const { defaultTtl } = this.#parts.settings;
    const deadline = deadlineIn(defaultTtl, this.#parts.now());
    if (deadline - expiresAt < defaultTtl * REFRESH_SHARE || !this.#mayWrite()) return;
    this.#run(PEXPIREAT, ['PEXPIREAT', key, String(deadline)]);
  }

  #run(command: DataCommand, args: readonly string[]): Value {
    const reply = new ValueReply(command.name, false);
    this.execute(command, args, reply);
    return reply.result();
  }

  /** Runs a write command. */
  execute(command: DataCommand, args: readonly string[], reply: ValueReply): void {
    const { settings, machine, journal, notifier } = this.#parts;
    this.#checkSizes(command, args);
    this.#begin();
    // The command runs at the time of the log entry. It must not find keys that reads already treat as
    // expired.
    expireDue(this.#parts);
    if (command.flags.includes('denyoom')) {
      makeHeapRoom(this.#parts, lengthOf(args));
      if (settings.maxEntries !== Infinity) makeRoomFor(this.#parts, command, args);
    } else if (command.takesLittle === true) makeHeapRoom(this.#parts, lengthOf(args));
    if (needsNewVersion(machine, command, args)) this.#raiseVersion();
    machine.execute(command, args, reply);
    journal?.batch.addCommand(args);
    notifier.wrote();
  }

  /** Applies all operations, or throws and applies none; resolves when the writes are durable. */
  apply(operations: readonly Operation[]): Promise<BatchResult> {
    const { settings, journal, notifier, recent } = this.#parts;
    const { maxKeySize, maxValueSize } = settings;
    let bytes = 0;
    for (const { key, value, ttl } of operations) {
      bytes += key.length + (value?.length ?? 0);
      if (ttl !== undefined) wholeMs(ttl);
      if (key.length > maxKeySize) throw tooLarge('KEY_TOO_LARGE', 'key', key.length, maxKeySize);
      if (value !== null && value.length > maxValueSize)
        throw tooLarge('VALUE_TOO_LARGE', 'value', value.length, maxValueSize);
    }
    if (journal !== null && bytes > TOGETHER_BYTES_MAX)
      throw tooLarge('VALUE_TOO_LARGE', 'batch', bytes, TOGETHER_BYTES_MAX);
    if (operations.length > 0) this.#begin();
    else this.check();
    if (operations.some(({ value }) => value !== null)) makeHeapRoom(this.#parts, bytes);
    checkRoom(this.#parts, operations);
    let deleted = 0;
    notifier.held = true;
    try {
      for (const { key, value, ttl, plain } of operations) {
        if (value !== null) this.put(key, value, ttl, plain, plain ? recent.slot(key) : undefined);
        else if (this.remove(key)) deleted++;
      }
    } finally {
      notifier.held = false;
    }
    notifier.wrote();
    const result = { successful: operations.length, failed: 0, deleted };
    return this.durable.then(() => result);
  }

  /** Removes all expired entries, a part of them in each turn, so that the program can run in between. */
  cleanUp(): void {
    const { machine, notifier, now } = this.#parts;
    if (!machine.hasDue(now()) || !this.#mayWrite()) return;
    expireDue(this.#parts);
    notifier.wrote();
    if (this.#cleaning !== null) return;
    this.#cleaning = setTimeout(() => {
      this.#cleaning = null;
      this.cleanUp();
    }, 0).unref();
  }

  #checkSizes(command: DataCommand, args: readonly string[]): void {
    const { maxKeySize, maxValueSize } = this.#parts.settings;
    for (const key of keysOf(command, args))
      if (key.length > maxKeySize) throw tooLarge('KEY_TOO_LARGE', 'key', key.length, maxKeySize);
    for (const arg of args)
      if (arg.length > maxValueSize) throw tooLarge('VALUE_TOO_LARGE', 'argument', arg.length, maxValueSize);
  }
}

function lengthOf(args: readonly string[]): number {
  let length = 0;
  for (const arg of args) length += arg.length;
  return length;
}

function commandNamed(name: string): DataCommand {
  const command = dataCommands.get(name);
  if (command === undefined) throw new Error(`the table has no ${name}`);
  return command;
}

function wholeMs(ttl: number, zero = 'for ever'): number {
  if (!Number.isFinite(ttl) || ttl < 0)
    throw new StoreError('INVALID_ARGUMENT', `ttl: ${ttl}; expected milliseconds, from 0 (${zero}) on`);
  return Math.ceil(ttl);
}

/** Returns the time in ms since 1970. */
function deadlineIn(ms: number, at: number): number {
  return Math.min(at + ms, Number.MAX_SAFE_INTEGER);
}

function tooLarge(code: StoreErrorCode, what: string, bytes: number, max: number): StoreError {
  return new StoreError(code, `a ${what} of ${bytes} bytes; the store takes at most ${max}`);
}
