/** Measures the space for backups in a directory that may share the file system of the data. */
import { stat, statfs } from 'node:fs/promises';
import { spaceOf } from '../../wal/file-system-space.ts';
import type { SpaceBudget } from '../../wal/space-budget.ts';
import { nearestExisting } from '../health/backup-target.ts';
import type { Room } from './removal-plan.ts';

/** The reserve for other programs, such as the journal or an upgrade: in bytes, and as a part of the disk. */
const OTHERS_BYTES_MAX: number = 2 ** 29;
const OTHERS_SHARE_MAX = 1 / 16;
/** The statfs(2) types of Btrfs and ZFS, which free the space of a removed file only at their next commit. */
const COPY_ON_WRITE_TYPES = new Set([0x9123683e, 0x2fc12fc1]);
const COMMIT_MS_MAX = 30_000;
/** These and overlayfs give several device numbers to the same space. */
const POOLED_TYPES = new Set([...COPY_ON_WRITE_TYPES, 0x794c7630]);
/** By how much two simultaneous readings of the same free space may differ. */
const TOLERANCE_BYTES: number = 2 ** 25;

export interface FileSystem {
  readonly device: number;
  readonly type: number;
  readonly freeBytes: number;
}

/** One device is not enough: a directory with a project quota has less free space, which is its own. */
export function shareSpace(one: FileSystem, other: FileSystem): boolean {
  const mayShare = one.device === other.device || POOLED_TYPES.has(one.type) || POOLED_TYPES.has(other.type);
  return mayShare && Math.abs(one.freeBytes - other.freeBytes) <= TOLERANCE_BYTES;
}

async function fileSystemOf(path: string): Promise<FileSystem> {
  const [{ dev }, { type }, space] = await Promise.all([stat(path), statfs(path), spaceOf(path)]);
  return { device: dev, type, freeBytes: space?.freeBytes ?? Infinity };
}

export interface SharedDiskOptions {
  readonly dataDir: string;
  readonly backupDir: string;
  readonly budget: Pick<SpaceBudget, 'neededBytes' | 'reservation' | 'likelyBytes'>;
  readonly segmentBytes: number;
  readonly isReceivingSnapshot: () => boolean;
}

export class SharedDisk {
  /** The result of the last {@link detect}. */
  isShared = false;
  /** How long it can take until the space of a removed file counts as free. */
  releaseMs = 0;
  /** The spare space that backups never use. At half of it, the budget releases the log of slow followers. */
  readonly marginBytes: number;
  readonly #options: SharedDiskOptions;

  constructor(options: SharedDiskOptions) {
    this.#options = options;
    this.marginBytes = 2 * options.segmentBytes;
  }

  get snapshotBytes(): number {
    return this.#options.budget.likelyBytes;
  }

  /** Call regularly, because mounts change. Unlike {@link room}, it can hang on a remote mount. */
  async detect(): Promise<void> {
    const { dataDir, backupDir } = this.#options;
    const existing = await nearestExisting(backupDir);
    const both = await Promise.all([fileSystemOf(dataDir), fileSystemOf(existing)]).catch(() => null);
    this.isShared = both !== null && shareSpace(...both);
    this.releaseMs = both !== null && COPY_ON_WRITE_TYPES.has(both[1].type) ? COMMIT_MS_MAX : 0;
  }

  /** Resolves to null if the file system does not report it. */
  async freeBytesOfLocation(): Promise<number | null> {
    return (await spaceOf(this.#options.backupDir))?.freeBytes ?? null;
  }

  /** Resolves to null if the backups take no space from the data. */
  async room(): Promise<Room | null> {
    const { dataDir, budget, segmentBytes, isReceivingSnapshot } = this.#options;
    const space = this.isShared ? await spaceOf(dataDir) : null;
    if (space === null) return null;
    // A snapshot in progress takes the space that was kept for it.
    const taken = isReceivingSnapshot() ? budget.likelyBytes : (budget.reservation?.writtenBytes ?? 0);
    return {
      spareBytes: space.freeBytes + taken - budget.neededBytes,
      // With that much spare space, the budget neither advances a snapshot nor slows down writes.
      reserveBytes: budget.neededBytes + Math.min(OTHERS_BYTES_MAX, space.sizeBytes * OTHERS_SHARE_MAX),
      negligibleBytes: segmentBytes,
    };
  }
}
