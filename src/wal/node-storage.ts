/**
 * {@link Storage} over `node:fs`. Every call runs in the thread pool, so that the event loop never waits for
 * a disk.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, rename, stat, unlink, type FileHandle } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { realClock } from '../time/real-clock.ts';
import { readFromDisk } from './direct-io.ts';
import { inheritOwner } from './file-owner.ts';
import { spaceOf } from './file-system-space.ts';
import { lockDirectory } from './lock.ts';
import {
  BLOCK_BYTES,
  type DirectoryGuard,
  NO_GUARD,
  type OpenMode,
  type Storage,
  type StorageFile,
} from './storage.ts';

const FLAGS: Readonly<Record<OpenMode, string>> = { read: 'r', update: 'r+', create: 'w+' };
/** Maximum bytes of a single read or write. The limit of the kernel is just below 2 GiB. */
const TRANSFER_BYTES_MAX = 256 * 1024 * 1024;

/**
 * Returns the real disk. A directory that is locked through it is used only while its guard allows that.
 *
 * Each log needs its own storage: after a directory is deleted, this process can lock a new one at the same
 * path, and the guard of that one must not admit the old log.
 */
export function diskStorage(
  wrap: (path: string, handle: FileHandle, guard: DirectoryGuard) => StorageFile = (path, handle, guard) =>
    new NodeFile(path, handle, guard),
  every: Storage['every'] = (periodMs, task) => realClock.every(periodMs, task),
): Storage {
  const guards = new Map<string, DirectoryGuard>();
  const keyOf = (directory: string): string => dirname(join(directory, 'file'));
  const guardOf = (directory: string): DirectoryGuard => guards.get(keyOf(directory)) ?? NO_GUARD;
  return {
    blockBytes: BLOCK_BYTES,
    makeDirectory: (path) => makeDirectory(resolve(path)),
    list: (path) => guardOf(path).run(() => readdir(path)),
    async open(path, mode) {
      const guard = guardOf(dirname(path));
      const handle = await guard.run(() => open(path, FLAGS[mode], 0o600));
      if (mode === 'create') await inheritOwner(path);
      return wrap(path, handle, guard);
    },
    readFromDisk,
    rename: (from, to) => guardOf(dirname(from)).run(() => rename(from, to)),
    remove: (path) => guardOf(dirname(path)).run(() => unlink(path)),
    syncDirectory: (path) => guardOf(path).run(() => syncDirectory(path)),
    async freeBytes(directory) {
      return (await spaceOf(directory))?.freeBytes ?? Number.MAX_SAFE_INTEGER;
    },
    async lock(directory, onLost) {
      const key = keyOf(directory);
      const unlock = await lockDirectory(
        directory,
        onLost,
        undefined,
        (lease) => guards.set(key, lease),
        every,
      );
      return () => {
        guards.delete(key);
        return unlock();
      };
    },
    guardOf,
    every,
    random: randomBytes,
  };
}

/** The real disk, for everything but an open log. */
export const nodeStorage: Storage = diskStorage();

export class NodeFile implements StorageFile {
  readonly path: string;
  readonly #handle: FileHandle;
  readonly #guard: DirectoryGuard;

  constructor(path: string, handle: FileHandle, guard: DirectoryGuard) {
    this.path = path;
    this.#handle = handle;
    this.#guard = guard;
  }

  async read(buffer: Uint8Array, position: number): Promise<number> {
    let got = 0;
    while (got < buffer.length) {
      const length = Math.min(buffer.length - got, TRANSFER_BYTES_MAX);
      const { bytesRead } = await this.#handle.read(buffer, got, length, position + got);
      if (bytesRead === 0) break;
      got += bytesRead;
    }
    return got;
  }

  async write(buffers: readonly Uint8Array[], position: number): Promise<void> {
    if (this.#guard.isStale) await this.#guard.confirm();
    let rest = buffers.filter((buffer) => buffer.length > 0);
    for (let at = position; rest.length > 0; ) {
      const written = await this.#writeSome(rest, at);
      if (written === 0) throw new Error('the write call wrote 0 bytes without reporting an error');
      at += written;
      rest = withoutFirst(rest, written);
    }
  }

  /**
   * Calls the kernel once. The kernel may write only a part, because of a signal, a quota or its own limit.
   */
  async #writeSome(buffers: readonly Uint8Array[], position: number): Promise<number> {
    const [first] = buffers;
    if (first !== undefined && (buffers.length === 1 || first.length >= TRANSFER_BYTES_MAX)) {
      const length = Math.min(first.length, TRANSFER_BYTES_MAX);
      return (await this.#handle.write(first, 0, length, position)).bytesWritten;
    }
    return (await this.#handle.writev(buffers, position)).bytesWritten;
  }

  async sync(): Promise<void> {
    await this.#handle.datasync();
    // The bytes are not acknowledged if another process may have read the directory before they were written.
    if (this.#guard.isStale) await this.#guard.confirm();
  }

  async size(): Promise<number> {
    return (await this.#handle.stat()).size;
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}

/** Returns `buffers` without their first `bytes`. */
function withoutFirst(buffers: readonly Uint8Array[], bytes: number): Uint8Array[] {
  const rest: Uint8Array[] = [];
  let skip = bytes;
  for (const buffer of buffers) {
    if (skip < buffer.length) rest.push(buffer.subarray(skip));
    skip = Math.max(0, skip - buffer.length);
  }
  return rest;
}

/** Error codes of fsync for a directory if the file system can't sync directories. */
const NO_DIRECTORY_SYNC: ReadonlySet<unknown> = new Set(['EINVAL', 'EBADF']);

async function syncDirectory(path: string): Promise<void> {
  // Windows can't sync a directory handle. Elsewhere its error code, EPERM, is a real failure.
  if (process.platform === 'win32') return;
  const handle = await open(path, 'r');
  try {
    await handle.sync().catch((error: NodeJS.ErrnoException) => {
      if (!NO_DIRECTORY_SYNC.has(error.code)) throw error;
    });
  } finally {
    await handle.close();
  }
}

/**
 * Avoids Node's `recursive` option, which loops forever if a parent exists but reports ENOENT (/proc,
 * automounts).
 */
async function makeDirectory(path: string, hasParent: boolean = false): Promise<void> {
  const parent = dirname(path);
  try {
    await mkdir(path, 0o700);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST' && (await stat(path)).isDirectory()) return;
    if (code !== 'ENOENT' || hasParent) throw error;
    // Another process may create the parent or the directory itself meanwhile.
    await makeDirectory(parent);
    return makeDirectory(path, true);
  }
  await syncDirectory(parent);
}
