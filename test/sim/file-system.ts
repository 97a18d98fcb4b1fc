/**
 * An in-memory file system that tracks what is durable. Data that is written but not synced survives a power
 * loss sector by sector, or is destroyed together with the rest of its block. Directory changes that are not
 * synced survive change by change.
 *
 * All operations are synchronous. Two implementations of `Storage` add timing and faults: the simulator's
 * disk (`node-world/storage.ts`) and the one for unit tests of the log
 * (`test/support/wal/faulty-storage.ts`).
 */
import { WalError } from '../../src/wal/errors.ts';
import { type OpenMode, SECTOR_BYTES, type StorageFile } from '../../src/wal/storage.ts';

/** A copy of a range of sectors at one point in time. */
interface Image {
  readonly at: number;
  readonly bytes: Buffer;
}

/** The data that a sync makes durable when it completes. */
export interface Flush {
  readonly images: readonly Image[];
  readonly length: number;
  readonly upTo: number;
}

/** How a power loss destroys the blocks that are being written. */
export interface Tearing {
  readonly blockBytes: number;
  /** Called for each such block. Returns the byte that the whole block then holds; `null` spares it. */
  readonly remains: () => number | null;
}

export class Inode {
  /** Contents as processes see them. */
  content: Buffer = Buffer.alloc(0);
  /** Contents on the disk. */
  durable: Buffer = Buffer.alloc(0);
  /** Sectors that are not on the disk yet, with the number of their latest write. */
  readonly dirty: Map<number, number> = new Map();
  /**
   * Sectors that differ from the disk and that no sync will write, because the sync responsible for them
   * failed.
   */
  readonly dropped: Set<number> = new Set();
  /** Time of the last write, or of the last sync that made a write durable. */
  lastChangeAt = 0;
  /**
   * The process died while the file was in use, so the record that its newest batch is durable may be
   * missing.
   */
  fragile = false;
  #writes = 0;
  /** The latest write that a completed sync has covered. */
  #flushedUpTo = 0;

  write(bytes: Uint8Array, position: number, now = 0): void {
    const end = position + bytes.length;
    if (end > this.content.length) {
      this.content = Buffer.concat([this.content, Buffer.alloc(end - this.content.length)]);
    }
    this.content.set(bytes, position);
    this.#writes += 1;
    this.lastChangeAt = now;
    for (let at = Math.floor(position / SECTOR_BYTES); at * SECTOR_BYTES < end; at += 1) {
      this.dirty.set(at, this.#writes);
      this.dropped.delete(at);
    }
  }

  empty(): void {
    this.content = Buffer.alloc(0);
    this.dirty.clear();
    this.dropped.clear();
  }

  /** Starts a sync. It covers data written before it starts, but not data written while it runs. */
  beginFlush(): Flush {
    const images: Image[] = [];
    let from = -2;
    let to = -2;
    const take = (): void => {
      if (from < 0) return;
      const at = from * SECTOR_BYTES;
      images.push({ at, bytes: Buffer.from(this.content.subarray(at, (to + 1) * SECTOR_BYTES)) });
    };
    for (const sector of this.dirty.keys()) {
      if (sector === to + 1) {
        to = sector;
        continue;
      }
      take();
      from = sector;
      to = sector;
    }
    take();
    return { images, length: this.content.length, upTo: this.#writes };
  }

  endFlush({ images, length, upTo }: Flush, now = 0): void {
    if (images.length > 0) this.lastChangeAt = now;
    // A later sync has already written these sectors. The kernel never lets an older copy of a page overwrite
    // a newer one.
    if (upTo < this.#flushedUpTo) return;
    this.#flushedUpTo = upTo;
    if (this.durable.length !== length) {
      const resized = Buffer.alloc(length);
      this.durable.copy(resized);
      this.durable = resized;
    }
    for (const { at, bytes } of images) this.durable.set(bytes, at);
    for (const [sector, number] of this.dirty) if (number <= upTo) this.dirty.delete(sector);
  }

  /** Ends a failed sync. Sectors for which `forgets` returns true are considered clean from now on. */
  failFlush(forgets: () => boolean): void {
    for (const sector of this.dirty.keys()) {
      if (!forgets()) continue;
      this.dirty.delete(sector);
      this.dropped.add(sector);
    }
  }

  /**
   * Drops clean pages from the page cache, as the kernel may at any time. Data that never reached the disk is
   * then gone.
   */
  evict(): void {
    for (const sector of this.dropped) this.#revert(sector);
    this.dropped.clear();
  }

  /**
   * Sectors that do not survive revert to their old contents. Newly written ones become zeros, or end up
   * beyond the end of the file.
   */
  losePower(survives: () => boolean, tearing?: Tearing): void {
    const surviving = [...this.dirty.keys()].filter(() => survives());
    let length = Math.min(this.durable.length, this.content.length);
    for (const at of surviving)
      length = Math.max(length, Math.min(this.content.length, (at + 1) * SECTOR_BYTES));
    const after = Buffer.alloc(length);
    this.durable.copy(after);
    for (const at of surviving)
      this.content.copy(after, at * SECTOR_BYTES, at * SECTOR_BYTES, (at + 1) * SECTOR_BYTES);
    if (tearing !== undefined) this.#tear(after, tearing);
    this.content = after;
    this.durable = Buffer.from(after);
    this.dirty.clear();
    this.dropped.clear();
  }

  #tear(bytes: Buffer, { blockBytes, remains }: Tearing): void {
    const offsets = [...this.dirty.keys()].map((sector) => sector * SECTOR_BYTES);
    for (const at of new Set(offsets.map((offset) => offset - (offset % blockBytes)))) {
      const byte = remains();
      if (byte !== null) bytes.subarray(at, at + blockBytes).fill(byte);
    }
  }

  #revert(sector: number): void {
    const at = sector * SECTOR_BYTES;
    if (at < this.content.length) this.content.fill(0, at, Math.min(at + SECTOR_BYTES, this.content.length));
    // Either buffer may end before this sector: the durable one if the file has grown since, the cached one
    // if the file was truncated.
    const end = Math.min(at + SECTOR_BYTES, this.durable.length, this.content.length);
    if (at < end) this.content.set(this.durable.subarray(at, end), at);
  }
}

/** Files by full path. */
type Names = Map<string, Inode>;

export type DirectoryChange = (names: Names) => void;

export class FileSystem {
  /** Files as processes see them. */
  names: Names = new Map();
  /** Directory changes that are not durable yet, oldest first. */
  readonly unsyncedChanges: DirectoryChange[] = [];
  #durableNames: Names = new Map();
  #locked = false;

  inode(path: string): Inode {
    const inode = this.names.get(path);
    if (inode === undefined) throw Object.assign(new Error(`no such file: ${path}`), { code: 'ENOENT' });
    return inode;
  }

  list(directory: string): string[] {
    const prefix = `${directory}/`;
    return [...this.names.keys()]
      .filter((path) => path.startsWith(prefix))
      .map((path) => path.slice(prefix.length));
  }

  open(path: string, mode: OpenMode): Inode {
    if (mode !== 'create') return this.inode(path);
    const inode = this.names.get(path) ?? new Inode();
    if (this.names.has(path)) inode.empty();
    else this.#change((names) => names.set(path, inode));
    return inode;
  }

  rename(from: string, to: string): void {
    const inode = this.inode(from);
    this.#change((names) => {
      names.delete(from);
      names.set(to, inode);
    });
  }

  remove(path: string): { readonly inode: Inode; readonly removal: DirectoryChange } {
    return { inode: this.inode(path), removal: this.#change((names) => names.delete(path)) };
  }

  /** Makes the oldest `count` directory changes durable. */
  syncDirectory(count: number): void {
    for (const change of this.unsyncedChanges.splice(0, count)) change(this.#durableNames);
  }

  /** Returns a function that releases the lock. */
  lock(directory: string): () => Promise<void> {
    if (this.#locked) throw new WalError('WAL_LOCKED', directory);
    this.#locked = true;
    return async () => this.unlock();
  }

  unlock(): void {
    this.#locked = false;
  }

  /** Calls `survives` for each unsynced sector and directory change. Returns the number of lost changes. */
  losePower(survives: () => boolean, tearing?: Tearing): number {
    for (const inode of new Set([...this.names.values(), ...this.#durableNames.values()]))
      inode.losePower(survives, tearing);
    const changes = this.unsyncedChanges.splice(0);
    const surviving = changes.filter(() => survives());
    for (const change of surviving) change(this.#durableNames);
    this.names = new Map(this.#durableNames);
    return changes.length - surviving.length;
  }

  /** Whether the directory entry of this file would survive a power loss. */
  isDurable(path: string): boolean {
    return this.#durableNames.get(path) === this.names.get(path);
  }

  /** Adds a file durably, without the knowledge of any process. */
  put(path: string, inode: Inode): void {
    this.names.set(path, inode);
    this.#durableNames.set(path, inode);
  }

  /** Removes a file durably, without the knowledge of any process. */
  forget(path: string, inode: Inode | undefined = this.names.get(path)): void {
    for (const names of [this.names, this.#durableNames]) if (names.get(path) === inode) names.delete(path);
  }

  #change(change: DirectoryChange): DirectoryChange {
    change(this.names);
    this.unsyncedChanges.push(change);
    return change;
  }
}

/**
 * Adds direct writes to a file. Like the real ones they need a file without dirty sectors, and then they
 * equal a write and a sync, with the faults of both. Every fourth is declined, so that the log uses both
 * paths. Throws if a direct write is not aligned, or would overwrite an earlier one.
 */
export function withDirectWrites(file: StorageFile, inode: Inode): StorageFile {
  let offered = 0;
  let isWriting = false;
  let writtenUpTo = 0;
  return {
    ...file,
    write(buffers, position) {
      if (isWriting) throw new Error('a buffered write started during a direct write');
      return file.write(buffers, position);
    },
    canWriteDirect: () => inode.dirty.size === 0 && ++offered % 4 !== 0,
    writeDirect(bytes, position, _mayBlock, done) {
      if (position % SECTOR_BYTES !== 0 || bytes.length % SECTOR_BYTES !== 0)
        throw new Error(`a direct write of ${bytes.length} bytes at ${position} covers part of a sector`);
      if (position < writtenUpTo) throw new Error(`a direct write at ${position} overwrites durable bytes`);
      isWriting = true;
      const end = (error: unknown): void => {
        isWriting = false;
        if (error === null) writtenUpTo = position + bytes.length;
        done(error);
      };
      file
        .write([bytes], position)
        .then(() => file.sync())
        .then(() => end(null), end);
    },
  };
}

/** Returns an error like one from a failed system call. */
export function kernelError(code: string): Error {
  return Object.assign(new Error(code), { code });
}
