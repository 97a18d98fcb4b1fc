/**
 * Detects that an open directory was deleted, emptied, moved or replaced.
 *
 * The directory and one of its files are kept open, and each descriptor is compared with what its path names
 * now. An open file keeps its inode number, so a later file can't have the same one. Both numbers are read
 * for each comparison, because some file systems renumber their files. Times are not compared. An error that
 * says nothing about the file, such as EIO or EACCES, counts as no change.
 */
import { type BigIntStats, existsSync, fstatSync, statSync } from 'node:fs';
import { type FileHandle, open, stat } from 'node:fs/promises';
import { WalError } from './errors.ts';

const BIGINT = { bigint: true } as const;
const NO_SUCH_PATH: ReadonlySet<unknown> = new Set(['ENOENT', 'ENOTDIR']);
/** What a file server replies for an open file that another machine has deleted. */
const DELETED: ReadonlySet<unknown> = new Set(['ENOENT', 'ESTALE']);

type Reading = BigIntStats | NodeJS.ErrnoException;

interface Held {
  readonly handle: FileHandle;
  /** False if path and descriptor disagreed from the start. Then only a missing file is detected. */
  readonly isComparable: boolean;
}

export class Anchor {
  readonly #held = new Map<string, Held>();

  /** Adds a file or directory that must stay at its path. */
  async add(path: string): Promise<void> {
    if (this.#held.has(path)) return;
    const handle = await open(path, 'r');
    const [named, opened] = await read(path, handle);
    this.#held.set(path, { handle, isComparable: !hasChanged(path, named, opened, true) });
  }

  async isInPlace(): Promise<boolean> {
    for (const [path, { handle, isComparable }] of this.#held)
      if (hasChanged(path, ...(await read(path, handle)), isComparable)) return false;
    return true;
  }

  /** Does not wait for a local disk, because the kernel keeps the metadata of open files in memory. */
  isInPlaceSync(): boolean {
    for (const [path, { handle, isComparable }] of this.#held) {
      const named = attempt(() => statSync(path, BIGINT));
      const opened = attempt(() => fstatSync(handle.fd, BIGINT));
      if (hasChanged(path, named, opened, isComparable)) return false;
    }
    return true;
  }

  async close(): Promise<void> {
    const held = [...this.#held.values()];
    this.#held.clear();
    for (const { handle } of held) await handle.close().catch(() => undefined);
  }
}

function hasChanged(path: string, named: Reading, opened: Reading, isComparable: boolean): boolean {
  // On a mount of Docker Desktop, `stat` can miss a directory that was just created.
  if (!('ino' in named)) return NO_SUCH_PATH.has(named.code) && !existsSync(path);
  if (!('ino' in opened)) return isComparable && DELETED.has(opened.code);
  return isComparable && (named.ino !== opened.ino || named.dev !== opened.dev);
}

function read(path: string, handle: FileHandle): Promise<[named: Reading, opened: Reading]> {
  return Promise.all([stat(path, BIGINT).catch(asReading), handle.stat(BIGINT).catch(asReading)]);
}

function attempt(call: () => BigIntStats): Reading {
  try {
    return call();
  } catch (error) {
    return asReading(error);
  }
}

function asReading(error: unknown): Reading {
  return error as NodeJS.ErrnoException;
}

export function gone(directory: string): WalError {
  return new WalError(
    'WAL_GONE',
    `${directory}: the data directory was deleted, moved or replaced while it was open, so nothing more is ` +
      'written to it; if it was only moved, open it at its new place',
  );
}
