/**
 * The real disk, plus {@link StorageFile.writeDirect}: one `O_DIRECT | O_DSYNC` write in a dedicated thread,
 * instead of a write and an fdatasync in the thread pool. Whenever that is not possible, the file declines
 * and the log uses the thread pool.
 *
 * Both ways are equally durable, and there is no setting. A direct write takes less CPU, but restarts and
 * lagging followers then read from the disk. If `log_direct_writes` in `INFO persistence` does not keep
 * rising under load, one of these conditions does not hold:
 *
 * - The node runs with `--fsync always`, on Node and on Linux other than 6.15 and 6.16.
 * - The file system is ext4 or XFS, so a container needs a volume.
 * - `--memory` is at least 512 MiB, and neither `ulimit -v` nor `ulimit -d` (`LimitAS`, `LimitDATA`) is set.
 * - The batch has at most 1 MiB, and is not among the first 100.
 *
 * A direct write makes only its own bytes durable, and bypasses the page cache. So it never overlaps with a
 * buffered write, and starts only when a sync has covered all of those, including any of an earlier process.
 * No dirty page can then overwrite it later. The kernel drops the clean pages that it covers, so buffered
 * reads see its bytes. Every batch starts a new block, so a direct write covers no byte of an earlier one.
 */
import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { constants as osConstants } from 'node:os';
import { getSystemErrorMessage, getSystemErrorName } from 'node:util';
import { isAddressSpaceLimited } from '../memory/address-space.ts';
import { invariant } from '../raft/types.ts';
import { canWriteDirectIn, hasDirectWrites } from './direct-io.ts';
import { closeQuietly, diskStorage, type FileParts, NodeFile } from './node-storage.ts';
import type { OnDurable, Storage } from './storage.ts';
import { type NextTick, WRITE_BYTES_MAX, WriteThread } from './write-thread.ts';

/** Writes before the thread starts, so that it delays no startup and takes no memory on an unused node. */
const START_WRITES = 100;
/** A process with less memory does without the thread, which takes 10 to 20 MiB. */
const MEMORY_BYTES_MIN = 512 * 1024 * 1024;

/** Returns the storage for one log. `memory`: the memory limit of the process in bytes. */
export function directStorage(
  memory: number,
  nextTick: NextTick = (task) => process.nextTick(task),
  every?: Storage['every'],
): Storage {
  if (memory < MEMORY_BYTES_MIN || !hasDirectWrites()) return diskStorage(undefined, every);
  const shared: DirectWriteState = { writes: 0, thread: null, isSupported: true, nextTick };
  const storage = diskStorage((...parts) => new DirectFile(parts, shared), every);
  return {
    ...storage,
    async lock(...parameters) {
      const unlock = await storage.lock(...parameters);
      return () => disable(shared).then(unlock);
    },
  };
}

/** The state that the files of one storage share. */
interface DirectWriteState {
  /** Counts up to `START_WRITES`. */
  writes: number;
  thread: WriteThread | null;
  isSupported: boolean;
  readonly nextTick: NextTick;
}

async function disable(shared: DirectWriteState): Promise<void> {
  shared.isSupported = false;
  await shared.thread?.stop();
}

class DirectFile extends NodeFile {
  readonly #shared: DirectWriteState;
  /** A second descriptor of the file, with the flags for direct writes. */
  #direct: FileHandle | null = null;
  #opening: Promise<void> | null = null;
  /** Counts of buffered writes. The first one stands for those of an earlier process. */
  readonly #buffered = { started: 1, ended: 1, synced: 0 };
  /** The direct write in flight. */
  #write: { readonly bytes: Uint8Array; readonly position: number; readonly done: OnDurable } | null = null;

  constructor(parts: FileParts, shared: DirectWriteState) {
    super(...parts);
    this.#shared = shared;
  }

  override async switchTo(handle: FileHandle): Promise<void> {
    await super.switchTo(handle);
    await this.#opening;
    const direct = this.#direct;
    this.#direct = this.#opening = null;
    await closeQuietly(direct);
  }

  override async write(buffers: readonly Uint8Array[], position: number): Promise<void> {
    invariant(this.#write === null, () => 'a buffered write started during a direct write');
    this.#buffered.started += 1;
    try {
      await super.write(buffers, position);
    } finally {
      this.#buffered.ended += 1;
    }
  }

  override async sync(): Promise<void> {
    const { ended } = this.#buffered;
    await super.sync();
    this.#buffered.synced = Math.max(this.#buffered.synced, ended);
  }

  override async close(): Promise<void> {
    await this.#opening;
    await closeQuietly(this.#direct);
    await super.close();
  }

  canWriteDirect(bytes: number): boolean {
    const shared = this.#shared;
    if (!shared.isSupported || bytes > WRITE_BYTES_MAX) return false;
    if (shared.writes < START_WRITES) shared.writes += 1;
    else this.#opening ??= this.#openDirect();
    const isSynced = this.#buffered.synced === this.#buffered.started;
    if (this.guard.isStale) return false;
    return this.#direct !== null && isSynced && shared.thread?.isReady === true;
  }

  writeDirect(bytes: Uint8Array, position: number, mayBlock: boolean, done: OnDurable): void {
    this.#write = { bytes, position, done };
    this.held?.beginWrite(position, bytes.length);
    this.#shared.thread?.write(this.#direct?.fd ?? -1, bytes, position, mayBlock, this.#onWritten);
  }

  /** After a failure, this file does without direct writes, and the next one tries again. */
  async #openDirect(): Promise<void> {
    // The file may have been renamed since it was opened.
    const path = `/proc/self/fd/${this.handle.fd}`;
    try {
      // A thread reserves hundreds of megabytes, and V8 aborts the process if that fails.
      if (!(await canWriteDirectIn(path)) || isAddressSpaceLimited()) return;
      this.#direct = await open(path, constants.O_WRONLY | constants.O_DIRECT | constants.O_DSYNC);
      this.#shared.thread ??= new WriteThread(this.#shared.nextTick);
    } catch {
      // The thread pool writes instead.
    }
  }

  readonly #onWritten = (result: number): void => {
    if (this.#write === null) return;
    const { bytes, position, done } = this.#write;
    this.#write = null;
    this.held?.endWrite(position, bytes.length, result === bytes.length ? bytes : null);
    if (result === bytes.length) {
      // As after a sync: another process may have read the directory before the bytes were written.
      if (this.guard.isStale) report(this.guard.confirm(), done);
      else done(null);
      return;
    }
    // The device has logical blocks of more than 4 KiB, and has written nothing.
    if (result === -osConstants.errno.EINVAL) void disable(this.#shared);
    else if (result < 0) return done(systemError(result));
    // A short write has no error code. Writing the same bytes again either completes it or reports one.
    const synced = this.write([bytes], position).then(() => this.sync());
    report(synced, done);
  };
}

function report(work: Promise<unknown>, onDurable: OnDurable): void {
  work.then(() => onDurable(null), onDurable);
}

function systemError(errno: number): NodeJS.ErrnoException {
  const code = getSystemErrorName(errno);
  return Object.assign(new Error(`${code}: ${getSystemErrorMessage(errno)}, write`), { code, errno });
}
