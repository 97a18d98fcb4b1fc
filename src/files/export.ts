/** Exports entries in the formats of other programs. The file gets its final name when it is complete. */
import type { Stats } from 'node:fs';
import { type FileHandle, open, realpath, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { types } from 'node:util';
import { encoderOf } from '../formats/formats.ts';
import {
  delimiterNamed,
  describeLeased,
  type Encoder,
  type Entry,
  type Format,
  hasDatabases,
  Unrepresentable,
} from '../formats/format.ts';
import { rdbEncoder } from '../formats/rdb/encoder.ts';
import { toText } from '../store/base/bytes.ts';
import { stringBytes } from '../store/base/meter.ts';
import { orderByBytes } from '../store/base/sort-by-bytes.ts';
import { V8_LIMITS } from '../store/base/v8-limits.ts';
import { VERSION, VERSION_FIELD_EXPIRY, VERSION_STREAM5 } from '../store/rdb/kinds.ts';
import { isPacked } from '../store/keyspace/key-table.ts';
import type { FrozenKey, KeyspaceView } from '../store/keyspace/view.ts';
import { isExpired } from '../store/keyspace/keyspace.ts';
import { dumpOf } from '../store/rdb/dump.ts';
import { hasDisputedString } from '../store/rdb/streams.ts';
import type { StateMachine } from '../store/state-machine.ts';
import { Stream } from '../store/types/stream.ts';
import { isString, textOf, typeOf } from '../store/types/value.ts';
import { closeQuietly, nodeStorage } from '../wal/node-storage.ts';
import { StoreError } from '../common/errors.ts';
import { checkFormat } from './check-format.ts';
import { partialPathFor, removeAbandonedBeside } from './partial-file.ts';
import { checkReplaceable } from './replaceable.ts';
import { nullIfMissing } from '../wal/errors.ts';
import { nextTurn } from '../time/real-clock.ts';

type KeyEntry = Exclude<Entry, { kind: 'library' }>;

/** Heap of an entry while it is sorted, without its key and value. */
const SORTED_ENTRY_BYTES = 116;
const SORTED_PER_TURN = 4096;
const CHUNK_BYTES: number = 1024 * 1024;
/** Entries to encode per turn of the event loop, which takes a few milliseconds. */
const ENTRIES_PER_TURN = 500;
const OWNER_ONLY = 0o600;
const PERMISSIONS = 0o777;

export interface ExportOptions {
  /** Whether to leave out leased keys, and entries that the format can't represent. */
  readonly lossy?: boolean;
  /** Whether to replace a file that is not an export. */
  readonly replace?: boolean;
}

/** Destination of encoded bytes. */
export interface Sink {
  /** Writes about a megabyte at a time. */
  write(bytes: Buffer): Promise<void>;
  /** Completes the output after the last bytes. `head`: overwrites the start of the output. */
  finish(head: Buffer | null): Promise<void>;
  /** Discards the output; called instead of `finish`. */
  discard(): Promise<void>;
}

/** Runs `write`, which must finish the sink, and discards the output if that fails. */
export async function orDiscard<T>(sink: Sink, write: () => Promise<T>): Promise<T> {
  try {
    return await write();
  } catch (error) {
    await sink.discard();
    throw error;
  }
}

/** Writes a file atomically and durably, see {@link FileSink}. Creates its directory if necessary. */
export async function replaceFile(
  path: string,
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<void> {
  await nodeStorage.makeDirectory(dirname(path));
  const sink = await FileSink.open(path);
  await orDiscard(sink, async () => {
    for await (const chunk of content) await sink.write(chunk);
    await sink.finish(null);
  });
}

/**
 * Encodes all entries, which may come in runs, and returns their number. `leaveOut` is called for every entry
 * that the format can't represent; unless it throws, the entry is skipped. When this function rejects, the
 * sink has discarded its output.
 */
export async function writeEntries(
  sink: Sink,
  encoder: Encoder,
  entries: Iterable<Entry> | AsyncIterable<Iterable<Entry>>,
  leaveOut: (refused: Unrepresentable) => void,
): Promise<number> {
  let written = 0;
  let waiting = [encoder.head];
  let waitingBytes = encoder.head.length;
  let met = 0;
  return orDiscard(sink, async () => {
    for await (const run of Symbol.asyncIterator in entries ? entries : [entries])
      for (const entry of run) {
        if (++met % ENTRIES_PER_TURN === 0) await nextTurn();
        let encoded: Buffer;
        try {
          if (entry.kind === 'leased') throw new Unrepresentable(describeLeased(entry.key));
          encoded = encoder.entry(entry);
        } catch (error) {
          if (!(error instanceof Unrepresentable)) throw error;
          leaveOut(error);
          continue;
        }
        written++;
        if (encoded.length === 0) continue;
        waiting.push(encoded);
        waitingBytes += encoded.length;
        if (waitingBytes < CHUNK_BYTES) continue;
        await sink.write(Buffer.concat(waiting));
        waiting = [];
        waitingBytes = 0;
      }
    const { tail, head } = encoder.end();
    await sink.write(Buffer.concat([...waiting, tail]));
    await sink.finish(head);
    return written;
  });
}

/**
 * Writes the current function libraries and keys of the store into a file, regardless of later writes. `now`:
 * time in ms since 1970 that decides which entries have expired. `sortingBytes`: the memory for sorting
 * the keys by their bytes, as Go writes its maps; null leaves them unsorted.
 */
export async function exportFile(
  machine: StateMachine,
  now: number,
  file: string,
  format: Format,
  sortingBytes: number | null,
  { lossy = false, replace = false }: ExportOptions = {},
): Promise<{ entries: number; path: string; bytes: number; warning?: string }> {
  checkFormat(format);
  const libraries = [...machine.meta.entries('libraries').values()];
  const encoder =
    format === 'rdb'
      ? rdbEncoder(Date.now(), rdbVersionOf(machine))
      : encoderOf(format, Date.now(), { delimiter: delimiterNamed(file) });
  const frozen = machine.freeze();
  try {
    if (!replace) await checkReplaceable(file, 'export', 'pass { replace: true }');
    const sink = await FileSink.open(file);
    await removeAbandonedBeside(sink.partialPath);
    const all =
      sortingBytes === null
        ? entriesOf(libraries, frozen, now)
        : inOrder(libraries, frozen, now, sortingBytes);
    const written = await writeEntries(sink, encoder, all, (refused) => {
      if (lossy) return;
      const what = `${file}: ${format} can't represent ${refused.message}; pass { lossy: true } to leave such entries out`;
      throw new StoreError('INVALID_ARGUMENT', what, refused);
    });
    // Only the formats with databases hold libraries.
    const entries = written - (hasDatabases(format) ? libraries.length : 0);
    const { warning } = encoder;
    return { entries, path: file, bytes: sink.bytes, ...(warning !== undefined && { warning }) };
  } finally {
    frozen.close();
  }
}

/** Returns the RDB version that the current keys need, unless a stream needs a newer one. */
export function rdbVersionOf({ databases }: StateMachine): number {
  return databases.all.some((keyspace) => keyspace.hasExpiringParts) ? VERSION_FIELD_EXPIRY : VERSION;
}

/**
 * Returns the RDB version for output whose header can't be rewritten. Reads `view` to find a stream with a
 * disputed string, which needs more than `version`, and yields an empty chunk after each step.
 */
export function* searchRdbVersion(view: KeyspaceView, version: number): Generator<Buffer, number> {
  let met = 0;
  try {
    for (let bucket; (bucket = view.takeBucket()) !== undefined;) {
      for (const entry of bucket.entries)
        if (!isPacked(entry) && entry.value instanceof Stream && hasDisputedString(entry.value))
          return VERSION_STREAM5;
      met += bucket.entries.length;
      if (met < ENTRIES_PER_TURN) continue;
      met = 0;
      yield Buffer.alloc(0);
    }
    return version;
  } finally {
    view.close();
  }
}

/** Yields the libraries, then the keys that have not expired at `now`. No format can hold locks. */
export function* entriesOf(
  libraries: readonly string[],
  frozen: Iterable<FrozenKey>,
  now: number,
): Generator<Entry, void, void> {
  for (const code of libraries) yield { kind: 'library', code };
  for (const each of frozen) {
    const entry = entryOf(each, now);
    if (entry !== null) yield entry;
  }
}

function entryOf({ database, key, image }: FrozenKey, now: number): KeyEntry | null {
  if (isExpired(image, now) || typeOf(image.value) === 'lock') return null;
  if (image.lease !== 0) return { kind: 'leased', database, key };
  const expiresAt = image.expiresAt === 0 ? null : image.expiresAt;
  if (isString(image.value)) return { kind: 'string', database, key, value: textOf(image.value), expiresAt };
  const dump = dumpOf(image.value, now);
  if (dump === null)
    throw new StoreError('INVALID_ARGUMENT', `${toText(key)}: too large to be written as one value`);
  return { kind: 'dump', database, key, dump, expiresAt };
}

/**
 * Sorts only when the first entry is requested, so that an error in sorting is handled like a write error,
 * which removes the file.
 */
async function* inOrder(
  libraries: readonly string[],
  frozen: Iterable<FrozenKey>,
  now: number,
  bytesMax: number,
): AsyncGenerator<Iterable<Entry>, void, void> {
  const entries: KeyEntry[] = [];
  const keys: string[] = [];
  let [bytes, met] = [0, 0];
  for (const each of frozen) {
    if (++met % SORTED_PER_TURN === 0) await nextTurn();
    const entry = entryOf(each, now);
    if (entry === null) continue;
    bytes += SORTED_ENTRY_BYTES;
    // Only a plain string shares its memory with the store.
    if (entry.kind !== 'leased' && typeof each.image.value !== 'string')
      bytes += stringBytes((entry.kind === 'dump' ? entry.dump : entry.value).length);
    if (bytes > bytesMax || entries.length === V8_LIMITS.arrayLength)
      throw new StoreError(
        'MEMORY',
        `only ${entries.length} of the entries can be sorted in memory; export without the option sorted`,
      );
    entries.push(entry);
    keys.push(entry.key);
  }
  yield entriesOf(libraries, [], now);
  const sorting = orderByBytes(keys, SORTED_PER_TURN);
  let step = sorting.next();
  for (; step.done !== true; step = sorting.next()) await nextTurn();
  for (let at = 0; at < keys.length; at += SORTED_PER_TURN)
    yield Array.from(step.value.subarray(at, at + SORTED_PER_TURN), (place) => entries[place] as KeyEntry);
}

/**
 * A file that is durable under its name when `finish` resolves. An existing file is replaced only then. The
 * new file gets the owner and the permissions of the old one. If the name is a symbolic link, the link stays
 * and its target is replaced.
 */
export class FileSink implements Sink {
  readonly #file: string;
  /** Temporary name until the file is complete, unique for every writer. */
  readonly partialPath: string;
  readonly #handle: FileHandle;
  #bytes = 0;

  private constructor(file: string, partial: string, handle: FileHandle) {
    this.#file = file;
    this.partialPath = partial;
    this.#handle = handle;
  }

  /**
   * Creates the temporary file. A new file is readable only by its owner; with `private`, so is one that
   * replaces an existing file.
   */
  static async open(file: string, permissions: 'kept' | 'private' = 'kept'): Promise<FileSink> {
    const old = await fileAt(file);
    const target = old === null ? file : await realpath(file);
    const partial = partialPathFor(target);
    const handle = await open(partial, 'w', OWNER_ONLY).catch((error: Error) => {
      throw Object.assign(error, { message: error.message.replace(partial, file), path: file });
    });
    const sink = new FileSink(target, partial, handle);
    if (old === null) return sink;
    // Only the superuser can change owners. For other users, the file has the right owner already.
    await handle.chown(old.uid, old.gid).catch(() => undefined);
    if (permissions === 'kept') await orDiscard(sink, () => handle.chmod(old.mode & PERMISSIONS));
    return sink;
  }

  get bytes(): number {
    return this.#bytes;
  }

  async write(bytes: Uint8Array): Promise<void> {
    await this.#withFileName(this.#handle.writeFile(bytes));
    this.#bytes += bytes.length;
  }

  async finish(head: Buffer | null): Promise<void> {
    if (head !== null) await this.#withFileName(this.#handle.write(head, 0, head.length, 0));
    await this.#withFileName(this.#handle.sync());
    await this.#handle.close();
    await rename(this.partialPath, this.#file);
    await nodeStorage.syncDirectory(dirname(this.#file));
  }

  async discard(): Promise<void> {
    await closeQuietly(this.#handle);
    await rm(this.partialPath, { force: true });
  }

  /** Adds the file name to errors, because errors from a file handle do not include it. */
  async #withFileName(work: Promise<unknown>): Promise<void> {
    try {
      await work;
    } catch (error) {
      if (types.isNativeError(error))
        Object.assign(error, { message: `${error.message} '${this.#file}'`, path: this.#file });
      throw error;
    }
  }
}

/** Returns the file to replace; null if there is none. */
async function fileAt(file: string): Promise<Stats | null> {
  const old = await stat(file).catch(nullIfMissing);
  // A directory can't be replaced by a file. A device or a pipe could, but other programs use it.
  if (old !== null && !old.isFile())
    throw new StoreError(
      'INVALID_ARGUMENT',
      `${file}: ${old.isDirectory() ? 'a directory' : 'a device or a pipe'}; expected the name of a file`,
    );
  return old;
}
