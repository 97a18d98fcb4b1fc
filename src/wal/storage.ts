/**
 * The interface of the log to the system: a small file system, a lock, a timer and random bytes.
 * `node-storage.ts` is the real implementation. Tests and the simulator pass their own, which can lose power,
 * tear writes and fail on request.
 *
 * The log relies on these guarantees:
 *
 * - Every read after a completed write sees the written bytes.
 * - `sync` makes all completed writes of its file durable, including the size of the file.
 * - A direct write makes its own bytes durable, and no others.
 * - `syncDirectory` makes creations, renames and removals in its directory durable.
 * - A rename is atomic.
 * - After a write that is interrupted by a power loss, each sector that it covers is old or new, in any
 *   combination, or the whole block around that sector is destroyed. Other blocks are unchanged.
 */

import { ioError, type WalError, failedTo } from './errors.ts';

/** The unit of the file formats, and the smallest that a disk writes. */
export const SECTOR_BYTES = 512;
/**
 * The physical sector of 512e and 4Kn disks, which rewrite all of it to change any part. It is assumed for
 * every real disk, because virtual disks and controllers often report 512 bytes regardless of the medium.
 */
export const BLOCK_BYTES = 4096;

/** Rounds up to whole sectors. */
export function alignToSector(bytes: number): number {
  return Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;
}

/** Receives `null` when the bytes are durable, or else the error. */
export type OnDurable = (error: unknown) => void;

export interface StorageFile {
  /** The path with which the file was opened. */
  readonly path: string;
  /**
   * Fills `buffer` from `position` on; fewer bytes only at the end of the file. Resolves to the number of
   * bytes read.
   */
  read(buffer: Uint8Array, position: number): Promise<number>;
  /** Writes all buffers one after the other from `position` on, or rejects. */
  write(buffers: readonly Uint8Array[], position: number): Promise<void>;
  /** fdatasync. */
  sync(): Promise<void>;
  /** Whether `writeDirect` may be called now for this many bytes. */
  canWriteDirect?(bytes: number): boolean;
  /**
   * Overwrites whole sectors durably, at less cost than `write` and `sync`. Calls `done` once, after this
   * call has returned; until then `bytes` must not change and nothing else may be written. `mayBlock`: the
   * event loop has nothing else to do, and may wait briefly for the write.
   */
  writeDirect?(bytes: Uint8Array, position: number, mayBlock: boolean, done: OnDurable): void;
  /** Size in bytes. */
  size(): Promise<number>;
  /**
   * May be repeated, and never rejects, so it neither hides an earlier error nor keeps other files open.
   * Only `sync` tells whether the bytes are on disk.
   */
  close(): Promise<void>;
}

/**
 * `read`: an existing file. `update`: an existing file, for reading and writing. `create`: a new file, or an
 * existing one, emptied.
 */
export type OpenMode = 'read' | 'update' | 'create';

/**
 * Tells whether a locked directory and its files are still at their paths. Rejections have `WAL_GONE` or
 * `WAL_LOCKED`, or `WAL_FULL` while there is no space to restore a file.
 */
export interface DirectoryGuard {
  /** Whether {@link confirm} must be called before the next write or acknowledgement. */
  readonly isStale: boolean;
  /** Resolves when a recent check has found that this process owns the directory. */
  confirm(): Promise<void>;
  /** Checks the directory now, and then starts an operation that uses its path. */
  run<T>(operation: () => Promise<T>): Promise<T>;
  /** Checks the directory now, synchronously. */
  isInPlace(): boolean;
}

/** For a directory that is not locked, or can't disappear. */
export const NO_GUARD: DirectoryGuard = {
  isStale: false,
  confirm: () => Promise.resolve(),
  run: (operation) => operation(),
  isInPlace: () => true,
};

export interface Storage {
  /** Bytes that a torn write may destroy together: a multiple of a sector, and at most `BLOCK_BYTES`. */
  readonly blockBytes: number;
  /** Creates the directory and missing parents, durably. */
  makeDirectory(path: string): Promise<void>;
  /** Returns the names in a directory, in no order. */
  list(path: string): Promise<string[]>;
  open(path: string, mode: OpenMode): Promise<StorageFile>;
  /** Reads a part of a synced file from the disk, not the page cache; `null` if that is not possible. */
  readFromDisk?(path: string, from: number, to: number): Promise<Uint8Array | null>;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Calls fsync on the directory itself. Does nothing if the file system can't sync directories. */
  syncDirectory(path: string): Promise<void>;
  /**
   * Bytes that this process can still write to the device of the directory; `MAX_SAFE_INTEGER` if there is no
   * limit.
   */
  freeBytes(directory: string): Promise<number>;
  /**
   * Makes this process the only user of the directory until the returned function is called or the process
   * ends in any way. Rejects with `WAL_LOCKED` if another process has the lock. `onLost`: called when another
   * machine has taken over the directory because this process was frozen, or when the directory is gone.
   * From then on, nothing can be written to the directory. With `onRestored`, files of the log that another
   * program deletes or replaces are restored, and it receives a warning.
   */
  lock(
    directory: string,
    onLost?: (error: WalError) => void,
    onRestored?: (message: string) => void,
  ): Promise<() => Promise<void>>;
  /** Returns the guard of a directory that was locked through this storage. */
  guardOf?(directory: string): DirectoryGuard;
  /**
   * Calls `task` every `periodMs` milliseconds until the returned function is called. Does not keep the
   * process alive.
   */
  every(periodMs: number, task: () => void): () => void;
  /** Returns unpredictable random bytes. */
  random(bytes: number): Buffer;
}

const ZEROS_STEP_BYTES = 1024 * 1024;
const zeros = new Uint8Array(ZEROS_STEP_BYTES);

/**
 * Overwrites `[from, to)` with real zeros, durably. Later writes there need no new blocks, which halves the
 * time of a sync. Works in steps, because a sync of an append during a large flush waits for the whole flush.
 * With 64 KB appends, the 99th percentile was 3 to 6 ms with steps and 6 to 14 ms without. `durable`: false
 * leaves the syncs to the caller.
 */
export async function writeZeros(
  file: StorageFile,
  from: number,
  to: number,
  durable: boolean = true,
): Promise<void> {
  for (let at = from; at < to; at += ZEROS_STEP_BYTES) {
    await file.write([zeros.subarray(0, Math.min(ZEROS_STEP_BYTES, to - at))], at);
    if (durable) await file.sync();
  }
}

/**
 * Creates a file of real zeros with durable contents; its name is not durable yet. After an error nothing is
 * open and the space is free again. `inSteps`: see {@link writeZeros}; false syncs once, which is faster.
 */
export async function makeZeros(
  storage: Storage,
  path: string,
  bytes: number,
  inSteps: boolean = true,
): Promise<StorageFile> {
  const file = await storage.open(path, 'create').catch(failedTo('create', path));
  try {
    await writeZeros(file, 0, bytes, inSteps);
    if (!inSteps) await file.sync();
    return file;
  } catch (error) {
    await file.close();
    await storage.remove(path).catch(() => undefined);
    throw ioError('prepare', path, error);
  }
}

/**
 * Reads `[from, to)`. Throws if the file is shorter. `spare`: a buffer that may be reused. That matters
 * because V8 runs a full garbage collection after every few dozen megabytes of new buffers.
 */
export async function readExactly(
  file: StorageFile,
  from: number,
  to: number,
  spare?: Buffer,
): Promise<Buffer> {
  const buffer = spare?.length === to - from ? spare : Buffer.allocUnsafeSlow(to - from);
  const got = await file.read(buffer, from);
  if (got < buffer.length)
    throw new Error(`${file.path} is truncated: it has ${await file.size()} bytes, and ${to} were expected`);
  return buffer;
}

/** Opens a file, runs `use`, and closes the file. */
export async function withFile<T>(
  storage: Storage,
  path: string,
  mode: OpenMode,
  use: (file: StorageFile) => Promise<T>,
): Promise<T> {
  const file = await storage.open(path, mode);
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}

/** Reads the whole file. */
export function readWhole(storage: Storage, path: string): Promise<Buffer> {
  return withFile(storage, path, 'read', async (file) => readExactly(file, 0, await file.size()));
}

/** Creates a file with durable contents. The caller syncs the directory for its name. */
export function writeWhole(storage: Storage, path: string, bytes: Buffer): Promise<void> {
  return withFile(storage, path, 'create', (file) => file.write([bytes], 0).then(() => file.sync()));
}
