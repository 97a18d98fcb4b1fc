/**
 * {@link Storage} over `node:fs`. Every call runs in the thread pool, so that the event loop never waits for
 * a disk.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, rename, stat, unlink, type FileHandle } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { readFromDisk } from './direct-io.ts';
import { inheritOwner } from './file-owner.ts';
import { spaceOf } from './file-system-space.ts';
import type { Lease } from './lease.ts';
import { leaseOver, lockDirectory } from './lock.ts';
import { BLOCK_BYTES, type OpenMode, type Storage, type StorageFile } from './storage.ts';
import { realClock } from '../time/real-clock.ts';

const FLAGS: Readonly<Record<OpenMode, string>> = { read: 'r', update: 'r+', create: 'w+' };
/** Maximum bytes of a single read or write. The limit of the kernel is just below 2 GiB. */
const TRANSFER_BYTES_MAX = 256 * 1024 * 1024;

/**
 * The real disk. In a directory locked by this process, files are changed only while the lease is confirmed.
 */
export const nodeStorage: Storage = {
  blockBytes: BLOCK_BYTES,
  makeDirectory: (path) => makeDirectory(resolve(path)),
  list: (path) => readdir(path),
  open: (path, mode) => openFile(path, mode, (handle, lease) => new NodeFile(path, handle, lease)),
  readFromDisk,
  async rename(from, to) {
    await confirmed(leaseOver(from));
    await rename(from, to);
  },
  async remove(path) {
    await confirmed(leaseOver(path));
    await unlink(path);
  },
  syncDirectory,
  async freeBytes(directory) {
    return (await spaceOf(directory))?.freeBytes ?? Number.MAX_SAFE_INTEGER;
  },
  lock: (directory, onLost) => lockDirectory(directory, onLost),
  every: (periodMs, task) => realClock.every(periodMs, task),
  random: randomBytes,
};

export async function openFile(
  path: string,
  mode: OpenMode,
  wrap: (handle: FileHandle, lease: Lease | null) => StorageFile,
): Promise<StorageFile> {
  const lease = leaseOver(path);
  if (mode !== 'read') await confirmed(lease);
  const handle = await open(path, FLAGS[mode], 0o600);
  if (mode === 'create') await inheritOwner(path);
  return wrap(handle, lease);
}

/** Waits until the lease is confirmed. Rarely waits, because the lease is checked in the background. */
async function confirmed(lease: Lease | null): Promise<void> {
  if (lease?.isStale === true) await lease.confirm();
}

export class NodeFile implements StorageFile {
  readonly path: string;
  readonly #handle: FileHandle;
  readonly #lease: Lease | null;

  constructor(path: string, handle: FileHandle, lease: Lease | null) {
    this.path = path;
    this.#handle = handle;
    this.#lease = lease;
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
    if (this.#lease?.isStale === true) await this.#lease.confirm();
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
    if (this.#lease?.isStale === true) await this.#lease.confirm();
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
